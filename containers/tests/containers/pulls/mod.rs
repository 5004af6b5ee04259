//! Pulls from registries that misbehave as real ones do. Unpacking sets owners, so these tests need root.

mod hosts;
mod logins;
mod server;
mod transfers;

use std::{collections::HashMap, fs, path::PathBuf, sync::Arc};

use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use trireme_containers::{
    image::{
        ImageError, ImageRecord, ImageStore, RegistryOptions,
        build::{ImageBuilder, LayerBuilder},
    },
    runtime::RegistryCredentials,
};

use self::server::{RegistryResponse, Request, Server};

/// A node with an empty store.
struct Node {
    dir: tempfile::TempDir,
    store: ImageStore,
    options: RegistryOptions,
    logins: Vec<RegistryCredentials>,
}

impl Node {
    fn new() -> Node {
        let dir = tempfile::tempdir().unwrap();
        let store = ImageStore::open(&dir.path().join("store"), "node-1").unwrap();
        let options = RegistryOptions { config_dirs: vec![dir.path().join("certs.d")], ..RegistryOptions::default() };
        Node { dir, store, options, logins: Vec::new() }
    }

    async fn pull(&self, registry: impl std::fmt::Display) -> Result<ImageRecord, ImageError> {
        self.store.pull(&self.options, &format!("{registry}/team/app:1"), &self.logins).await
    }

    async fn refusal(&self, registry: impl std::fmt::Display) -> String {
        self.pull(registry).await.unwrap_err().to_string()
    }

    /// Writes a file of a registry's settings.
    fn configure(&self, registry: &str, name: &str, text: &str) -> PathBuf {
        let dir = self.options.config_dirs[0].join(registry);
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join(name), text).unwrap();
        dir.join(name)
    }
}

/// The blobs and manifests of an image with one layer of 256 KiB.
#[derive(Clone)]
struct Content {
    blobs: HashMap<String, Arc<[u8]>>,
    /// The digest that every tag has.
    tagged: String,
    layer: String,
}

impl Content {
    fn new() -> Content {
        let noise: Vec<u8> = (0..8192_u32).flat_map(|number| Sha256::digest(number.to_le_bytes())).collect();
        let layer = LayerBuilder::default().file("noise", &noise, 0o644).unwrap().finish().unwrap();
        let dir = tempfile::tempdir().unwrap();
        ImageBuilder::default().layer(layer).write_layout(dir.path(), "app").unwrap();
        let mut content = Content { blobs: HashMap::new(), tagged: String::new(), layer: String::new() };
        for blob in fs::read_dir(dir.path().join("blobs/sha256")).unwrap() {
            content.add(&fs::read(blob.unwrap().path()).unwrap());
        }
        let index: Value = serde_json::from_slice(&fs::read(dir.path().join("index.json")).unwrap()).unwrap();
        content.tagged = index["manifests"][0]["digest"].as_str().unwrap().to_owned();
        content.layer = content.blobs.iter().max_by_key(|(_, blob)| blob.len()).unwrap().0.clone();
        content
    }

    fn add(&mut self, blob: &[u8]) -> String {
        let digest = format!("sha256:{:x}", Sha256::digest(blob));
        self.blobs.insert(digest.clone(), blob.into());
        digest
    }

    fn tag_index(&mut self, entries: &Value) {
        self.tagged = self.add(json!({ "schemaVersion": 2, "manifests": entries }).to_string().as_bytes());
    }

    fn is_layer(&self, request: &Request) -> bool {
        request.target.contains(&self.layer)
    }

    /// The response of a good registry.
    fn respond(&self, request: &Request) -> RegistryResponse {
        let name = request.target.split('?').next().unwrap().rsplit('/').next().unwrap();
        let digest = if name.starts_with("sha256:") { name } else { &self.tagged };
        let Some(blob) = self.blobs.get(digest) else { return RegistryResponse::new(404, "") };
        match request.header("range").strip_prefix("bytes=").map(|range| range.trim_end_matches('-').parse::<usize>().unwrap()) {
            Some(first) => RegistryResponse::new(206, &blob[first..])
                .header("content-range", format!("bytes {first}-{}/{}", blob.len() - 1, blob.len())),
            None => RegistryResponse::new(200, &blob[..]).header("docker-content-digest", digest),
        }
    }
}

/// A registry with the usual image, whose responses `change` may replace.
fn registry(change: impl Fn(&Content, &Request) -> Option<RegistryResponse> + Send + Sync + 'static) -> Server {
    let content = Content::new();
    Server::start(move |request| change(&content, request).unwrap_or_else(|| content.respond(request)))
}

fn good_registry() -> Server {
    registry(|_, _| None)
}

/// An address that refuses connections, as long as the socket exists.
fn closed_port() -> (tokio::net::TcpSocket, std::net::SocketAddr) {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}
