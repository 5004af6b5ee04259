//! Encryption at rest, with several masters over one store.

use std::{fs, ops::Deref, sync::Arc};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use trireme_apiserver::{Encryption, WatchedFiles};
use trireme_schema::json::Json;
use trireme_storage::{
    local::LocalStore,
    model::{KeyRange, Operation, RangeRequest, Transaction},
    store::Store,
};

use crate::support::{TestServer, empty_store};

const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const SECRET: &str = "/api/v1/namespaces/default/secrets/s";
const STORAGE_KEY: &str = "/registry/core/secrets/default/s";

struct Master {
    server: TestServer,
    file: NamedTempFile,
    files: WatchedFiles,
}

impl Deref for Master {
    type Target = TestServer;

    fn deref(&self) -> &TestServer {
        &self.server
    }
}

/// `keys` is like `new old identity`. `old'` has the name of `old`, and another secret.
fn configuration(resource: &str, keys: &str) -> String {
    let provider = |name: &str| match name {
        "identity" => json!({ "identity": {} }),
        _ => {
            json!({ "aesgcm": { "keys": [{ "name": name.trim_end_matches('\''), "secret": STANDARD.encode(format!("{name:32}")) }] } })
        }
    };
    let entry = json!({ "resources": [resource], "providers": Value::from_iter(keys.split(' ').map(provider)) });
    json!({ "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": [entry] }).to_string()
}

impl Master {
    async fn start(store: &Arc<LocalStore>, resource: &str, keys: &str) -> Self {
        let (file, files) = (NamedTempFile::new().expect("a file"), WatchedFiles::default());
        fs::write(&file, configuration(resource, keys)).expect("it is written");
        let encryption = Encryption::load(&files, file.path()).expect("a valid file");
        let server = TestServer::configured(store.clone(), |config| {
            (config.security.files, config.security.encryption) = (files.clone(), encryption);
        });
        Self { server: server.await, file, files }
    }

    /// Returns whether the master accepts the file.
    fn set_keys(&self, keys: &str) -> bool {
        fs::write(&self.file, configuration("secrets", keys)).expect("it is written");
        self.files.reload();
        self.api.metrics_text().lines().any(|line| line.starts_with("apiserver_config_file_invalid") && line.ends_with(" 0"))
    }

    async fn until_only_key_is(&self, key: &str) {
        self.until_metric(&format!("apiserver_encryption_objects{{resource=\"secrets\",key=\"{key}\"}} 1")).await;
        assert_eq!(self.api.metrics_text().matches("apiserver_encryption_objects{").count(), 1);
    }

    /// Writes the Secret without a change. Returns whether it was stored again.
    async fn rewrite(&self) -> bool {
        let before = self.get(SECRET).await.json();
        let after = self.put(SECRET, &before).await.json();
        assert_eq!(after["data"], before["data"], "{after}");
        after != before
    }
}

fn secret(data: &str) -> Value {
    json!({ "metadata": { "name": "s" }, "data": { "password": data } })
}

async fn stored(store: &LocalStore, prefix: &'static str) -> Vec<Bytes> {
    let found = store.range(RangeRequest::new(KeyRange::prefix(prefix))).await.expect("a range");
    found.key_values.into_iter().map(|found| found.value).collect()
}

async fn tamper(store: &LocalStore, operation: Operation) {
    store.transact(Transaction { success: vec![operation], ..Transaction::default() }).await.expect("a write");
}

