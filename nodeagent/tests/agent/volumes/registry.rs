//! Tests private images and `image` volumes with a real registry that asks for a password.

use std::{fs, process::Stdio};

use k8s_openapi::ByteString;
use serde_json::{Value, json};
use tokio::process::{Child, Command};
use trireme_containers::{
    image::build::{ImageBuilder, LayerBuilder, busybox_image},
    testing::{IMAGE, busybox},
};

use crate::volumes::{
    node::{Node, pod_path, script},
    providers::provider,
};

/// The password is `right`.
const USERS: &str = "user:$2b$04$U1zAdggkBc/lAJ.tjEF.KeWzU97zSFYqH9MZpS8A4h9IoodEcHMG2";

struct Registry {
    process: Child,
    address: String,
}

async fn curl(arguments: &[&str]) -> String {
    let options = ["--silent", "--fail-with-body", "--noproxy", "*", "--user", "user:right", "--write-out", "%header{location}"];
    let output = Command::new("curl").args(options).args(arguments).output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

impl Registry {
    async fn start(node: &Node) -> Self {
        let _already_installed = rustls::crypto::ring::default_provider().install_default();
        let config = json!({ "version": "0.1", "http": { "addr": "127.0.0.1:0" },
            "storage": { "filesystem": { "rootdirectory": node.path("registry") } },
            "auth": { "htpasswd": { "realm": "test", "path": node.path("users") } } });
        fs::write(node.path("users"), USERS).unwrap();
        fs::write(node.path("registry.conf"), config.to_string()).unwrap();
        let mut command = Command::new("docker-registry");
        command.arg("serve").arg(node.path("registry.conf")).kill_on_drop(true);
        command.stdout(Stdio::null()).stderr(fs::File::create(node.path("registry.log")).unwrap());
        let process = command.spawn().expect("this test needs the package docker-registry");
        let address = || {
            let log = fs::read_to_string(node.path("registry.log")).ok()?;
            Some(log.split_once("listening on ")?.1.split_once('"')?.0.to_owned())
        };
        node.api.until("the registry listens", |_| address().is_some()).await;
        Self { process, address: address().unwrap() }
    }

    /// Returns the image's reference.
    async fn push(&self, node: &Node, name: &str, image: &ImageBuilder) -> String {
        let (layout, url) = (node.path(name), format!("http://{}/v2/{name}", self.address));
        image.write_layout(&layout, name).unwrap();
        let put = async |digest: &str, kind: &str, url: String| {
            let file = format!("@{}/blobs/{}", layout.display(), digest.replace(':', "/"));
            curl(&["-XPUT", "-H", &format!("Content-Type: application/{kind}"), "--data-binary", &file, &url]).await
        };
        for blob in fs::read_dir(layout.join("blobs/sha256")).unwrap() {
            let digest = format!("sha256:{}", blob.unwrap().file_name().display());
            let upload = curl(&["-XPOST", &format!("{url}/blobs/uploads/")]).await;
            put(&digest, "octet-stream", format!("{upload}&digest={digest}")).await;
        }
        let index: Value = fs::read_to_string(layout.join("index.json")).unwrap().parse().unwrap();
        put(index["manifests"][0]["digest"].as_str().unwrap(), "vnd.oci.image.manifest.v1+json", format!("{url}/manifests/1"))
            .await;
        format!("{}/{name}:1", self.address)
    }

    fn auths(&self, password: &str) -> Value {
        json!({ &self.address: { "username": "user", "password": password } })
    }
}

fn with_image(image: &str, secrets: &[&str]) -> Value {
    let mut spec = script(json!({ "emptyDir": {} }), "echo runs");
    spec["containers"][0]["image"] = json!(image);
    spec["imagePullSecrets"] = secrets.iter().map(|name| json!({ "name": name })).collect();
    spec
}

#[tokio::test]
async fn a_private_image_needs_credentials_even_if_it_is_on_the_disk() {
    let mut node = Node::new().await;
    let mut registry = Registry::start(&node).await;
    let image = registry.push(&node, "private", &busybox_image(&busybox()).unwrap().config("Env", json!(["PRIVATE=1"]))).await;
    for (name, key, content) in [
        ("wrong", ".dockerconfigjson", json!({ "auths": registry.auths("wrong") })),
        ("right", ".dockerconfigjson", json!({ "auths": registry.auths("right") })),
        ("copy", ".dockercfg", registry.auths("right")),
    ] {
        node.add("Secret", name, json!({ "data": { key: ByteString(content.to_string().into_bytes()) } }));
    }
    assert_eq!(node.run("owner", with_image(&image, &["absent", "wrong", "right"])).await, "runs\n");
    assert!(node.event("owner", "FailedToRetrieveImagePullSecret").unwrap().contains("(absent)"));
    node.stop().await;
    node.start();
    let mut by_id = with_image(&node.runtime.image(&image).await.unwrap().unwrap().id, &[]);
    by_id["containers"][0]["imagePullPolicy"] = json!("Never");
    let as_volume = script(json!({ "image": { "reference": image } }), "true");
    for (name, spec) in
        [("none", with_image(&image, &[])), ("wrong", with_image(&image, &["wrong"])), ("id", by_id), ("volume", as_volume)]
    {
        let result = node.run(name, spec).await;
        assert!(result.starts_with("Failed to pull image") || result.starts_with("Error: ErrImage"), "{name}: {result}");
    }
    node.run("misspelt", with_image("Team/App", &[])).await;
    assert!(node.event("misspelt", "InspectFailed").unwrap().starts_with("Failed to apply default image tag \"Team/App\": "));
    registry.process.kill().await.unwrap();
    assert_eq!(node.run("copy", with_image(&image, &["copy"])).await, "runs\n", "the registry is not asked again");
    node.finish().await;
}

#[tokio::test]
async fn a_provider_gives_access_to_the_image_of_a_volume() {
    let mut node = Node::new().await;
    let mut registry = Registry::start(&node).await;
    let lower = LayerBuilder::default().file("old", b"", 0o644).unwrap().file("model", b"weights\n", 0o644).unwrap();
    let upper = LayerBuilder::default().whiteout("old").unwrap();
    let image = ImageBuilder::default().layer(lower.finish().unwrap()).layer(upper.finish().unwrap());
    let image = registry.push(&node, "model", &image).await;
    node.stop().await;
    let (config, response) = (json!({ "matchImages": [registry.address] }), json!({ "auth": registry.auths("right") }));
    node.config.credential_providers = provider(&node.path(""), &config, &response).unwrap().into();
    node.start();
    let volume = json!({ "image": { "reference": image, "pullPolicy": "Always" } });
    let mut reader = script(volume.clone(), "ls /data; cat /part; touch /data/new || echo refused");
    let mounts = reader["containers"][0]["volumeMounts"].as_array_mut().unwrap();
    mounts.push(json!({ "name": "v", "mountPath": "/part", "subPath": "model" }));
    assert_eq!(node.run("reader", reader).await, "model\nweights\nrefused\n");

    let uid = node.keep_running("holder", volume).await;
    registry.process.kill().await.unwrap();
    node.runtime.remove_image(&image).await.unwrap();
    let mounted = node.path(&format!("agent/pods/{uid}/volumes/kubernetes.io~image/v/model"));
    assert_eq!(fs::read_to_string(mounted).unwrap(), "weights\n", "a mounted image keeps its layers");
    assert_eq!(fs::read_to_string(node.path("requests")).unwrap().lines().count(), 1, "the second pull uses the cache");
    node.api.delete_gracefully(&pod_path("holder"), 1);
    node.finish().await;
    node.runtime.remove_image(IMAGE).await.unwrap();
    assert_eq!(fs::read_dir(node.path("images/layers")).unwrap().count(), 0);
}
