//! A host with member clusters.

mod kubernetes;
mod long;
mod mistakes;

use std::{collections::BTreeSet, path::Path, time::Duration};

use nix::sys::signal::{Signal, kill};
use tokio::time::sleep;
use trireme_tests::{
    cluster::{Cluster, Pods},
    image::{self, BUSYBOX},
    isolated_network,
    kubectl::Kubectl,
    pods,
};

const PLACEMENT: &str = include_str!("../../../../examples/federation/placement.yaml");
const SERVICE: &str = "
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{name: http, port: 80, targetPort: 8080}]}
";
const SETTINGS: &str = "
apiVersion: trireme.io/v1alpha1
kind: Placement
metadata: {name: settings}
spec:
  objects: [{apiVersion: v1, kind: ConfigMap, namespace: default, selector: {matchLabels: {placed: 'yes'}}}]
  overrides: [{clusters: {names: [b]}, kind: ConfigMap, patch: [{op: add, path: /data/place, value: b}]}]
";
const READY: &str = "{.status.conditions[0].reason}";
const REPLICAS: &str = "{.status.readyReplicas}/{.spec.replicas}";
const ONE_MASTER: [&str; 2] = ["--masters", "1"];
/// Prints which pod has answered, or `failed`.
const CALLS: &str =
    "while :; do timeout 1 wget -qO- http://web.default.svc.clusterset.local || echo failed; sleep 0.05; done 2>&-";

async fn start_host() -> Cluster {
    let host = Cluster::start_with(Pods::Hollow, 1, &ONE_MASTER);
    host.kubectl().until_shows("crd/placements.trireme.io", "{.status.acceptedNames.kind}", "Placement").await;
    host
}

fn join(host: &Cluster, name: &str, kubeconfig: &Path) {
    host.trireme(&["federation", "join", name, "--member-kubeconfig", &kubeconfig.to_string_lossy()]);
}

fn set_config_map(kubectl: &Kubectl, name: &str, color: &str) {
    let metadata = format!("{{name: {name}, labels: {{placed: 'yes'}}}}");
    kubectl.apply(&format!("---\napiVersion: v1\nkind: ConfigMap\nmetadata: {metadata}\ndata: {{color: {color}}}"));
}

/// Changes with each write to one of these objects.
fn versions(kubectl: &Kubectl, kinds: &str) -> String {
    kubectl.line(&format!("get {kinds} --all-namespaces --output=jsonpath={{.items[*].metadata.resourceVersion}}"))
}

/// Waits until the last 50 calls of the client have succeeded, and have reached exactly these members.
async fn until_calls_reach(client: &Cluster, members: &[&Cluster]) {
    let pods_of = |member: &&Cluster| member.kubectl().line("get pods --selector app=web --output name");
    let pods: Vec<String> = members.iter().map(pods_of).collect();
    let has_reached_them = |log: &str| {
        let reached: BTreeSet<_> = log.lines().map(|pod| pods.iter().position(|names| names.contains(pod))).collect();
        log.lines().count() == 50 && reached == (0..members.len()).map(Some).collect()
    };
    client.kubectl().until("logs client --tail 50", has_reached_them).await;
}

async fn until_each_runs(members: &[&Cluster], replicas: &[u32]) {
    for (member, count) in members.iter().zip(replicas) {
        member.kubectl().until_shows("deployment/web", REPLICAS, &format!("{count}/{count}")).await;
    }
}

#[tokio::test]
async fn three_members_share_a_deployment_and_a_client_outlives_one_of_them() {
    isolated_network::enter();
    let host = start_host().await;
    let kubectl = host.kubectl();
    let [a, b, c] = &["a", "b", "c"].map(|name| {
        let member = host.start_another(Pods::Real, 1, &ONE_MASTER);
        image::load(&member);
        join(&host, name, &member.kubeconfig());
        member
    });
    kubectl.apply(PLACEMENT);
    kubectl.until_shows("placement/web", "{.status.objects}", "1").await;
    kubectl.apply(&pods::web(9, "1").to_string());
    kubectl.apply(SERVICE);
    until_each_runs(&[a, b, c, &host], &[3, 3, 3, 9]).await;
    kubectl.line("rollout status deployment/web --timeout 60s");
    assert_eq!(kubectl.line("get pods --output name"), "");
    a.kubectl().ok(&["run", "client", "--image", BUSYBOX, "--command", "--", "sh", "-c", CALLS]);
    until_calls_reach(a, &[a, b, c]).await;

    foreign_objects_stay_and_a_slow_member_holds_up_no_other(&kubectl, [a, b, c]).await;

    kubectl.line(r#"patch membercluster/c --type merge --patch {"spec":{"lostAfterSeconds":3,"backAfterSeconds":2}}"#);
    c.trireme(&["kill", "master-1"]);
    c.cut_power("node-1");
    c.trireme(&["cut", "node-1"]);
    kubectl.until_shows("membercluster/c", READY, "Lost").await;
    kubectl.until_shows("placement/web", READY, "Placed").await;
    for member in [a, b] {
        member
            .kubectl()
            .until(&format!("get deployment/web --output=jsonpath={REPLICAS}"), |it| ["4/4", "5/5"].contains(&it))
            .await;
    }
    until_each_runs(&[&host], &[9]).await;
    until_calls_reach(a, &[a, b]).await;

    c.trireme(&["heal", "node-1"]);
    c.up();
    until_each_runs(&[a, b, c, &host], &[3, 3, 3, 9]).await;
    until_calls_reach(a, &[a, b, c]).await;

    // The members need no host.
    host.trireme(&["kill", "master-1"]);
    a.kubectl().line("delete pods --selector app=web");
    until_each_runs(&[a], &[3]).await;
    until_calls_reach(a, &[a, b, c]).await;

    // Nothing is written while nothing changes, not even by a new leader.
    let copies = || [a, b, c].map(|member| versions(&member.kubectl(), "deployments,services,configmaps,serviceimports"));
    let before = copies();
    host.up();
    kubectl.until_shows("placement/web", READY, "Placed").await;
    sleep(Duration::from_secs(3)).await;
    assert_eq!(copies(), before);
}

async fn foreign_objects_stay_and_a_slow_member_holds_up_no_other(host: &Kubectl, [a, b, c]: [&Cluster; 3]) {
    let until_has = async |member: &Cluster, data: &str| {
        member.kubectl().until_shows("configmap/taken", "{.data.color}{.data.place}", data).await;
    };
    set_config_map(&a.kubectl(), "taken", "own");
    host.apply(SETTINGS);
    set_config_map(host, "taken", "red");
    until_has(b, "redb").await;
    until_has(c, "red").await;
    host.until("get placement/settings", |it| it.contains("in a: an object with this name already exists")).await;

    kill(b.pid("master-1"), Signal::SIGSTOP).unwrap();
    set_config_map(host, "taken", "green");
    until_has(c, "green").await;
    kill(b.pid("master-1"), Signal::SIGCONT).unwrap();
    until_has(b, "greenb").await;

    host.line("delete configmap/taken");
    for member in [b, c] {
        member.kubectl().until("get configmap/taken --ignore-not-found", str::is_empty).await;
    }
    until_has(a, "own").await;
}
