//! Tests eviction with real containers. The node's disk is a small tmpfs. Needs root and the package busybox-static.

use std::{sync::Arc, time::Duration};

use nix::mount::{MsFlags, mount};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use trireme_containers::{
    mounts::unmount_under,
    testing::{IMAGE, RuntimeFixture},
};
use trireme_controlloop::testing::FakeApi;
use trireme_nodeagent::{NodeAgentConfig, config::Capacity};
use trireme_primitives::clock::SystemClock;

use crate::support;

struct Node {
    api: FakeApi,
    fixture: RuntimeFixture,
}

impl Drop for Node {
    fn drop(&mut self) {
        drop(unmount_under(&self.fixture.dir.path().join("agent")));
    }
}

fn path(pod: &str) -> String {
    format!("/api/v1/namespaces/default/pods/{pod}")
}

fn has_condition(object: &Value, kind: &str) -> bool {
    object["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten()
        .any(|found| found["type"] == kind && found["status"] == "True")
}

impl Node {
    /// Runs `test` next to a pod that must survive it. The node has 32 MiB of disk and 256 MiB of memory.
    async fn with_bystander(thresholds: &str, test: impl AsyncFnOnce(&Self)) {
        let node = Self { api: support::api_server(), fixture: RuntimeFixture::without_network() };
        let runtime = Arc::new(node.fixture.open_with_image().await);
        let disk = node.fixture.dir.path().join("agent");
        std::fs::create_dir(&disk).unwrap();
        mount(Some("disk"), &disk, Some("tmpfs"), MsFlags::empty(), Some("size=32m")).unwrap();
        let mut config = NodeAgentConfig::new("n1", "192.0.2.1".parse().unwrap());
        config.data_dir = Some(disk);
        config.capacity = Some(Capacity { cpu_millis: 1000, memory_bytes: 256 << 20, ephemeral_storage_bytes: 32 << 20 });
        config.eviction_hard = thresholds.parse().unwrap();
        config.eviction.transition_period = Duration::ZERO;
        config.status_check_interval = Duration::from_millis(100);
        let shutdown = CancellationToken::new();
        let agent =
            tokio::spawn(trireme_nodeagent::run(node.api.client(), config, runtime, Arc::new(SystemClock), shutdown.clone()));
        node.add_pod("bystander", "echo hello | tee /scratch/file", json!({ "sizeLimit": "1Mi" }), json!({}));
        node.api.until_at(&path("bystander"), "ready", |pod| has_condition(pod, "Ready")).await;
        test(&node).await;
        node.api.until_at(&path("bystander"), "still ready", |pod| has_condition(pod, "Ready")).await;
        shutdown.cancel();
        agent.await.unwrap().unwrap();
    }

    fn add_pod(&self, name: &str, script: &str, empty_dir: Value, limits: Value) {
        let container = json!({
            "name": "c", "image": IMAGE, "command": ["sh", "-c", format!("trap exit TERM; {script}; sleep 600 & wait")],
            "resources": { "limits": limits }, "volumeMounts": [{ "name": "scratch", "mountPath": "/scratch" }] });
        let spec =
            json!({ "nodeName": "n1", "containers": [container], "volumes": [{ "name": "scratch", "emptyDir": empty_dir }] });
        self.api.put_at(&path(name), json!({ "metadata": { "name": name, "namespace": "default" }, "spec": spec }));
    }

    async fn until_evicted(&self, name: &str, message: &str) -> Value {
        let pod = self.api.until_at(&path(name), "failed", |pod| pod["status"]["phase"] == "Failed").await;
        assert_eq!(pod["status"]["reason"], "Evicted");
        assert!(pod["status"]["message"].as_str().unwrap().starts_with(message), "{}", pod["status"]["message"]);
        pod
    }

    async fn until_pressure(&self, expected: &[&str]) {
        let fits = |node: &Value| {
            ["MemoryPressure", "DiskPressure"].iter().all(|kind| has_condition(node, kind) == expected.contains(kind))
        };
        self.api.until_at("/api/v1/nodes/n1", "under the expected pressure", fits).await;
    }
}

#[tokio::test]
async fn pods_above_their_storage_limits_are_evicted() {
    Node::with_bystander("", async |node| {
        node.add_pod("volume", "dd if=/dev/zero of=/scratch/file bs=1M count=2", json!({ "sizeLimit": "1Mi" }), json!({}));
        node.add_pod("layer", "dd if=/dev/zero of=/file bs=1M count=2", json!({}), json!({ "ephemeral-storage": "1Mi" }));
        node.until_evicted("volume", "Usage of EmptyDir volume \"scratch\" exceeds the limit \"1Mi\". ").await;
        let pod =
            node.until_evicted("layer", "Pod ephemeral local storage usage exceeds the total limit of containers 1Mi. ").await;
        assert!(!has_condition(&pod, "DisruptionTarget"));
    })
    .await;
}

#[tokio::test]
async fn a_full_disk_evicts_only_a_pod_that_has_filled_it() {
    Node::with_bystander("nodefs.available<8Mi", async |node| {
        let foreign = node.fixture.dir.path().join("agent/foreign");
        std::fs::write(&foreign, vec![0; 26 << 20]).unwrap();
        node.until_pressure(&["DiskPressure"]).await;
        std::fs::remove_file(foreign).unwrap();
        node.until_pressure(&[]).await;

        node.add_pod("writer", "dd if=/dev/zero of=/scratch/file bs=1M count=26", json!({}), json!({}));
        let pod =
            node.until_evicted("writer", "The node was low on resource: ephemeral-storage. Threshold quantity: 8Mi, ").await;
        assert!(has_condition(&pod, "DisruptionTarget"));
        node.until_pressure(&[]).await;
    })
    .await;
}

#[tokio::test]
async fn a_pod_that_takes_the_nodes_memory_is_evicted() {
    Node::with_bystander("memory.available<120Mi", async |node| {
        node.add_pod("greedy", "dd if=/dev/zero of=/scratch/file bs=1M count=136", json!({ "medium": "Memory" }), json!({}));
        node.until_evicted("greedy", "The node was low on resource: memory. Threshold quantity: 120Mi, ").await;
        node.until_pressure(&[]).await;
    })
    .await;
}
