//! Mirrors, certificates and proxies.

use std::{net::SocketAddr, sync::Arc};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};
use rustls::{
    RootCertStore, ServerConfig, crypto::ring::default_provider, pki_types::PrivateKeyDer, server::WebPkiClientVerifier,
};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy_bidirectional},
    net::{TcpListener, TcpStream},
};

use crate::pulls::{
    Content, Node, assert_contains, closed_port, good_registry, registry,
    server::{RegistryResponse, Server},
};

/// Never looked up: `hosts.toml` or a proxy leads to the test's server.
const NAME: &str = "registry.test";

/// What `openssl req -x509` makes.
fn ca(name: &str, last_year: i32) -> CertifiedIssuer<'static, KeyPair> {
    let mut parameters = CertificateParams::new([name.to_owned()]).unwrap();
    parameters.distinguished_name.push(rcgen::DnType::CommonName, name);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.not_after = date_time_ymd(last_year, 1, 1);
    CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap()
}

fn signed(name: &str, ca: &CertifiedIssuer<'_, KeyPair>) -> (rcgen::Certificate, KeyPair) {
    let key = KeyPair::generate().unwrap();
    (CertificateParams::new([name.to_owned()]).unwrap().signed_by(&key, ca).unwrap(), key)
}

fn tls_registry(certificate: &rcgen::Certificate, key: &KeyPair, clients: Option<&rcgen::Certificate>) -> Server {
    let provider = Arc::new(default_provider());
    let verifier = clients.map_or_else(WebPkiClientVerifier::no_client_auth, |ca| {
        let mut roots = RootCertStore::empty();
        roots.add(ca.der().clone()).unwrap();
        WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone()).build().unwrap()
    });
    let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let tls = builder.with_client_cert_verifier(verifier).with_single_cert(vec![certificate.der().clone()], key).unwrap();
    let content = Content::new();
    Server::start_with(Some(tls), move |request| content.respond(request))
}

/// Connects clients that ask for the registry with the login `me:hush` to `target`.
async fn start_proxy(target: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut client = BufReader::new(client);
                let mut head = String::new();
                while client.read_line(&mut head).await? > 2 {}
                if !head.starts_with("CONNECT registry.test:443 ") || !head.contains("Basic bWU6aHVzaA==") {
                    return client.write_all(b"HTTP/1.1 407 No\r\n\r\n").await;
                }
                client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
                copy_bidirectional(&mut client, &mut TcpStream::connect(target).await?).await.map(drop)
            });
        }
    });
    address
}

#[tokio::test]
async fn a_self_signed_certificate_works_once_it_is_trusted() {
    for (name, last_year, problem) in [
        ("127.0.0.1", 4000, None),
        ("127.0.0.1", 2001, Some("expired")),
        ("other", 4000, Some("cannot validate certificate for 127.0.0.1")),
    ] {
        let own = ca(name, last_year);
        let server = tls_registry(own.as_ref(), own.key(), None);
        let node = Node::new();
        let settings = format!("server = 'https://{}'\nca = 'ca.crt'", server.address);
        node.configure(NAME, "hosts.toml", &settings);
        node.configure(NAME, "ca.crt", &own.pem());
        match problem {
            Some(problem) => assert_contains(&node.refusal(NAME).await, problem),
            None => {
                node.pull(NAME).await.unwrap();
                node.configure(NAME, "ca.crt", &ca(name, last_year).pem());
                assert_contains(&node.refusal(NAME).await, "signed by an unknown CA");
            }
        }
        node.configure(NAME, "hosts.toml", &format!("{settings}\nskip_verify = true"));
        node.pull(NAME).await.unwrap();
    }
}

