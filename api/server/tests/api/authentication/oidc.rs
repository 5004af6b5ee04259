//! ID tokens: forgeries, the rules for claims, new keys, and outages of the provider.

use futures::future::join_all;
use ring::hmac;
use serde_json::{Value, json};
use trireme_apiserver::{AuthenticationFile, WatchedFile, WatchedFiles};
use trireme_primitives::clock::Clock;
use trireme_schema::json::Json;

use super::{
    file,
    provider::{Key, Provider, encode, unsigned},
    self_review, server_with, token_review, user,
};
use crate::support::{CertificateAuthority, TestServer};

async fn server_for(provider: &Provider, changes: &str) -> TestServer {
    let file = AuthenticationFile::parser()(&provider.configuration(changes)).unwrap();
    server_with(|config| config.authentication.file = Some(WatchedFile::fixed(file))).await
}

async fn assert_refused(server: &TestServer, token: &str, why: &str) {
    assert!(user(server, token).await.is_null(), "{why}");
    let status = token_review(server, token, &[]).await;
    assert!(status["error"].text().contains(why) && !status["error"].text().contains(token), "{why}: {status}");
}

#[tokio::test]
async fn forged_expired_foreign_and_long_tokens_are_refused() {
    let (key, thief) = (Key::new(), Key::new());
    let server = server_for(&Provider::start(json!([key.jwk()])).await, "{}").await;
    let now = server.clock.now().as_second();
    let valid = key.token(json!({ "groups": "dev", "jti": "7", "aud": ["x", "cluster"], "nbf": now + 30, "exp": now + 600 }));
    let extra = json!({ "authentication.kubernetes.io/credential-id": ["JTI=7"] });
    assert_eq!(
        user(&server, &valid).await,
        json!({ "username": "o:ann", "groups": ["o:dev", "system:authenticated"], "extra": extra })
    );

    let with_header = |header: Value| unsigned(&header, &json!({}));
    let symmetric = with_header(json!({ "alg": "HS256" }));
    let by_public_key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.public()), symmetric.as_bytes());
    for (token, why) in [
        (thief.token(json!({})), "signature"),
        (thief.sign(&with_header(json!({ "alg": "ES256", "jwk": thief.jwk() }))), "signature"),
        (format!("{}.{}", with_header(json!({ "alg": "ES256" })), valid.rsplit('.').next().unwrap()), "signature"),
        (format!("{}.{}", with_header(json!({ "alg": "ES256" })), encode([0; 64])), "signature"),
        (format!("{}.", with_header(json!({ "alg": "none" }))), "algorithm"),
        (format!("{symmetric}.{}", encode(by_public_key)), "algorithm"),
        (key.sign(&with_header(json!({ "alg": "RS256" }))), "signature"),
        (key.sign(&with_header(json!({ "alg": "ES256", "crit": ["b64"] }))), "signature"),
        (key.sign(&valid), "malformed"),
        (key.token(json!({ "exp": now - 1 })), "expired"),
        (key.token(json!({ "exp": null })), "expired"),
        (key.token(json!({ "exp": 1e300 })), "expired"),
        (key.token(json!({ "nbf": now + 600 })), "not valid yet"),
        (key.token(json!({ "aud": "other" })), "audience"),
        (key.token(json!({ "aud": null })), "audience"),
        (key.token(json!({ "iss": "https://issuer.example/" })), "invalid bearer token"),
        (key.token(json!({ "padding": "x".repeat(50_000) })), "invalid bearer token"),
        (key.token(json!({ "sub": "" })), "username"),
        (key.token(json!({ "sub": 7 })), "username"),
        (key.token(json!({ "groups": [7] })), "groups"),
    ] {
        assert_refused(&server, &token, why).await;
    }
    server.clock.advance(600);
    assert_refused(&server, &valid, "expired").await;
}

#[tokio::test]
async fn signatures_of_another_implementation_are_accepted() {
    let signed: Value = serde_json::from_str(include_str!("signed_by_openssl.json")).unwrap();
    let server = server_for(&Provider::start(signed["keys"].clone()).await, "{}").await;
    for algorithm in AuthenticationFile::ALGORITHMS.into_iter().filter(|algorithm| *algorithm != "ES256") {
        assert_eq!(user(&server, signed["tokens"][algorithm].text()).await["username"], format!("o:{algorithm}"));
    }
}

