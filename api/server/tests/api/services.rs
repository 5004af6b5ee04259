//! What the API server gives to Services, and takes back.

use serde_json::{Value, json};

use crate::support::{Reply, TestServer};

const SERVICES: &str = "/api/v1/namespaces/default/services";

fn service(name: &str, spec: Value) -> Value {
    json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": name }, "spec": spec })
}

fn spec(reply: &Reply) -> Value {
    assert!(reply.code < 300, "{}", reply.message());
    reply.json()["spec"].clone()
}

/// As clients do it: they read the Service, change a few fields and write it back.
async fn edit(server: &TestServer, name: &str, change: impl FnOnce(&mut Value)) -> Value {
    let path = format!("{SERVICES}/{name}");
    let mut service = server.get(&path).await.json();
    change(&mut service["spec"]);
    spec(&server.put(&path, &service).await)
}

#[tokio::test]
async fn a_new_type_gives_and_takes_the_address_and_the_ports() {
    let server = TestServer::start().await;
    let ports = json!([{ "name": "t", "port": 80 }, { "name": "u", "port": 80, "protocol": "UDP" }]);
    let inner = spec(&server.post(SERVICES, &service("a", json!({ "ports": ports }))).await);
    let address = inner["clusterIP"].clone();
    assert!(address.is_string() && inner["ports"][0]["nodePort"].is_null(), "{inner}");
    assert_eq!((&inner["ipFamilies"], &inner["ipFamilyPolicy"]), (&json!(["IPv4"]), &json!("SingleStack")));

    let node = edit(&server, "a", |spec| spec["type"] = json!("NodePort")).await;
    let port = node["ports"][0]["nodePort"].clone();
    assert!(port.is_number() && node["ports"][1]["nodePort"].is_number(), "{node}");
    assert_eq!((&node["clusterIP"], &node["externalTrafficPolicy"]), (&address, &json!("Cluster")));

    let external = edit(&server, "a", |spec| {
        (spec["type"], spec["externalName"]) = (json!("ExternalName"), json!("example.com"));
    })
    .await;
    for field in ["clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy", "externalTrafficPolicy"] {
        assert_eq!(external[field], Value::Null, "{field}");
    }
    // Another Service can have all of it now.
    let taken = json!({ "type": "NodePort", "clusterIP": address, "ports": [{ "port": 80, "nodePort": port }] });
    assert_eq!(server.post(SERVICES, &service("b", taken)).await.code, 201);

    let back = edit(&server, "a", |spec| (spec["type"], spec["externalName"]) = (json!("ClusterIP"), Value::Null)).await;
    assert!(back["clusterIP"].is_string() && back["clusterIP"] != address, "{back}");
}

#[tokio::test]
async fn ignored_and_deprecated_fields_cause_warnings() {
    let server = TestServer::start().await;
    let cases = [
        ("externalName", json!("a"), "spec.externalName is ignored when spec.type is not"),
        ("externalIPs", json!(["192.0.2.1"]), "spec.externalIPs is deprecated"),
        ("externalIPs", json!(["2001:DB8::1"]), "should be in RFC 5952 canonical format"),
    ];
    for (field, value, expected) in cases {
        let object = service("a", json!({ field: value, "ports": [{ "port": 80 }] }));
        let reply = server.post(&format!("{SERVICES}?dryRun=All"), &object).await;
        assert!(reply.headers["warning"].to_str().is_ok_and(|warning| warning.contains(expected)), "{:?}", reply.headers);
    }
}

#[tokio::test]
async fn services_have_addresses_of_both_families() {
    let server = TestServer::with_service_cidrs("10.96.0.0/12,fd00:10:96::/112").await;
    let ports = json!([{ "port": 80 }]);
    let dual = service("dual", json!({ "ipFamilyPolicy": "PreferDualStack", "ports": ports }));
    let dual = spec(&server.post(SERVICES, &dual).await);
    assert_eq!(dual["ipFamilies"], json!(["IPv4", "IPv6"]));
    assert_eq!(dual["clusterIP"], dual["clusterIPs"][0]);
    let second = dual["clusterIPs"][1].clone();
    assert!(second.as_str().is_some_and(|address| address.starts_with("fd00:10:96::")), "{dual}");

    let single = edit(&server, "dual", |spec| spec["ipFamilyPolicy"] = json!("SingleStack")).await;
    assert_eq!((&single["clusterIPs"], &single["ipFamilies"]), (&json!([dual["clusterIP"]]), &json!(["IPv4"])));
    let v6 = json!({ "ipFamilies": ["IPv6"], "clusterIP": second, "ports": ports });
    assert_eq!(spec(&server.post(SERVICES, &service("six", v6)).await)["clusterIPs"], json!([second]), "it was released");

    let upgraded = edit(&server, "dual", |spec| spec["ipFamilyPolicy"] = json!("RequireDualStack")).await;
    assert_eq!(upgraded["clusterIPs"].as_array().map(Vec::len), Some(2), "{upgraded}");
}
