//! Who may do what, on every port of a live cluster. The expectations are in `matrix.yaml`.

mod caller;
mod etcd;
mod session;

use std::{collections::BTreeMap, net::SocketAddr};

use futures::future::join_all;
use serde::Deserialize;
use serde_json::Value;
use trireme_localcluster::spec::ClusterSpec;
use trireme_tests::cluster::{Cluster, Pods};

use crate::access::{
    caller::{Caller, CallerSpec},
    session::Session,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Matrix {
    sets: BTreeMap<String, String>,
    ports: Vec<PortTable>,
    bodies: BTreeMap<String, Value>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PortTable {
    port: String,
    #[serde(default)]
    always: String,
    otherwise: String,
    requests: BTreeMap<String, String>,
}

impl Matrix {
    fn includes(&self, names: &str, caller: &str) -> bool {
        let is_set_with_caller = |name| self.sets.get(name).is_some_and(|set| self.includes(set, caller));
        names.split(' ').any(|name| name == "ALL" || name == caller || is_set_with_caller(name))
    }

    /// Sends all requests of one port as one caller, and describes the wrong responses.
    async fn check(&self, table: &PortTable, address: SocketAddr, name: &str, caller: &Caller) -> Vec<String> {
        let mut session = Session::open(address, caller).await;
        let mut wrong = Vec::new();
        for (request, responses) in &table.requests {
            let rules = [&table.always, responses, &table.otherwise].into_iter().flat_map(|rules| rules.split("; "));
            let mut rules = rules.filter_map(|rule| rule.split_once(' '));
            let (expected, _) = rules.find(|(_, callers)| self.includes(callers, name)).unwrap();
            let mut words = request.split(' ');
            let (verb, target) = (words.next().unwrap(), words.next().unwrap_or_default());
            let (response, details) = session.send(verb, target, words.next().map(|body| &self.bodies[body])).await;
            if response != expected {
                wrong.push(format!("{} {request} by {name}: {response}, expected {expected}. {details}", table.port));
            }
        }
        wrong
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_caller_gets_the_responses_of_the_matrix() {
    let matrix: Matrix = trireme_text::yaml::from_str(include_str!("matrix.yaml")).unwrap();
    let specs: BTreeMap<String, CallerSpec> = trireme_text::yaml::from_str(include_str!("callers.yaml")).unwrap();
    let tokens = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&tokens, "static-token-of-carol,carol,1\n").unwrap();
    let flags = ["--enable-bootstrap-token-auth=true", "--token-auth-file", tokens.path().to_str().unwrap()];
    let cluster = Cluster::start_with(Pods::Hollow, 2, &flags);
    cluster.kubectl().ok_with_input(&["create", "-f", "-"], include_str!("objects.yaml"));
    cluster.kubectl().ok(&["wait", "-n", "shop", "pod/web", "--for=condition=Ready"]);
    let callers = join_all(specs.values().map(|spec| spec.issue(&cluster))).await;

    let spec = ClusterSpec::load_existing(cluster.layout()).unwrap();
    let (master, node) = (&spec.masters[0], &spec.nodes[0]);
    let agent = SocketAddr::new(node.address, node.port);
    let ports =
        BTreeMap::from([("api", master.api), ("etcd", spec.etcd_address(master)), ("peer", master.peer), ("agent", agent)]);
    let mut wrong = Vec::new();
    for table in &matrix.ports {
        let checks = specs.keys().zip(&callers).map(|(name, caller)| matrix.check(table, ports[&*table.port], name, caller));
        wrong.extend(join_all(checks).await.into_iter().flatten());
    }
    wrong.sort();
    assert!(wrong.is_empty(), "{} wrong responses:\n{}", wrong.len(), wrong.join("\n"));
}