#[tokio::test]
async fn every_object_can_be_encrypted_and_every_read_decrypts() {
    let store = empty_store();
    let first = Master::start(&store, "*.*", "a").await;
    let revision = first.post(SECRETS, &secret("b2xk")).await.json().at("metadata.resourceVersion").text().to_owned();
    assert_eq!(first.patch(SECRET, "merge", &secret("bmV3")).await.code, 200);
    assert!(stored(&store, STORAGE_KEY).await[0].starts_with(b"k8s:enc:aesgcm:v1:a:"));
    assert!(stored(&store, "/").await.iter().all(|value| !String::from_utf8_lossy(value).contains("metadata")));

    // A new master has only the store's history.
    let second = Master::start(&store, "*.*", "a").await;
    assert_eq!(second.get(SECRET).await.json().at("data.password"), "bmV3");
    let exact = second.get(&format!("{SECRETS}?resourceVersion={revision}&resourceVersionMatch=Exact")).await.json();
    assert_eq!(exact["items"][0].at("data.password"), "b2xk");
    let event = second.watch(&format!("{SECRETS}?watch=1&resourceVersion={revision}")).await.next().await.expect("an event");
    assert_eq!((event["type"].text(), event.at("object.data.password").text()), ("MODIFIED", "bmV3"));
}

#[tokio::test]
async fn two_masters_turn_encryption_on_rotate_the_key_and_turn_it_off() {
    let store = empty_store();
    let masters = [Master::start(&store, "secrets", "identity").await, Master::start(&store, "secrets", "identity").await];
    masters[0].post(SECRETS, &secret("b2xk")).await;
    for (old, new) in [("identity", "a"), ("a", "b"), ("b", "identity")] {
        assert!(masters.iter().all(|master| master.set_keys(&format!("{old} {new}"))));
        masters[0].until_only_key_is(old).await;
        assert!(masters[0].set_keys(&format!("{new} {old}")));
        for refused in [new, &format!("{new} {old}'"), "in:valid"] {
            assert!(!masters[0].set_keys(refused), "{refused}");
        }
        assert_eq!([masters[1].rewrite().await, masters[0].rewrite().await, masters[0].rewrite().await], [false, true, false]);
        for master in &masters {
            master.until_only_key_is(new).await;
            assert_eq!(master.get(SECRET).await.json().at("data.password"), "b2xk");
            assert!(master.set_keys(new));
        }
    }
    assert!(stored(&store, STORAGE_KEY).await[0].starts_with(b"{"));
}

#[tokio::test]
async fn a_master_without_the_key_stops_serving_until_it_gets_it() {
    let store = empty_store();
    let (writer, behind) =
        (Master::start(&store, "secrets", "identity").await, Master::start(&store, "secrets", "identity a'").await);
    let unconfigured = TestServer::over(store.clone()).await;
    writer.post(SECRETS, &secret("b2xk")).await;
    let path = format!("{SECRETS}?watch=1");
    let watches = [(&*behind, behind.watch(&path).await), (&unconfigured, unconfigured.watch(&path).await)];
    assert!(writer.set_keys("a identity") && writer.rewrite().await);
    for (server, mut watch) in watches {
        assert_eq!([watch.summary().await.0, watch.summary().await.0], ["ADDED", "ERROR"]);
        server.until_metric("apiserver_storage_unreadable 1").await;
        for path in [SECRET, SECRETS, &format!("{SECRETS}?resourceVersion=0"), &path] {
            assert_eq!(server.get(path).await.code, 503, "{path}");
        }
        assert_eq!([server.post(SECRETS, &secret("")).await.code, server.delete(SECRETS).await.code], [503, 503]);
        assert_eq!([server.get("/readyz").await.code, server.get("/livez").await.code], [500, 200]);
    }
    assert!(behind.set_keys("identity a"));
    behind.until(SECRET, |secret| secret.at("data.password") == "b2xk").await;
    assert_eq!(behind.get("/readyz").await.code, 200);
}

#[tokio::test]
async fn a_copied_or_plain_value_is_never_served_and_can_be_removed() {
    let store = empty_store();
    let master = Master::start(&store, "secrets", "a").await;
    master.post(SECRETS, &secret("b2xk")).await;
    for value in [stored(&store, STORAGE_KEY).await.remove(0), secret("").to_string().into()] {
        tamper(&store, Operation::put(format!("{STORAGE_KEY}2"), value)).await;
        master.until_metric("apiserver_storage_unreadable 1").await;
        tamper(&store, Operation::delete(format!("{STORAGE_KEY}2"))).await;
        master.until(SECRETS, |list| list["items"].items().len() == 1).await;
    }
}
