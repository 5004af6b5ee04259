//! Tests credential providers with a shell script as the program.

use std::{fs, os::unix::fs::symlink, path::Path};

use jiff::Timestamp;
use serde_json::{Value, json};
use trireme_containers::image::ImageReference;
use trireme_controlloop::testing::FakeApi;
use trireme_nodeagent::registry::{
    login::Owner,
    provider::{CredentialProvider, ProviderConfigError},
};

const VERSION: &str = "credentialprovider.kubelet.k8s.io/v1";

fn merged(mut base: Value, fields: &Value) -> Value {
    base.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    base
}

/// A provider that appends its requests to the file `requests`. The arguments override fields of its configuration and response.
pub fn provider(dir: &Path, config: &Value, response: &Value) -> Result<Vec<CredentialProvider>, ProviderConfigError> {
    let auth = json!({ "*.example": { "username": "u", "password": "p" } });
    let usual = json!({ "apiVersion": VERSION, "kind": "CredentialProviderResponse", "cacheKeyType": "Image", "auth": auth });
    let provider = json!({
        "name": "sh", "apiVersion": VERSION, "matchImages": ["*.example"], "defaultCacheDuration": "1m0s",
        "args": ["-c", "cat >> $0; echo \"$RESPONSE\"", dir.join("requests")],
        "env": [{ "name": "RESPONSE", "value": merged(usual, response).to_string() }] });
    let text = format!(
        "apiVersion: kubelet.config.k8s.io/v1\nkind: CredentialProviderConfig\nproviders: [{}]",
        merged(provider, config)
    );
    fs::write(dir.join("providers.yaml"), text).unwrap();
    symlink("/bin/sh", dir.join("sh")).unwrap();
    CredentialProvider::load_all(dir, dir)
}

fn requests(dir: &Path) -> Vec<Value> {
    fs::read_to_string(dir.join("requests")).unwrap_or_default().lines().map(|line| line.parse().unwrap()).collect()
}

#[tokio::test]
async fn responses_are_cached_as_they_say() {
    let (client, pod) = (FakeApi::default().client(), Default::default());
    let pulls =
        [("a.example/x:1", 0), ("a.example/x:2", 59), ("a.example/y", 59), ("b.example/x", 59), ("a.example/x", 60), ("x", 60)];
    for (config, response, runs, logins) in [
        (json!({}), json!({}), 4, 5),
        (json!({}), json!({ "cacheKeyType": "Registry" }), 3, 5),
        (json!({}), json!({ "cacheKeyType": "Global" }), 2, 5),
        (json!({}), json!({ "cacheKeyType": "Global", "cacheDuration": "6h0m0s" }), 1, 5),
        (json!({}), json!({ "cacheDuration": "0s" }), 5, 5),
        (json!({}), json!({ "apiVersion": "other" }), 5, 0),
        (json!({ "args": ["-c", "echo \"$RESPONSE\"; exit 1"] }), json!({}), 0, 0),
        (json!({ "args": ["-c", "yes"] }), json!({}), 0, 0),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let provider = &provider(dir.path(), &config, &response).unwrap()[0];
        let mut found = 0;
        for (image, second) in pulls {
            let (image, now) = (ImageReference::parse(image).unwrap(), Timestamp::from_second(second).unwrap());
            found += provider.logins(&client, &pod, &image, now).await.len();
        }
        assert_eq!((requests(dir.path()).len(), found), (runs, logins), "{config} {response}");
    }
}

#[tokio::test]
async fn the_credentials_of_a_service_account_are_not_shared() {
    let (api, dir) = (FakeApi::default(), tempfile::tempdir().unwrap());
    for (name, key) in [("a", "role"), ("b", "role"), ("plain", "other")] {
        let metadata = json!({ "name": name, "namespace": "default", "annotations": { key: "puller", "private": "x" } });
        api.add(json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata }));
    }
    let config = json!({ "tokenAttributes": { "serviceAccountTokenAudience": "registry", "cacheType": "ServiceAccount",
        "requireServiceAccount": true, "requiredServiceAccountAnnotationKeys": ["role"] } });
    let provider = &provider(dir.path(), &config, &json!({})).unwrap()[0];
    let image = ImageReference::parse("a.example/x:1").unwrap();
    for (account, count, runs) in [("a", 1, 1), ("a", 1, 1), ("b", 1, 2), ("plain", 0, 2), ("", 0, 2)] {
        let pod = json!({ "metadata": { "namespace": "default" }, "spec": { "serviceAccountName": account } });
        let logins = provider.logins(&api.client(), &serde_json::from_value(pod).unwrap(), &image, Timestamp::UNIX_EPOCH).await;
        assert_eq!((logins.len(), requests(dir.path()).len()), (count, runs), "{account}");
        assert!(logins.iter().all(|login| matches!(login.owner, Owner::ServiceAccount { .. })));
    }
    let expected = json!({ "apiVersion": VERSION, "kind": "CredentialProviderRequest", "image": "a.example/x",
        "serviceAccountToken": "token-1", "serviceAccountAnnotations": { "role": "puller" } });
    assert_eq!(requests(dir.path())[0], expected);
}

#[test]
fn a_wrong_configuration_is_refused() {
    for (config, expected) in [
        (json!({ "name": "/bin/sh" }), "must not contain '/'"),
        (json!({ "name": "absent" }), "no executable with this name"),
        (json!({ "matchImages": [] }), "must not be empty"),
        (json!({ "defaultCacheDuration": "-1h" }), "not a duration"),
        (json!({ "apiVersion": "v1" }), "not supported"),
        (json!({ "tokenAtributes": {} }), "unknown field"),
    ] {
        let error = provider(tempfile::tempdir().unwrap().path(), &config, &json!({})).err().unwrap().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
