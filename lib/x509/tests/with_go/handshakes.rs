//! Mutual TLS with Go, for each type of key, each version and both roles.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    sync::Arc,
};

use rustls::{ClientConnection, ServerConfig, ServerConnection, StreamOwned, sign::SingleCertAndKey};
use serde::Deserialize;
use trireme_x509::{
    Roots, pem,
    private_key::{self, KeyType},
    request,
    tls::{self, ClientVerifier},
};

/// Go accepts one connection at the address, plays its role on it, and sends `ok`. Both sides use the same certificate.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Offer {
    name: String,
    address: String,
    go_is_server: bool,
    root: String,
    certificate: String,
    key: String,
}

fn greeting(offer: &Offer) -> std::io::Result<[u8; 2]> {
    let roots = Arc::new(Roots::from_pem(&offer.root));
    let own = Arc::new(SingleCertAndKey::from(private_key::with_chain(&offer.certificate, &offer.key).unwrap()));
    let socket = TcpStream::connect(&offer.address)?;
    let mut greeting = [0; 2];
    if offer.go_is_server {
        let config = tls::client(tls::server_verifier(roots)).with_client_cert_resolver(own);
        let connection = ClientConnection::new(Arc::new(config), "peer.test".try_into().unwrap()).unwrap();
        StreamOwned::new(connection, socket).read_exact(&mut greeting)?;
    } else {
        let builder = ServerConfig::builder_with_provider(Arc::new(tls::provider())).with_safe_default_protocol_versions();
        let config = builder.unwrap().with_client_cert_verifier(Arc::new(ClientVerifier::new(roots))).with_cert_resolver(own);
        StreamOwned::new(ServerConnection::new(Arc::new(config)).unwrap(), socket).read_exact(&mut greeting)?;
    }
    Ok(greeting)
}

#[test]
fn every_key_of_go_works_in_handshakes() {
    let mut go = super::peer(&["handshakes"]);
    let mut count = 0;
    for line in BufReader::new(go.stdout.take().unwrap()).lines() {
        let offer: Offer = serde_json::from_str(&line.unwrap()).unwrap();
        assert_eq!(greeting(&offer).map_err(|error| error.to_string()), Ok(*b"ok"), "{}", offer.name);
        count += 1;
    }
    assert!(go.wait().unwrap().success());
    assert_eq!(count, 24);
}

#[test]
fn go_reads_generated_keys_and_their_requests() {
    let mut go = super::peer(&["requests"]);
    let mut input = go.stdin.take().unwrap();
    for key_type in [KeyType::P256, KeyType::P384, KeyType::P521, KeyType::Ed25519, KeyType::Rsa { bits: 2048 }] {
        let key = pem::encode("PRIVATE KEY", &key_type.generate().unwrap());
        let stub = request::stub(private_key::from_pem(&key).unwrap().as_ref()).unwrap();
        assert!(request::Request::from_der(&stub).unwrap().has_valid_signature());
        write!(input, "{key}{}", pem::encode("CERTIFICATE REQUEST", &stub)).unwrap();
    }
    drop(input);
    assert_eq!(String::from_utf8(go.wait_with_output().unwrap().stdout).unwrap(), "ECDSA\nECDSA\nECDSA\nEd25519\nRSA\n");
}
