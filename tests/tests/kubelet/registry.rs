//! The images of the cases in Debian's `docker-registry`. It runs twice on the same files: open, and with a password.

use std::{
    fs,
    path::{Path, PathBuf},
};

use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

use crate::image::Image;

pub const OPEN: &str = "127.0.0.1:5000";
/// Its user is `user`, with the password `right`.
pub const PRIVATE: &str = "127.0.0.1:5001";

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";

/// The registry's files. Writing them takes a fraction of the time of pushing the images.
pub struct Storage {
    root: PathBuf,
    base_config: Map<String, Value>,
    base_layers: Vec<Value>,
}

impl Storage {
    /// Starts with the images `base` and `pause`.
    pub fn create(dir: &Path, base: &Image) -> Self {
        let root = dir.join("registry/docker/registry/v2");
        let mut storage = Self { root, base_config: base.config.clone(), base_layers: Vec::new() };
        storage.base_layers = base.archives().iter().map(|archive| storage.blob(LAYER, archive)).collect();
        storage.add("base", &Image::default());
        let config = Map::from_iter([("Cmd".to_owned(), json!(["pause"]))]);
        storage.add("pause", &Image { config, ..Image::default() });
        storage
    }

    /// Adds an image with the tags `1` and `latest`, and returns its digest.
    pub fn add(&self, repository: &str, image: &Image) -> String {
        let mut layers = if image.scratch { Vec::new() } else { self.base_layers.clone() };
        layers.extend(image.archives().iter().map(|archive| self.blob(LAYER, archive)));
        let mut config = self.base_config.clone();
        config.extend(image.config.clone());
        let top = if image.platforms.is_empty() {
            self.manifest(repository, &layers, &config)
        } else {
            self.index(repository, &layers, config, &image.platforms)
        };
        for tag in ["1", "latest"] {
            self.link(repository, &format!("_manifests/tags/{tag}/current"), &top);
        }
        top["digest"].as_str().unwrap().to_owned()
    }

    fn index(&self, repository: &str, layers: &[Value], mut config: Map<String, Value>, platforms: &[Value]) -> Value {
        let mut manifests = Vec::new();
        for (position, platform) in platforms.iter().enumerate() {
            config.insert("Env".to_owned(), json!([format!("ENTRY={position}")]));
            let mut descriptor = self.manifest(repository, layers, &config);
            if !platform.is_null() {
                descriptor["platform"] = complete_platform(platform);
            }
            manifests.push(descriptor);
        }
        self.revision(repository, &json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": manifests }))
    }

    fn manifest(&self, repository: &str, layers: &[Value], config: &Map<String, Value>) -> Value {
        let diff_ids: Vec<&Value> = layers.iter().map(|layer| &layer["digest"]).collect();
        // The author gives each case's image an id of its own, so that no case finds its image pulled by another.
        let config = json!({
            "architecture": architecture(), "os": "linux", "author": repository, "config": config,
            "rootfs": { "type": "layers", "diff_ids": diff_ids },
        });
        let config = self.blob(CONFIG, config.to_string().as_bytes());
        for blob in layers.iter().chain([&config]) {
            self.link(repository, &format!("_layers/{}", digest_path(blob)), blob);
        }
        self.revision(repository, &json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers }))
    }

    fn revision(&self, repository: &str, manifest: &Value) -> Value {
        let descriptor = self.blob(manifest["mediaType"].as_str().unwrap(), manifest.to_string().as_bytes());
        self.link(repository, &format!("_manifests/revisions/{}", digest_path(&descriptor)), &descriptor);
        descriptor
    }

    /// Stores a blob, and returns its descriptor.
    fn blob(&self, media_type: &str, content: &[u8]) -> Value {
        let hash = format!("{:x}", Sha256::digest(content));
        write(&self.root.join(format!("blobs/sha256/{}/{hash}/data", &hash[..2])), content);
        json!({ "mediaType": media_type, "digest": format!("sha256:{hash}"), "size": content.len() })
    }

    fn link(&self, repository: &str, place: &str, descriptor: &Value) {
        let path = self.root.join(format!("repositories/{repository}/{place}/link"));
        write(&path, descriptor["digest"].as_str().unwrap().as_bytes());
    }
}

fn architecture() -> &'static str {
    if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" }
}

/// What a platform leaves out is this machine's.
fn complete_platform(platform: &Value) -> Value {
    let mut whole = json!({ "os": "linux", "architecture": architecture() });
    json_patch::merge(&mut whole, platform);
    whole
}

fn digest_path(descriptor: &Value) -> String {
    descriptor["digest"].as_str().unwrap().replace(':', "/")
}

fn write(path: &Path, content: &[u8]) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}
