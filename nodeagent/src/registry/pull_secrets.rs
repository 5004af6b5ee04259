//! The credentials in a pod's `imagePullSecrets`. The API server has already added the service account's pull secrets.

use std::{
    collections::{BTreeMap, HashSet},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::{Api, Client, ResourceExt};
use serde::Deserialize;
use tokio::time::{Instant, timeout_at};
use trireme_containers::{image::ImageReference, runtime::RegistryCredentials};
use trireme_text::go_json;

use super::{
    login::{Login, Owner},
    pattern::matching,
};

/// For all Secrets of a pod together.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_SECRETS: usize = 256;
/// Each one costs requests to the registry.
const MAX_LOGINS: usize = 32;

/// The logins for an image in the order in which to try them, and the names of the Secrets that could not be read.
pub async fn fetch<'a>(client: &Client, pod: &'a Pod, image: &ImageReference) -> (Vec<Login>, Vec<&'a str>) {
    let secrets: Api<Secret> = Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
    let mut logins = Vec::new();
    let mut unreadable = Vec::new();
    let mut seen = HashSet::new();
    let deadline = Instant::now() + FETCH_TIMEOUT;
    for reference in pod.spec.iter().flat_map(|spec| spec.image_pull_secrets.iter().flatten()).take(MAX_SECRETS) {
        let name = reference.name.as_str();
        if name.is_empty() || !seen.insert(name) {
            continue;
        }
        let secret = timeout_at(deadline, secrets.get(name)).await.ok().and_then(Result::ok);
        match secret.and_then(|secret| logins_in(&secret, image)) {
            Some(found) => logins.extend(found),
            None => unreadable.push(name),
        }
        logins.truncate(MAX_LOGINS);
    }
    (logins, unreadable)
}

/// `None` if the Secret has no Docker configuration.
fn logins_in(secret: &Secret, image: &ImageReference) -> Option<Vec<Login>> {
    let data = secret.data.as_ref()?;
    let entries = match data.get(".dockerconfigjson") {
        Some(text) => go_json::from_slice::<DockerConfig>(&text.0).ok()?.auths.unwrap_or_default(),
        None => go_json::from_slice(&data.get(".dockercfg")?.0).ok()?,
    };
    let owner = Owner::Secret { uid: secret.uid()? };
    Some(matching(&entries, image).into_iter().filter_map(|entry| entry.login(&owner)).collect())
}

#[derive(Deserialize)]
struct DockerConfig {
    auths: Option<BTreeMap<String, DockerAuth>>,
}

#[derive(Deserialize)]
pub(super) struct DockerAuth {
    username: Option<String>,
    password: Option<String>,
    /// `username:password` in base64. It overrides the other two.
    auth: Option<String>,
}

impl DockerAuth {
    pub fn login(&self, owner: &Owner) -> Option<Login> {
        let [username, password, auth] =
            [&self.username, &self.password, &self.auth].map(|text| text.as_deref().unwrap_or_default());
        // base64(1) breaks long lines.
        let encoded = auth.replace(['\n', '\r', '='], "");
        let decoded = String::from_utf8(STANDARD_NO_PAD.decode(encoded).ok()?).ok()?;
        let (username, password) = decoded.split_once(':').unwrap_or((username, password));
        let credentials = RegistryCredentials { username: username.to_owned(), password: password.to_owned() };
        ((username, password) != ("", "")).then(|| Login { credentials, owner: owner.clone() })
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::ByteString;
    use serde_json::json;

    use super::*;

    #[test]
    fn credentials_are_read_from_both_formats() {
        let entries = json!({
            "https://index.docker.io/v1/": { "auth": "dXNlcjpwYXNz" },
            "r.example:5000": { "username": "u", "password": "p" },
            "both.example": { "username": "old", "auth": "YTpi\nOmM=" },
            "capital.example": { "Username": "u", "Password": "p", "Auth": null },
            "empty.example": {} });
        for (key, content) in [(".dockerconfigjson", json!({ "auths": entries })), (".dockercfg", entries)] {
            let data = ByteString(content.to_string().into_bytes());
            let secret = serde_json::from_value(json!({ "metadata": { "uid": "u" }, "data": { key: data } })).unwrap();
            for (reference, expected) in [
                ("library/nginx", &[("user", "pass")][..]),
                ("r.example:5000/x/y:1", &[("u", "p")]),
                ("both.example/x", &[("a", "b:c")]),
                ("capital.example/x", &[("u", "p")]),
                ("empty.example/x", &[]),
                ("other.example/x", &[]),
            ] {
                let logins = logins_in(&secret, &ImageReference::parse(reference).unwrap()).unwrap();
                let found: Vec<_> =
                    logins.iter().map(|login| (&*login.credentials.username, &*login.credentials.password)).collect();
                assert_eq!(found, expected, "{key} {reference}");
            }
        }
    }
}