#[tokio::test]
async fn dockers_certificate_files_and_a_proxy_are_used() {
    let (ca, other) = (ca("authority", 4000), ca("other", 4000));
    let (certificate, key) = signed(NAME, &ca);
    let server = tls_registry(&certificate, &key, Some(ca.as_ref()));
    let proxy = start_proxy(server.address).await;
    let mut node = Node::new();
    node.options.proxies.https = format!("http://me:wrong@{proxy}");
    let refusal = node.refusal(NAME).await;
    assert!(refusal.contains(&format!("through the proxy {proxy}: ")) && !refusal.contains("wrong"), "{refusal}");
    node.options.proxies.https = format!("me:hush@{proxy}");
    assert_contains(&node.refusal(NAME).await, "certs.d/registry.test/ca.crt on the node");
    let file = node.configure(NAME, "ca.crt", "no certificate");
    assert_contains(&node.refusal(NAME).await, &format!("{} has no certificate", file.display()));
    node.configure(NAME, "ca.crt", &ca.pem());
    for (file, issuer) in [("a", &other), ("b", &ca)] {
        let (certificate, key) = signed("node", issuer);
        node.configure(NAME, &format!("{file}.cert"), &certificate.pem());
        node.configure(NAME, &format!("{file}.key"), &key.serialize_pem());
    }
    node.pull(NAME).await.unwrap();
}

#[tokio::test]
async fn an_insecure_registry_may_have_any_certificate_or_none() {
    let own = ca("other", 2001);
    let proxy = start_proxy(tls_registry(own.as_ref(), own.key(), None).address).await;
    let plain = good_registry();
    let (_socket, closed) = closed_port();
    for (https, http) in [(proxy, closed), (closed, plain.address)] {
        let mut node = Node::new();
        node.options.proxies.https = format!("http://me:hush@{https}");
        node.options.proxies.http = format!("http://{http}");
        node.pull(NAME).await.unwrap_err();
        node.options.insecure = vec![NAME.to_owned()];
        node.pull(NAME).await.unwrap();
    }
    let node = Node::new();
    node.configure(NAME, "hosts.toml", &format!("server = '{}'", plain.address));
    assert_contains(&node.refusal(NAME).await, "does not speak TLS");
}

#[tokio::test]
async fn each_request_goes_to_the_first_host_that_can_answer_it() {
    let (_socket, closed) = closed_port();
    let mirror = registry(|content, request| content.is_layer(request).then(|| RegistryResponse::new(500, "")));
    let server = good_registry();
    let node = Node::new();
    let (mirror_address, server_address) = (mirror.address, server.address);
    let settings = format!(
        "server = 'http://{server_address}'
        [host.'http://{closed}']
        [host.'http://{mirror_address}/cache']
        capabilities = ['pull']
        header = {{ x-team = 'blue' }}"
    );
    node.configure(NAME, "hosts.toml", &settings);
    node.pull(NAME).await.unwrap();
    let asked = mirror.take_requests();
    assert_eq!(asked.len(), 3, "the manifest, the configuration, and the layer once");
    for request in asked {
        assert!(
            request.target.starts_with("/cache/v2/team/app/") && request.target.ends_with("?ns=registry.test"),
            "{request:?}"
        );
        assert_eq!((request.method.as_str(), request.header("x-team")), ("GET", "blue"));
    }
    assert_eq!(server.take_requests().iter().map(|request| &request.method).collect::<Vec<_>>(), ["HEAD", "GET"]);
}

#[tokio::test]
async fn the_mirrors_of_the_flag_are_asked_first_and_named_in_errors() {
    let (_socket, closed) = closed_port();
    let mut node = Node::new();
    let empty = registry(|_, _| Some(RegistryResponse::new(404, "")));
    node.options.mirrors.insert(closed.to_string(), vec![empty.address.to_string()]);
    assert_contains(&node.refusal(closed).await, &format!("(mirror: {} answered 404 Not Found)", empty.address));
    node.options.mirrors.insert(closed.to_string(), vec![good_registry().address.to_string()]);
    node.pull(closed).await.unwrap();
}
