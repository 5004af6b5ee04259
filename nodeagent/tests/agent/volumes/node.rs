//! An agent with the embedded runtime and a fake API server.

use std::{path::PathBuf, sync::Arc, time::Duration};

use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use trireme_containers::{
    mounts::unmount_under,
    runtime::Runtime,
    testing::{IMAGE, RuntimeFixture},
};
use trireme_controlloop::testing::FakeApi;
use trireme_nodeagent::NodeAgentConfig;
use trireme_primitives::clock::SystemClock;

pub struct Node {
    pub api: FakeApi,
    pub config: NodeAgentConfig,
    pub runtime: Arc<dyn Runtime>,
    agent: Option<(CancellationToken, JoinHandle<()>)>,
    fixture: RuntimeFixture,
}

pub fn pod_path(name: &str) -> String {
    format!("/api/v1/namespaces/default/pods/{name}")
}

/// The spec of a pod that runs a script, with the volume at `/data`.
pub fn script(mut volume: Value, script: &str) -> Value {
    volume["name"] = json!("v");
    json!({ "nodeName": "n1", "restartPolicy": "Never", "volumes": [volume], "containers": [{
        "name": "c", "image": IMAGE, "command": ["sh", "-c", format!("({script}) > /dev/termination-log")],
        "volumeMounts": [{ "name": "v", "mountPath": "/data" }] }] })
}

pub fn claim(name: &str) -> Value {
    json!({ "persistentVolumeClaim": { "claimName": name } })
}

impl Node {
    pub async fn new() -> Self {
        let (fixture, api) = (RuntimeFixture::without_network(), FakeApi::default());
        api.add_when_created("nodes", json!({ "spec": { "podCIDRs": ["10.88.0.0/16"] } }));
        let config = NodeAgentConfig::new("n1", "192.0.2.1".parse().unwrap());
        let mut node = Self { api, config, runtime: Arc::new(fixture.open_with_image().await), agent: None, fixture };
        node.config.data_dir = Some(node.path("agent"));
        node.config.pull_records = Some(node.path("pulls"));
        node.config.eviction_hard = "".parse().unwrap();
        node.start();
        node
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.fixture.dir.path().canonicalize().unwrap().join(name)
    }

    pub fn start(&mut self) {
        let (shutdown, runtime) = (CancellationToken::new(), Arc::clone(&self.runtime));
        let run =
            trireme_nodeagent::run(self.api.client(), self.config.clone(), runtime, Arc::new(SystemClock), shutdown.clone());
        self.agent = Some((shutdown, tokio::spawn(async { run.await.unwrap() })));
    }

    pub async fn stop(&mut self) {
        let (shutdown, agent) = self.agent.take().unwrap();
        shutdown.cancel();
        agent.await.unwrap();
    }

    /// Adds an object of the namespace `default`.
    pub fn add(&self, kind: &str, name: &str, mut object: Value) -> Value {
        (object["apiVersion"], object["kind"]) = (json!("v1"), json!(kind));
        object["metadata"] = json!({ "name": name, "namespace": "default" });
        self.api.add(object)
    }

    /// Adds a claim and a PersistentVolume with the same name, bound to each other.
    pub fn bind(&self, name: &str, mut spec: Value) {
        let claim =
            self.add("PersistentVolumeClaim", name, json!({ "spec": { "volumeName": name }, "status": { "phase": "Bound" } }));
        spec["claimRef"] = json!({ "uid": claim["metadata"]["uid"] });
        self.api.add(json!({ "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": name }, "spec": spec }));
    }

    /// Starts a pod that keeps running, and returns its uid.
    pub async fn keep_running(&self, name: &str, volume: Value) -> String {
        self.add("Pod", name, json!({ "spec": script(volume, "sleep 600") }));
        let pod = self.api.until_at(&pod_path(name), "running", |pod| pod["status"]["phase"] == "Running").await;
        pod["metadata"]["uid"].as_str().unwrap().to_owned()
    }

    /// Runs a pod and deletes it. Returns the output of its script, or the first warning that keeps it from starting.
    pub async fn run(&self, name: &str, spec: Value) -> String {
        self.add("Pod", name, json!({ "spec": spec }));
        let result = |api: &FakeApi| {
            let ended = api.get("pods", name)?["status"]["containerStatuses"][0]["state"].get("terminated").cloned();
            let output = ended.map(|ended| ended["message"].as_str().unwrap_or_default().to_owned());
            output.or_else(|| self.event(name, "FailedMount")).or_else(|| self.event(name, "Failed"))
        };
        self.api.until(name, |api| result(api).is_some()).await;
        let result = result(&self.api).unwrap();
        self.api.delete_gracefully(&pod_path(name), 1);
        self.api.until_gone(&pod_path(name)).await;
        result
    }

    pub fn event(&self, object: &str, reason: &str) -> Option<String> {
        let events = self.api.list("events");
        let event = events.iter().find(|event| event["involvedObject"]["name"] == object && event["reason"] == reason)?;
        event["message"].as_str().map(str::to_owned)
    }

    /// Checks that the deleted pods leave no mount and no process behind.
    pub async fn finish(&mut self) {
        let removal = async {
            while !self.runtime.list_sandboxes().await.unwrap().is_empty() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), removal).await.expect("the sandboxes are removed");
        self.stop().await;
        assert_eq!(self.fixture.leftovers(), Vec::<String>::new());
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        drop(unmount_under(&self.path("")));
    }
}
