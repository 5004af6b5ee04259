//! An agent with one CPU and room for four pods, which tests can restart.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use trireme_containers::runtime::hollow::{HollowConfig, HollowRuntime};
use trireme_controlloop::testing::FakeApi;
use trireme_nodeagent::{
    NodeAgentConfig,
    config::{Capacity, ShutdownGrace},
};
use trireme_primitives::clock::SystemClock;

use super::{api_server, scripted::ScriptedRuntime};

pub const NODE: &str = "/api/v1/nodes/n1";
pub const CRITICAL: i32 = 2_000_000_000;

pub struct SmallNode {
    pub api: FakeApi,
    pub runtime: ScriptedRuntime,
    pub config: NodeAgentConfig,
    agent: Option<(CancellationToken, JoinHandle<()>)>,
}

impl SmallNode {
    pub async fn start() -> Self {
        let mut config = NodeAgentConfig::new("n1", "192.0.2.1".parse().unwrap());
        config.capacity = Some(Capacity { cpu_millis: 1500, memory_bytes: 1 << 30, ephemeral_storage_bytes: 1 << 30 });
        config.kube_reserved = "cpu=500m".parse().unwrap();
        config.eviction_hard = "".parse().unwrap();
        config.max_pods = 4;
        // Nothing may depend on the regular check.
        config.resync_interval = Duration::from_secs(3600);
        config.shutdown_grace = ShutdownGrace { total: Duration::from_secs(10), critical_pods: Duration::from_secs(4) };
        let mut node = Self { api: api_server(), runtime: empty_runtime(), config, agent: None };
        node.resume();
        node.api.until_at(NODE, "ready", |node| condition(node, "Ready")["status"] == "True").await;
        node
    }

    pub fn resume(&mut self) {
        let (shutdown, runtime) = (CancellationToken::new(), Arc::new(self.runtime.clone()));
        let run =
            trireme_nodeagent::run(self.api.client(), self.config.clone(), runtime, Arc::new(SystemClock), shutdown.clone());
        self.agent = Some((shutdown, tokio::spawn(async move { run.await.unwrap() })));
    }

    pub async fn stop(&mut self) {
        self.agent.as_ref().unwrap().0.cancel();
        self.until_exit().await;
    }

    pub async fn until_exit(&mut self) {
        self.agent.take().unwrap().1.await.unwrap();
    }

    /// Adds a pod whose first container has the pod's name, and waits until the pod runs or has failed.
    pub async fn add(&self, name: &str, mut spec: Value) -> Value {
        spec["nodeName"] = json!("n1");
        if spec["containers"].is_null() {
            spec["containers"] = json!([{}]);
        }
        (spec["containers"][0]["name"], spec["containers"][0]["image"]) = (json!(name), json!("i:1"));
        let metadata = json!({ "name": name, "namespace": "default", "generation": 1 });
        self.api.put_at(&path(name), json!({ "metadata": metadata, "spec": spec }));
        self.until(name, |status| status["phase"] == "Running" || status["phase"] == "Failed").await
    }

    /// Waits for a status of a pod, and returns it.
    pub async fn until(&self, name: &str, holds: impl Fn(&Value) -> bool) -> Value {
        self.api.until_at(&path(name), "as expected", |pod| holds(&pod["status"])).await["status"].take()
    }

    /// The calls of the runtime that begin with one of these words.
    pub fn calls(&self, words: &[&str]) -> Vec<String> {
        self.runtime.calls().into_iter().filter(|call| words.contains(&call.split(' ').next().unwrap())).collect()
    }
}

pub fn empty_runtime() -> ScriptedRuntime {
    ScriptedRuntime::new(HollowRuntime::new(HollowConfig::default(), Arc::new(SystemClock)))
}

pub fn path(name: &str) -> String {
    format!("/api/v1/namespaces/default/pods/{name}")
}

/// A spec that requests one resource.
pub fn requesting(resource: &str, amount: &str) -> Value {
    json!({ "containers": [{ "resources": { "requests": { resource: amount } } }] })
}

/// A condition of an object or of its status, or null.
pub fn condition<'a>(object: &'a Value, kind: &str) -> &'a Value {
    let conditions = object.get("status").unwrap_or(object)["conditions"].as_array();
    conditions.into_iter().flatten().find(|condition| condition["type"] == kind).unwrap_or(&Value::Null)
}
