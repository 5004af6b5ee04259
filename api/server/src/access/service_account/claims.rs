//! The claims of tokens, as Kubernetes has them (`pkg/serviceaccount`).

use serde_json::{Value, json};
use trireme_schema::json::Json;

use crate::caller::user::{CREDENTIAL_ID, UserInfo};

/// The claim with the namespace, the account and the objects that a token is bound to.
pub const PRIVATE: &str = "kubernetes.io";
/// The issuer of the tokens in Secrets. They have no audience and no expiry, and their claims have other names.
pub const LEGACY_ISSUER: &str = "kubernetes/serviceaccount";
/// Each claim of such a token, and where other tokens have it under [`PRIVATE`].
const LEGACY_CLAIMS: [(&str, &str); 4] = [
    ("kubernetes.io/serviceaccount/namespace", "namespace"),
    ("kubernetes.io/serviceaccount/secret.name", "secret.name"),
    ("kubernetes.io/serviceaccount/service-account.name", "serviceaccount.name"),
    ("kubernetes.io/serviceaccount/service-account.uid", "serviceaccount.uid"),
];
/// The keys in a user's `extra`, and their claims under [`PRIVATE`].
const EXTRAS: [(&str, &str); 4] = [
    ("authentication.kubernetes.io/pod-name", "pod.name"),
    ("authentication.kubernetes.io/pod-uid", "pod.uid"),
    ("authentication.kubernetes.io/node-name", "node.name"),
    ("authentication.kubernetes.io/node-uid", "node.uid"),
];

pub fn reference(object: &Value) -> Value {
    json!({ "name": object.at("metadata.name"), "uid": object.at("metadata.uid") })
}

/// The private claims of a token that is bound to nothing.
pub fn of_account(account: &Value) -> Value {
    json!({ "namespace": account.at("metadata.namespace"), "serviceaccount": reference(account) })
}

/// All claims of the token in a Secret.
pub fn legacy(account: &Value, secret_name: &str) -> Value {
    let mut private = of_account(account);
    private.set("secret.name", secret_name);
    let public = [("iss", LEGACY_ISSUER.into()), ("sub", user(&private, None).name.into())];
    LEGACY_CLAIMS.into_iter().map(|(claim, path)| (claim, private.at(path).clone())).chain(public).collect()
}

/// The private claims of both kinds of tokens, in the same form.
pub fn private(claims: &Value) -> Value {
    if claims["iss"] != LEGACY_ISSUER {
        return claims[PRIVATE].clone();
    }
    let mut private = json!({});
    for (claim, path) in LEGACY_CLAIMS.iter() {
        private.set(path, claims[claim].clone());
    }
    private
}

pub fn credential_id(token_id: &str) -> String {
    format!("JTI={token_id}")
}

pub fn user(private: &Value, token_id: Option<&str>) -> UserInfo {
    let extras = EXTRAS.into_iter().filter_map(|(key, path)| Some((key, private.at(path).as_str()?.to_owned())));
    let extras = extras.chain(token_id.map(|id| (CREDENTIAL_ID, credential_id(id))));
    UserInfo {
        uid: private.at("serviceaccount.uid").text().to_owned(),
        extra: extras.map(|(key, value)| (key.to_owned(), vec![value])).collect(),
        ..UserInfo::service_account(private["namespace"].text(), private.at("serviceaccount.name").text())
    }
}
