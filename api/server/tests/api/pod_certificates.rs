//! The times of an issued pod certificate, which recorded responses cannot cover, and the built-in signer.

use base64::{Engine, engine::general_purpose::STANDARD};
use jiff::Timestamp;
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use serde_json::{Value, json};
use trireme_primitives::clock::Clock;
use trireme_schema::json::Json;
use trireme_x509::{Purpose, Roots, pem};

use crate::support::{CertificateAuthority, TestServer, empty_store};

const REQUESTS: &str = "/apis/certificates.k8s.io/v1beta1/namespaces/default/podcertificaterequests";

#[tokio::test]
async fn an_issued_certificate_starts_now_and_is_refreshed_in_time() {
    let (server, key, mut parameters) =
        (TestServer::with_all_kinds().await, KeyPair::generate().unwrap(), CertificateParams::default());
    let midnight = |day: u8| format!("2100-01-0{day}T00:00:00Z");
    server.clock.advance(midnight(1).parse::<Timestamp>().unwrap().as_second() - server.clock.now().as_second());
    let spec = json!({
        "signerName": "example.com/a", "podName": "a", "podUID": "a", "serviceAccountName": "a", "serviceAccountUID": "a",
        "nodeName": "a", "nodeUID": "a", "maxExpirationSeconds": 2 * 86_400,
        "stubPKCS10Request": STANDARD.encode(parameters.serialize_request(&key).unwrap().der()),
    });
    assert_eq!(server.post(REQUESTS, &json!({ "metadata": { "name": "a" }, "spec": spec })).await.code, 201);
    for (start, refresh, end, wrong_field) in [
        (2, 3, 4, Some("status.notBefore")),
        (1, 1, 1, Some("status.certificateChain")),
        (1, 2, 4, Some("status.certificateChain")),
        (1, 1, 3, Some("status.beginRefreshAt")),
        (1, 3, 3, Some("status.beginRefreshAt")),
        (1, 2, 3, None),
    ] {
        (parameters.not_before, parameters.not_after) = (date_time_ymd(2100, 1, start), date_time_ymd(2100, 1, end));
        let mut request = server.get(&format!("{REQUESTS}/a")).await.json();
        request["status"] = json!({
            "conditions": [{ "type": "Issued", "status": "True", "reason": "Signed", "lastTransitionTime": midnight(1) }],
            "certificateChain": parameters.self_signed(&key).unwrap().pem(),
            "notBefore": midnight(start), "beginRefreshAt": midnight(refresh), "notAfter": midnight(end),
        });
        let reply = server.put(&format!("{REQUESTS}/a/status"), &request).await;
        assert_eq!(reply.json()["details"]["causes"][0]["field"].as_str(), wrong_field, "{start} {refresh} {end}");
        assert_eq!(reply.code == 200, wrong_field.is_none());
    }
}

const BUNDLES: &str = "/apis/certificates.k8s.io/v1/clustertrustbundles";

/// Returns the request when the built-in signer has responded.
async fn request_identity(server: &TestServer, name: &str, annotations: Value) -> Value {
    let stub = CertificateParams::default().serialize_request(&KeyPair::generate().unwrap()).unwrap();
    let spec = json!({
        "signerName": "trireme.io/pod-identity", "podName": "a", "podUID": "a", "serviceAccountName": "web", "serviceAccountUID": "a",
        "nodeName": "a", "nodeUID": "a", "stubPKCS10Request": STANDARD.encode(stub.der()), "unverifiedUserAnnotations": annotations,
    });
    let requests = REQUESTS.replace("v1beta1", "v1");
    let created = server.post(&requests, &json!({ "metadata": { "name": name }, "spec": spec })).await;
    assert_eq!(created.code, 201, "{}", created.message());
    let path = format!("{requests}/{name}");
    server.until(&path, |request| request.has("status.conditions")).await;
    server.get(&path).await.json()
}

#[tokio::test]
async fn the_built_in_signer_certifies_a_pod_for_its_namespace_only() {
    let server = TestServer::start().await.leading();
    let request = request_identity(&server, "a", Value::Null).await;
    let bundle = server.get(&format!("{BUNDLES}/trireme.io:pod-identity:ca")).await.json();
    let roots = Roots::from_pem(bundle.at("spec.trustBundle").text());
    let chain: Vec<_> = pem::certificates(request.at("status.certificateChain").text()).collect();
    roots.verify(&chain[0], &chain[1..], Purpose::Client, server.clock.now()).unwrap();
    let leaf = roots.verify(&chain[0], &chain[1..], Purpose::Server, server.clock.now()).unwrap().leaf;
    assert_eq!(leaf.subject.common_name(), "system:serviceaccount:default:web");
    assert_eq!(leaf.names().unwrap().uris, ["spiffe://cluster.local/ns/default/sa/web"]);
    for (host, is_covered) in [("shop.default.svc", true), ("shop.default.svc.cluster.local", true), ("shop.other.svc", false)] {
        assert_eq!(leaf.check_host(host).is_ok(), is_covered, "{host}");
    }

    let denied = request_identity(&server, "b", json!({ "example.com/name": "other" })).await;
    assert_eq!(denied.at("status.conditions")[0]["type"], "Denied");
}

#[tokio::test]
async fn the_ca_of_the_cluster_is_published_and_signs_no_pods() {
    let cluster_ca = CertificateAuthority::new();
    let root_ca = Some(cluster_ca.certificate.clone());
    let server = TestServer::configured(empty_store(), |config| config.security.service_accounts.root_ca = root_ca).await;
    let server = server.leading();
    server.until(BUNDLES, |list| list["items"][0].at("spec.trustBundle") == cluster_ca.certificate.as_str()).await;

    let data = json!({ "tls.crt": cluster_ca.certificate, "tls.key": cluster_ca.issuer.key().serialize_pem() });
    let secret = json!({ "metadata": { "name": "trireme-pod-ca" }, "stringData": data });
    assert_eq!(server.post("/api/v1/namespaces/kube-system/secrets", &secret).await.code, 201);
    let failed = request_identity(&server, "a", Value::Null).await;
    assert!(failed.at("status.conditions")[0]["message"].text().ends_with("use a separate one"), "{failed}");
}
