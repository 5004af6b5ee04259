//! A small OpenID Connect provider over TLS.

use std::{future::ready, sync::Arc};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use parking_lot::Mutex;
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair},
};
use serde_json::{Value, json};

use super::changed;
use crate::support::{
    CertificateAuthority,
    http::{respond, serve},
};

pub const ISSUER: &str = "https://issuer.example";

pub fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

/// The header and the claims of a token for `ann`, with changes.
pub fn unsigned(header: &Value, claims: &Value) -> String {
    let claims = changed(json!({ "iss": ISSUER, "aud": "cluster", "sub": "ann", "exp": 9_999_999_999_u64 }), claims);
    format!("{}.{}", encode(header.to_string()), encode(claims.to_string()))
}

pub struct Key(EcdsaKeyPair);

impl Key {
    pub fn new() -> Self {
        let document = EcdsaKeyPair::generate_pkcs8(&ES256, &SystemRandom::new()).unwrap();
        Self(EcdsaKeyPair::from_pkcs8(&ES256, document.as_ref(), &SystemRandom::new()).unwrap())
    }

    pub fn public(&self) -> &[u8] {
        self.0.public_key().as_ref()
    }

    pub fn jwk(&self) -> Value {
        json!({ "kid": "k", "kty": "EC", "crv": "P-256", "x": encode(&self.public()[1..33]), "y": encode(&self.public()[33..]) })
    }

    pub fn sign(&self, text: &str) -> String {
        format!("{text}.{}", encode(self.0.sign(&SystemRandom::new(), text.as_bytes()).unwrap()))
    }

    pub fn token(&self, claims: Value) -> String {
        self.sign(&unsigned(&json!({ "alg": "ES256", "kid": "k" }), &claims))
    }
}

pub struct ProviderState {
    /// `None` during an outage.
    pub keys: Option<Value>,
    pub requests: usize,
}

pub struct Provider {
    pub state: Arc<Mutex<ProviderState>>,
    /// The field `issuer` of a configuration.
    pub issuer: Value,
}

impl Provider {
    pub async fn start(keys: Value) -> Self {
        let (ca, state) = (CertificateAuthority::new(), Arc::new(Mutex::new(ProviderState { keys: Some(keys), requests: 0 })));
        let shared = state.clone();
        let address = serve(Some(ca.server_config()), move |request| {
            let (mut state, own) = (shared.lock(), format!("https://{}", request.headers()["host"].to_str().unwrap()));
            state.requests += 1;
            let discovery =
                |issuer: &str| respond(200, json!({ "issuer": issuer, "jwks_uri": format!("{own}/keys") }).to_string());
            ready(match (&state.keys, request.uri().path()) {
                (Some(keys), "/keys") => respond(200, json!({ "keys": keys }).to_string()),
                (Some(_), "/discovery") => discovery(ISSUER),
                (Some(_), "/discovery/.well-known/openid-configuration") => discovery(&format!("{own}/discovery")),
                _ => respond(503, ""),
            })
        })
        .await;
        let issuer = json!({ "url": ISSUER, "discoveryURL": format!("https://{address}/discovery"),
            "certificateAuthority": ca.certificate, "audiences": ["cluster"] });
        Self { state, issuer }
    }

    /// The text of a configuration. `changes` is YAML for its item in `jwt`.
    pub fn configuration(&self, changes: &str) -> String {
        let item = json!({ "issuer": self.issuer, "claimMappings": {
            "username": { "claim": "sub", "prefix": "o:" }, "groups": { "claim": "groups", "prefix": "o:" },
        } });
        let item = changed(item, &trireme_text::yaml::from_str(changes).unwrap());
        json!({ "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration", "jwt": [item] }).to_string()
    }
}
