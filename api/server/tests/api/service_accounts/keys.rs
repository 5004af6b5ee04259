//! The keys that sign tokens: discovery, rotation and revocation.

use std::{collections::BTreeSet, fs, process::Command};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use http::Method;
use ring::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use serde_json::json;
use trireme_apiserver::{RequestContext, SecurityConfig, SigningKey};
use trireme_schema::json::Json;

use super::steps::{ACCOUNT, DAY_SECONDS, ISSUER, accepts, decode, issue, second_master, start};
use crate::support::TestServer;

const RECORDS: &str = "/trireme/v1/signing-keys";

fn key_of(token: &str) -> String {
    decode(token)[0]["kid"].text().to_owned()
}

async fn published(server: &TestServer) -> BTreeSet<String> {
    server.get("/openid/v1/jwks").await.json()["keys"].items().iter().map(|key| key["kid"].text().to_owned()).collect()
}

#[tokio::test]
async fn an_account_can_verify_its_token_with_the_published_documents() {
    let server = start(|_| {}).await;
    let token = issue(&server, json!({})).await;
    let header = format!("Bearer {token}");
    let send =
        async |method, path| server.send_as(RequestContext::anonymous(), method, path, &[("authorization", &header)], "").await;
    let configuration = send(Method::GET, "/.well-known/openid-configuration").await.json();
    assert_eq!(configuration["issuer"], ISSUER);
    assert_eq!(configuration["id_token_signing_alg_values_supported"], json!(["ES256"]));
    let key = &send(Method::GET, configuration["jwks_uri"].text().strip_prefix(ISSUER).unwrap()).await.json()["keys"][0];
    let (signed, signature) = token.rsplit_once('.').unwrap();
    let [x, y, signature] =
        [key["x"].text(), key["y"].text(), signature].map(|text| BASE64_URL_SAFE_NO_PAD.decode(text).unwrap());
    UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, [vec![4], x, y].concat()).verify(signed.as_bytes(), &signature).unwrap();
    let record = format!("{RECORDS}/{}", key_of(&token));
    assert_eq!(send(Method::DELETE, &record).await.code, 403);
}

#[tokio::test]
async fn a_rotated_key_is_trusted_until_its_last_token_has_expired() {
    let server = start(|_| {}).await;
    let short = issue(&server, json!({})).await;
    let long = issue(&server, json!({ "expirationSeconds": 100 * DAY_SECONDS })).await;
    assert_eq!(key_of(&short), key_of(&long));
    server.clock.advance(99 * DAY_SECONDS);
    let new = issue(&server, json!({})).await;
    assert_ne!(key_of(&new), key_of(&long));
    assert!(accepts(&server, &long).await && accepts(&server, &new).await);
    assert_eq!(published(&server).await, [key_of(&long), key_of(&new)].into());
    server.clock.advance(4 * DAY_SECONDS);
    assert_eq!(published(&server).await, [key_of(&new)].into());
    server.clock.advance(200 * DAY_SECONDS);
    issue(&server, json!({})).await;
    assert_eq!(server.get(RECORDS).await.json().items().len(), 1, "old records are removed");
}

#[tokio::test]
async fn tokens_outlive_their_master_and_its_issuer() {
    let first = start(|_| {}).await;
    let (token, store) = (issue(&first, json!({})).await, first.store.clone());
    drop(first);
    for (former_issuers, is_accepted) in [(vec![ISSUER.to_owned()], true), (vec![], false)] {
        let mut security = SecurityConfig { api_audiences: vec![ISSUER.to_owned()], ..SecurityConfig::default() };
        (security.service_accounts.issuer, security.service_accounts.former_issuers) = ("https://new".into(), former_issuers);
        let restarted = TestServer::configured(store.clone(), |config| config.security = security).await;
        assert_eq!(accepts(&restarted, &token).await, is_accepted);
    }
}

#[tokio::test]
async fn a_revoked_key_is_refused_and_replaced() {
    let first = start(|_| {}).await;
    let (second, _) = second_master(&first).await;
    let (leaked, other) = (issue(&first, json!({})).await, issue(&second, json!({})).await);
    assert!(accepts(&first, &leaked).await && accepts(&second, &leaked).await);
    assert_eq!(second.delete(&format!("{RECORDS}/unknown")).await.code, 404);
    assert_eq!(second.delete(&format!("{RECORDS}/{}", key_of(&leaked))).await.code, 200);
    let new = issue(&first, json!({})).await;
    first.clock.advance(1);
    for master in [&first, &second] {
        assert!(!accepts(master, &leaked).await && accepts(master, &other).await && accepts(master, &new).await);
        assert_eq!(published(master).await, [key_of(&other), key_of(&new)].into());
    }
}

#[tokio::test]
async fn a_key_file_can_be_replaced_while_the_server_runs() {
    let (file, mut security) = (tempfile::NamedTempFile::new().unwrap(), SecurityConfig::default());
    fs::write(&file, Command::new("openssl").args(["genrsa", "2048"]).output().expect("openssl runs").stdout).unwrap();
    let files = security.files.clone();
    security.service_accounts.signing_key = Some(files.load(file.path(), SigningKey::from_pem).unwrap());
    let server = start(|config| *config = security).await;
    let mut tokens = Vec::new();
    for (content, algorithm) in [("broken".to_owned(), "RS256"), (rcgen::KeyPair::generate().unwrap().serialize_pem(), "ES256")] {
        fs::write(&file, content).unwrap();
        files.reload();
        let token = issue(&server, json!({})).await;
        assert_eq!(decode(&token)[0]["alg"], algorithm);
        tokens.push(token);
    }
    assert!(accepts(&server, &tokens[0]).await && accepts(&server, &tokens[1]).await);
    server.delete(&format!("{RECORDS}/{}", key_of(&tokens[1]))).await;
    assert!(server.post(&format!("{ACCOUNT}/token"), &json!({})).await.message().ends_with("is revoked; replace the file"));
    assert_eq!(published(&server).await, [key_of(&tokens[0])].into());
}
