//! What plug-ins can do, and that their faults cost no node.

use std::{
    fs,
    process::{Child, Command},
};

use serde_json::{Value, json};
use tokio::time::Instant;
use trireme_tests::{
    cluster::{Cluster, Pods},
    kubectl::{Kubectl, WAIT_TIMEOUT},
    wait::until,
};

use crate::providers::files::{Files, PASSWORD, example, python};

const READY: &str = "{.status.conditions[0].reason}:{.status.conditions[0].message}";
const NAMES: &str = "{.items[*].metadata.name}";

fn object(kind: &str, name: &str, spec: Value) -> String {
    json!({ "apiVersion": "trireme.io/v1alpha1", "kind": kind, "metadata": { "name": name }, "spec": spec }).to_string()
}

#[tokio::test]
#[ignore = "takes 40 s"]
async fn a_plugin_describes_machines_and_its_faults_cost_no_node() {
    let cluster = &Cluster::start(Pods::Hollow, 3);
    let kubectl = &cluster.kubectl();
    let files = &Files::install(cluster);
    kubectl.until_shows("crd/machinegroups.trireme.io", "{.status.acceptedNames.kind}", "MachineGroup").await;
    kubectl.line(&format!("create secret generic cloud --namespace kube-system --from-literal password={PASSWORD}"));
    let spec = json!({ "executable": "files", "secretName": "cloud", "settings": { "folder": files.dir }, "pollSeconds": 1 });
    kubectl.apply(&object("Provider", "files", spec));
    let place = r"{.items[*].spec.providerID},{.items[*].metadata.labels.topology\.kubernetes\.io/region}";
    kubectl.until_shows("nodes", place, "files://node-1 files://node-2 files://node-3,north north north").await;

    a_new_leader_creates_no_machine_twice(cluster, files).await;
    a_grpc_service_makes_load_balancers(cluster, files).await;
    cluster.trireme(&["kill", "node-3"]);
    faults_are_reported(kubectl, files).await;

    files.set_fault("");
    kubectl.until_shows("provider/files", READY, "Works:").await;
    kubectl.until_shows("nodes", NAMES, "node-1 node-2 node-3").await;
    fs::remove_file(files.machine("node-3")).unwrap();
    kubectl.until_shows("nodes", NAMES, "node-1 node-2").await;

    let logs = cluster.masters().map(|master| fs::read_to_string(cluster.layout().process_log(&master)).unwrap()).concat();
    assert!(!(logs + &kubectl.line("get providers,events --all-namespaces --output yaml")).contains(PASSWORD));
}

async fn a_new_leader_creates_no_machine_twice(cluster: &Cluster, files: &Files) {
    let kubectl = cluster.kubectl();
    files.set_fault(r#"if [ "$1" = add-machine ]; then answer "$1"; until [ ! -s fault ]; do sleep 0.1; done; exit 1; fi"#);
    let spec = json!({ "provider": "files", "zones": ["zone-a"], "max": 5, "capacity": { "cpu": 64, "memory": "1Ti" } });
    kubectl.apply(&object("MachineGroup", "large", spec));
    kubectl.until_shows("machinegroup/large", READY, "Works:").await;
    let container = json!({ "name": "main", "image": "none", "resources": { "requests": { "cpu": "60" } } });
    kubectl.apply(
        &json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "p" }, "spec": { "containers": [container] } })
            .to_string(),
    );
    let pending = Instant::now();
    let calls = async |count: usize| {
        let has_come = || async { Some(files.calls("add-machine")).filter(|calls| *calls >= count).ok_or("no call") };
        until("the plug-in is asked for a machine", WAIT_TIMEOUT, has_come).await
    };
    calls(1).await;
    println!("a pod is pending → the provider is asked: {:.1?}", pending.elapsed());

    let leader = cluster.leader().await;
    cluster.trireme(&["kill", &leader]);
    calls(2).await;
    files.set_fault("");
    cluster.trireme(&["start", &leader]);
    kubectl.until_shows("machinegroup/large", "{.status.machines[*].phase}", "Joining").await;
    assert_eq!(files.find("large-").len(), 1);

    kubectl.line("delete machinegroup/large pod/p --timeout 60s");
    assert_eq!(files.find("large-").len(), 0);
}

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

async fn a_grpc_service_makes_load_balancers(cluster: &Cluster, files: &Files) {
    let kubectl = cluster.kubectl();
    let socket = cluster.layout().providers().join("files.sock");
    let mut command = Command::new(python());
    command.arg(example("files_grpc.py")).arg(format!("unix:{}", socket.display())).env("PYTHONDONTWRITEBYTECODE", "1");
    let _server = Server(command.spawn().unwrap());
    until("the service listens", WAIT_TIMEOUT, || async { socket.metadata() }).await;
    kubectl.apply(&object("Provider", "remote", json!({ "grpc": "unix:files.sock", "settings": { "folder": files.dir } })));
    let spec = json!({ "type": "LoadBalancer", "loadBalancerClass": "trireme.io/remote", "ports": [{ "port": 443 }] });
    kubectl.apply(&json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": "web" }, "spec": spec }).to_string());
    let address = "get service/web --output=jsonpath={.status.loadBalancer.ingress[0].hostname}";
    kubectl.until(address, |name| name.ends_with(".example.com")).await;
    let balancer: Value = serde_json::from_slice(&fs::read(&files.find(".balancer")[0]).unwrap()).unwrap();
    let node_port = kubectl.line("get service/web --output=jsonpath={.spec.ports[0].nodePort}");
    assert_eq!(balancer["ports"], json!([{ "protocol": "TCP", "port": 443, "nodePort": node_port.parse::<u16>().unwrap() }]));
    assert_eq!(balancer["nodes"].as_array().unwrap().len(), 3);
    kubectl.line("delete service/web --timeout 60s");
    assert_eq!(files.find(".balancer").len(), 0);
    kubectl.line("delete provider/remote");
}

/// One node is silent meanwhile.
async fn faults_are_reported(kubectl: &Kubectl, files: &Files) {
    kubectl.line(r#"patch provider/files --type merge --patch {"spec":{"timeoutSeconds":2}}"#);
    let lists_none = r#"if [ "$1" = list-machines ]; then echo '{"machines": []}'; exit; fi"#;
    for (fault, reason, message) in [
        ("sleep 600", "PluginFailed", "no response within 2 s"),
        (r#"echo "refused: $request" >&2; exit 1"#, "PluginFailed", r#""password":"[hidden]""#),
        (lists_none, "ImplausibleList", "3 of its 3 nodes"),
    ] {
        files.set_fault(fault);
        let says_it = |printed: &str| printed.contains(reason) && printed.contains(message);
        kubectl.until(&format!("get provider/files --output=jsonpath={READY}"), says_it).await;
        kubectl.until("get events --all-namespaces --field-selector involvedObject.kind=Provider", says_it).await;
    }
    kubectl.until("get node/node-3", |printed| printed.contains("NotReady")).await;
    let lists = files.calls("list-machines");
    until("three more lists", WAIT_TIMEOUT, || async { (files.calls("list-machines") > lists + 2).then_some(()).ok_or("fewer") })
        .await;
}