#[tokio::test]
async fn rules_check_and_map_the_claims() {
    let rules = "
claimValidationRules:
- { claim: sub, requiredValue: ann }
- { expression: '!has(claims.guest)', message: no guests }
claimMappings:
  username: { claim: email, prefix: '' }
  groups: { expression: \"claims.?roles.orValue('').split(',')\" }
  uid: { expression: \"'id-' + claims.sub\" }
  extra:
  - { key: example.com/teams, valueExpression: 'claims.?org.teams.orValue(null)' }
userValidationRules:
- { expression: \"user.groups.all(group, !group.startsWith('system:'))\", message: reserved group }";
    let key = Key::new();
    let server = server_for(&Provider::start(json!([key.jwk()])).await, rules).await;
    let token = key.token(json!({ "email": "a@b", "email_verified": true, "roles": "x,,y", "org": { "teams": ["t"] } }));
    let groups = ["x", "y", "system:authenticated"];
    let expected = json!({ "username": "a@b", "uid": "id-ann", "groups": groups, "extra": { "example.com/teams": ["t"] } });
    assert_eq!(user(&server, &token).await, expected);
    for (claims, why) in [
        (json!({ "email": "a@b", "sub": "bob" }), "required claim sub"),
        (json!({ "email": "a@b", "guest": 1 }), "no guests"),
        (json!({ "email": "a@b", "email_verified": "true" }), "email not verified"),
        (json!({ "email": "a@b", "roles": "system:masters" }), "reserved group"),
        (json!({ "email": "a@b", "org": { "teams": [1] } }), "list of strings"),
    ] {
        assert_refused(&server, &key.token(claims), why).await;
    }
}

#[tokio::test]
async fn errors_in_the_configuration_name_the_field_in_one_line() {
    let provider = Provider::start(json!([])).await;
    for (changes, expected) in [
        ("claimValidationRule: []", "unknown field `claimValidationRule`"),
        ("issuer: {url: 'http://i', audiences: [a]}", "jwt[0].issuer.url"),
        ("issuer: {url: 'https://i', audiences: [a, b]}", "MatchAny"),
        ("issuer: {url: 'https://i', audiences: [a], certificateAuthority: x}", "PEM"),
        ("claimMappings: {username: {claim: sub}}", "needs a `prefix`"),
        ("claimMappings: {username: {expression: claims.email}}", "email_verified"),
        ("claimMappings: {username: {expression: 'claims.'}}", "jwt[0].claimMappings.username"),
        ("claimMappings: {username: {expression: claims.a}, extra: [{key: a.k8s.io/b, valueExpression: claims.a}]}", "extra[0]"),
        ("claimValidationRules: [{claim: a, expression: 'true'}]", "claimValidationRules[0]"),
        ("userValidationRules: [{expression: user.username}]", "must evaluate to bool"),
    ] {
        let error = AuthenticationFile::parser()(&provider.configuration(changes)).err().expect(changes).to_string();
        assert!(error.contains(expected) && !error.contains('\n'), "{changes}: {error}");
    }
}

#[tokio::test]
async fn keys_come_only_from_the_trusted_provider() {
    let key = Key::new();
    let mut provider = Provider::start(json!([key.jwk()])).await;
    provider.issuer["url"] = provider.issuer["discoveryURL"].clone();
    let token = key.token(json!({ "iss": provider.issuer["url"] }));
    // This discovery document names another issuer.
    assert_refused(&server_for(&provider, "{}").await, &token, "not initialized").await;
    provider.issuer.remove_at("discoveryURL");
    assert!(user(&server_for(&provider, "{}").await, &token).await.is_object());
    let file = AuthenticationFile::parser()(&provider.configuration("{}")).unwrap();
    let same_issuer = server_with(|config| {
        config.authentication.file = Some(WatchedFile::fixed(file));
        config.service_accounts.issuer = provider.issuer["url"].text().to_owned();
    });
    assert_refused(&same_issuer.await, &token, "service account token").await;
    provider.issuer.set("certificateAuthority", CertificateAuthority::new().certificate);
    assert_refused(&server_for(&provider, "{}").await, &token, "not initialized").await;
}

#[tokio::test]
async fn keys_rotate_and_outlast_an_outage() {
    let (old, new, provider) = (Key::new(), Key::new(), Provider::start(json!([])).await);
    provider.state.lock().keys = None;
    let (path, files) = (file(&provider.configuration("{}")), WatchedFiles::default());
    let loaded = files.load(path.path(), AuthenticationFile::parser()).unwrap();
    let server = server_with(|config| config.authentication.file = Some(loaded)).await;
    let (old_token, new_token) = (old.token(json!({})), new.token(json!({})));
    let publish = |keys, seconds| {
        provider.state.lock().keys = keys;
        server.clock.advance(seconds);
    };
    assert_refused(&server, &old_token, "not initialized").await;
    publish(Some(json!([old.jwk()])), 5);
    assert!(user(&server, &old_token).await.is_object());
    publish(Some(json!([new.jwk()])), 5);
    assert!(user(&server, &new_token).await.is_object());
    assert_refused(&server, &old_token, "signature").await;

    publish(None, 3600);
    assert_refused(&server, &old_token, "signature").await;
    std::fs::write(&path, provider.configuration("claimMappings: {username: {claim: sub, prefix: 'new:'}}")).unwrap();
    files.reload();
    assert_eq!(user(&server, &new_token).await["username"], "new:ann");

    // The server notices a withdrawn key although the only token in use is cached.
    publish(Some(json!([old.jwk()])), 300);
    for tries in 0.. {
        if user(&server, &new_token).await.is_null() {
            break;
        }
        assert!(tries < 200, "the key is still accepted");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn a_flood_of_forged_tokens_reaches_neither_the_provider_nor_known_users() {
    let (key, thief) = (Key::new(), Key::new());
    let provider = Provider::start(json!([key.jwk()])).await;
    let (server, valid) = (server_for(&provider, "{}").await, key.token(json!({})));
    assert!(user(&server, &valid).await.is_object());
    let tokens: Vec<String> = (0..600).map(|_| thief.token(json!({}))).chain([valid]).collect();
    let mut codes = join_all(tokens.iter().map(|token| async { self_review(&server, token).await.code })).await;
    assert_eq!(codes.pop(), Some(201));
    assert!(codes.iter().all(|code| [401, 429].contains(code)), "{codes:?}");
    assert!(provider.state.lock().requests <= 10);
}
