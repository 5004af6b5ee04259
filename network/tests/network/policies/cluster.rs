//! Three nodes that enforce network policies, with pods of both IP versions.

use std::{net::IpAddr, thread::JoinHandle};

use serde_json::{Value, json};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use trireme_containers::{
    network::{Attachment, NetworkError, PodNetwork},
    runtime::PodIdentity,
    testing::namespace::{Namespace, ip},
};
use trireme_controlloop::{Informers, testing::FakeApi};
use trireme_network::policy::PolicyConfig;
use trireme_placement::traffic::PeerGroup;

use crate::support::{Node, attachment, switch};

pub const NODES: [&str; 3] = ["n1", "n2", "n3"];

pub struct Cluster {
    pub api: FakeApi,
    agents: Vec<Agent>,
    pub nodes: Vec<Node>,
    /// A machine with the address 172.30.8.9, and routes to the pods.
    pub outside: Namespace,
    _switch: Namespace,
}

pub struct Pod {
    pub network: Namespace,
    pub node: usize,
    pub addresses: Vec<IpAddr>,
    pub object: Value,
}

struct Agent {
    stop: CancellationToken,
    thread: Option<JoinHandle<()>>,
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.stop.cancel();
        self.thread.take().unwrap().join().unwrap();
    }
}

impl Cluster {
    pub fn start() -> Cluster {
        Cluster::with_api(FakeApi::default())
    }

    pub fn with_api(api: FakeApi) -> Cluster {
        let machines = NODES.map(|_| Namespace::create());
        let outside = Namespace::create();
        let addresses = ["172.30.8.1/24", "172.30.8.2/24", "172.30.8.3/24", "172.30.8.9/24"];
        let switch = switch(&machines.iter().chain([&outside]).zip(addresses).collect::<Vec<_>>(), false);
        let mut nodes = Vec::new();
        for (number, machine) in (1..).zip(machines) {
            ip(&format!("-n {} route add 10.244.{number}.0/24 via 172.30.8.{number}", outside.name));
            let ranges = [format!("10.244.{number}.0/24"), format!("fd00:244:{number}::/64")];
            nodes.push(Node::new(machine, &format!("172.30.8.{number}"), &[&ranges[0], &ranges[1]]));
        }
        for node in &nodes {
            node.configure(&nodes.iter().filter(|other| other.address != node.address).collect::<Vec<_>>());
        }
        let mut cluster = Cluster { api, agents: Vec::new(), nodes, outside, _switch: switch };
        cluster.start_agents();
        cluster
    }

    fn start_agents(&mut self) {
        for (node, name) in self.nodes.iter().zip(NODES) {
            let (api, network, stop) = (self.api.clone(), node.network.clone(), CancellationToken::new());
            let (started, is_started) = std::sync::mpsc::channel();
            let stopped = stop.clone();
            let thread = node.machine.spawn(async move || {
                let informers = Informers::new(api.client(), TaskTracker::new(), stopped.clone(), 0);
                let config = PolicyConfig { node_name: name.to_owned(), serves_dns: true };
                let enforcer = network.enforce_policies(&informers, api.client(), config);
                started.send(()).unwrap();
                stopped.run_until_cancelled(enforcer.run()).await;
            });
            is_started.recv().unwrap();
            self.agents.push(Agent { stop, thread: Some(thread) });
        }
    }

    /// Replaces the agents by new ones, which take over the pods.
    pub fn restart_agents(&mut self, pods: &[&Pod]) {
        self.agents.clear();
        self.nodes.iter_mut().for_each(Node::restart);
        for pod in pods {
            let (network, attachment) = (self.nodes[pod.node].network.clone(), attachment_of(&pod.object, &pod.network));
            self.nodes[pod.node].machine.run(async move || network.adopt(&attachment).await.unwrap());
        }
        for node in &self.nodes {
            node.configure(&self.nodes.iter().filter(|other| other.address != node.address).collect::<Vec<_>>());
        }
        self.start_agents();
    }

    pub fn add_namespace(&self, name: &str, labels: &Value) {
        self.api.put(json!({ "kind": "Namespace", "metadata": { "name": name, "labels": labels } }));
    }

    /// Returns when the pod's containers could start.
    pub fn add_pod(&self, node: usize, metadata: &Value, ports: &Value) -> Pod {
        self.start_pod(node, metadata, ports).join().unwrap().unwrap()
    }

    pub fn start_pod(&self, node: usize, metadata: &Value, ports: &Value) -> JoinHandle<Result<Pod, NetworkError>> {
        let spec = json!({ "nodeName": NODES[node], "containers": [{ "name": "main", "ports": ports }] });
        let mut object = self.api.add(json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec }));
        let (network, of_node) = (Namespace::create(), self.nodes[node].network.clone());
        self.nodes[node].machine.spawn(async move || {
            let addresses = of_node.attach(&attachment_of(&object, &network)).await?;
            object["status"] = json!({ "podIPs": addresses.iter().map(|address| json!({ "ip": address })).collect::<Value>() });
            Ok(Pod { network, node, addresses, object })
        })
    }

    /// What the leader's controller does.
    pub fn publish(&self, pods: &[&Pod]) {
        for (node, name) in NODES.into_iter().enumerate() {
            let group = |pod: &&Pod| PeerGroup::of(&serde_json::from_value(pod.object.clone()).unwrap());
            let groups: Vec<PeerGroup> = pods.iter().filter(|pod| pod.node == node).map(group).collect();
            self.api.put(json!({ "kind": "PeerSlice", "metadata": { "name": name }, "groups": groups }));
        }
    }

    pub fn set_policy(&self, namespace: &str, name: &str, spec: &Value) {
        self.api.put(json!({ "kind": "NetworkPolicy", "metadata": { "namespace": namespace, "name": name }, "spec": spec }));
    }
}

fn attachment_of(pod: &Value, network: &Namespace) -> Attachment {
    let [namespace, name, uid] = ["namespace", "name", "uid"].map(|field| pod["metadata"][field].as_str().unwrap().to_owned());
    let connection = attachment(&name, network);
    Attachment { pod: PodIdentity { namespace, name, uid }, ..connection }
}
