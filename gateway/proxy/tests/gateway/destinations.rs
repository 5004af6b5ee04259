//! Where the URLs of annotations may lead. Servers on loopback addresses stand for a node, a master and a server outside the
//! cluster.

use serde_json::{Value, json};
use trireme_network::services::Backends;

use crate::{
    backend::Backend,
    lab::{FRONT, Lab, MASTER, NODE, until},
};

/// One Ingress for each way to name a server.
fn ingresses(host: &str, port: u16) -> Value {
    let url = format!("http://{host}:{port}/");
    let backend = json!({ "service": { "name": "external", "port": { "number": port } } });
    json!([
        { "Service": "external", "spec": { "type": "ExternalName", "externalName": host } },
        { "Ingress": "auth", "paths": ["/auth Prefix v1"], "annotations": { "auth-url": url } },
        { "Ingress": "mirror", "paths": ["/mirror Prefix v1"], "annotations": { "mirror-target": url } },
        { "Ingress": "alias", "paths": ["/alias Prefix v1"], "annotations": { "auth-url": format!("http://external.infra.svc:{port}") } },
        { "Ingress": "backend", "spec": { "defaultBackend": backend } },
    ])
}

async fn codes(lab: &Lab) -> Vec<String> {
    let mut codes = Vec::new();
    for path in ["/mirror", "/auth", "/alias", "/backend"] {
        codes.push(lab.ask(&format!("ingress GET {path}")).await["code ".len()..][..3].to_owned());
    }
    codes
}

#[tokio::test]
async fn a_private_address_needs_the_permission_of_the_class() {
    let server = Backend::start("outside", None).await;
    let mut lab = Lab::with(&ingresses("localhost", server.address.port())).await;
    assert_eq!(codes(&lab).await, ["200", "500", "500", "503"]);
    assert_eq!(*server.seen.lock(), [""; 0]);
    lab.configure(&json!({ "allowed-destination-cidrs": "127.0.0.1", "allow-external-name-services": true })).await;
    lab.apply(&json!([])).await;
    assert_eq!(codes(&lab).await, ["200"; 4]);
    until("each has reached the server", || server.seen.lock().len() == 4).await;
}

#[tokio::test]
async fn no_permission_opens_a_node_or_a_master() {
    for (address, spellings) in
        [(NODE, ["127.0.0.98", "2130706530", "[::ffff:127.0.0.98]"]), (MASTER, ["127.0.0.99", "0x7f.99", "127.99"])]
    {
        let server = Backend::start_at(&format!("{address}:0"), "machine", None).await;
        for host in spellings {
            let mut lab = Lab::with(&Value::Null).await;
            lab.configure(&json!({ "allowed-destination-cidrs": "0.0.0.0/0,::/0", "allow-external-name-services": true })).await;
            lab.apply(&ingresses(host, server.address.port())).await;
            assert_eq!(codes(&lab).await, ["200", "500", "500", "502"], "{host}");
        }
        // A Service whose pods are on the host network.
        let ingress = json!({ "Ingress": "i", "paths": ["/ Prefix v1"], "annotations": { "auth-url": "http://v2.infra.svc" } });
        let mut lab = Lab::with(&json!([ingress])).await;
        lab.set_backends("v2", Backends { near: vec![server.address], ..Backends::default() });
        assert!(lab.ask("ingress GET /").await.starts_with("code 500"));
        assert_eq!(*server.seen.lock(), [""; 0]);
    }
}

#[tokio::test]
async fn another_namespace_cannot_answer_for_an_authentication_server_outside() {
    let lab = Lab::with(&json!([
        { "Ingress": "web/impostor", "paths": ["localhost/ Prefix w1"] },
        { "Ingress": "i", "paths": ["a.test/ Prefix v1"], "annotations": { "auth-url": "http://localhost/check" } },
    ]))
    .await;
    assert!(lab.ask("ingress GET a.test/").await.starts_with("code 500"));
    assert_eq!(*lab.backends["web/w1"].seen.lock(), [""; 0]);
}

#[tokio::test]
async fn a_url_with_the_address_of_the_front_is_routed_by_the_gateway_itself() {
    let lab = Lab::with(&json!([
        { "Ingress": "web/login", "paths": ["/check Prefix w1"] },
        { "Ingress": "i", "paths": ["a.test/ Prefix v1"], "annotations": { "auth-url": format!("http://{FRONT}/check") } },
    ]))
    .await;
    assert!(lab.ask("ingress GET a.test/").await.contains("backend v1"));
    assert!(lab.ask("ingress GET a.test/ | x-web-w1-code: 403").await.starts_with("code 403"));
}
