//! Credentials as real clients send them, and that they go no further than the API server.

use std::{future::ready, time::Duration};

use http::Method;
use rcgen::{CertificateParams, DnType, KeyPair};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use trireme_apiserver::{NodeClientConfig, NodeReach, RequestContext, TokenFile, WatchedFile};

use crate::support::{
    CertificateAuthority, TestServer, empty_store,
    http::{respond, serve},
    program::Program,
};

fn tokens() -> Option<WatchedFile<TokenFile>> {
    Some(WatchedFile::fixed(TokenFile::parse("s3cret,ann,1,system:masters").unwrap()))
}

#[tokio::test]
async fn kubectl_gets_tokens_and_certificates_from_a_plug_in() {
    let server = TestServer::configured(empty_store(), |config| {
        (config.security.authentication.token_file, config.connection_age) = (tokens(), Duration::from_secs(60));
    });
    let ca = CertificateAuthority::new();
    let kubectl = Program::kubectl_for(server.await, &ca).await;
    let version = "client.authentication.k8s.io/v1beta1";
    kubectl.run(&format!("config set-credentials p --exec-command=cat --exec-arg=credential --exec-api-version={version}")).await;
    let provide = |status: Value| {
        kubectl.file("credential", &json!({ "apiVersion": version, "kind": "ExecCredential", "status": status }).to_string());
    };
    let whoami = "--user p auth whoami -o jsonpath={..username},{..uid},{..extra.*[0]}";
    provide(json!({ "token": "s3cret" }));
    assert_eq!(kubectl.run(whoami).await, "ann,1,");
    provide(json!({ "token": "wrong" }));
    assert!(kubectl.fail(whoami).await.contains("You must be logged in to the server (Unauthorized)"));

    let provide_certificate = |uid: &str| {
        let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::default());
        params.distinguished_name.push(DnType::CommonName, "bob");
        params.distinguished_name.push(DnType::CustomDnType(vec![1, 3, 6, 1, 4, 1, 57683, 2]), uid);
        let certificate = params.signed_by(&key, &ca.issuer).unwrap();
        provide(json!({ "clientCertificateData": certificate.pem(), "clientKeyData": key.serialize_pem() }));
        Sha256::digest(certificate.der())
    };
    let hash = provide_certificate("2");
    assert_eq!(kubectl.run(whoami).await, format!("bob,2,X509SHA256={hash:x}"));
    provide_certificate("");
    assert!(kubectl.fail(whoami).await.contains("Unauthorized"));
}

#[tokio::test]
async fn tokens_do_not_reach_nodes() {
    let (ca, (sender, mut received)) = (CertificateAuthority::new(), tokio::sync::mpsc::unbounded_channel());
    let agent = serve(Some(ca.server_config_of("system:node:n1", Some("system:nodes"))), move |request| {
        sender.send(request.headers().clone()).unwrap();
        ready(respond(400, ""))
    });
    let with_pod = TestServer::with_pod_on_node(&ca, agent.await).await;
    let server = TestServer::configured(with_pod.store.clone(), |config| {
        config.node_client = Some(NodeClientConfig {
            tls: ca.client_config("api", None),
            reach: NodeReach::Loopback,
            tunnels: Default::default(),
        });
        config.security.authentication.token_file = tokens();
    })
    .await;
    let protocol = ("sec-websocket-protocol", "base64url.bearer.authorization.k8s.io.czNjcmV0");
    for path in ["/api/v1/nodes/n1/proxy/a", "/api/v1/namespaces/default/pods/p/exec?container=a&command=ls&stdout=true"] {
        for credential in [("authorization", "Bearer s3cret"), protocol] {
            let request = http::Request::builder().method(Method::GET).uri(path).header(credential.0, credential.1);
            let request = request.header("connection", "upgrade").header("upgrade", "websocket");
            let mut request = request.header(protocol.0, "v5.channel.k8s.io").body(String::new()).unwrap();
            let upgrade = hyper::upgrade::on(&mut request);
            request.extensions_mut().insert(upgrade);
            let Ok(reply) = tower::ServiceExt::oneshot(server.api.service(RequestContext::anonymous()), request).await;
            let headers = format!("{:?}", received.try_recv().unwrap_or_else(|_| panic!("{path}: {}", reply.status())));
            assert!(headers.contains("v5.channel") && !headers.to_lowercase().contains("bearer"), "{path}: {headers}");
        }
    }
}
