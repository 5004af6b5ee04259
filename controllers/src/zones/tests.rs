//! The loops for zones together with the controllers of nodes and ReplicaSets, against the fake API server.

use std::time::Duration;

use http::Method;
use k8s_openapi::api::apps::v1::ReplicaSet;
use serde_json::{Value, json};
use trireme_controlloop::testing::{FakeApi, PausedClock};

use crate::{
    ControllersConfig,
    node_lifecycle::{self, UNREACHABLE},
    replica_set,
    testing::{RunningController, Start, node, with},
};

const NODES: [&str; 3] = ["a", "b", "c"];

/// Plays the node agents, the scheduler and admission. Each node is its own zone, with room for four pods.
struct World {
    api: FakeApi,
    running: RunningController,
    down: Vec<&'static str>,
    ticks: u64,
    /// The node that the scheduler prefers to all others.
    favourite: Option<&'static str>,
    /// The scheduler finds no node for any pod.
    is_full: bool,
    /// The fewest ready pods that `web` has had on living nodes.
    fewest_ready: usize,
}

fn controllers(api: &FakeApi) -> RunningController {
    let all: [Start; 4] =
        [super::start, node_lifecycle::start, node_lifecycle::taint_eviction::start, replica_set::start::<ReplicaSet>];
    RunningController::start_all(api, super::NAME, &all, ControllersConfig::default())
}

fn conditions(status: &str) -> Value {
    json!([{ "type": "Ready", "status": status, "lastTransitionTime": "2026-01-01T00:00:00Z" }])
}

fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

fn condition<'a>(pod: &'a Value, kind: &str) -> &'a str {
    let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
    conditions.find(|condition| condition["type"] == kind).map_or("", |condition| text(condition, "/status"))
}

impl World {
    /// Each workload is a name, a number of replicas, and more fields of its ReplicaSet.
    async fn with(workloads: &[(&str, usize, Value)]) -> World {
        let api = FakeApi::with_clock(PausedClock::start());
        let toleration = json!({ "key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300 });
        api.add_when_created("pods", json!({ "spec": { "tolerations": [toleration] } }));
        for name in NODES {
            let status = json!({ "conditions": conditions("True"), "allocatable": { "pods": "4" } });
            api.add(node(name, json!({ "metadata": { "labels": { "topology.kubernetes.io/zone": name } }, "status": status })));
            api.add(json!({ "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
                "metadata": { "name": name, "namespace": "kube-node-lease" }, "spec": { "leaseDurationSeconds": 40 } }));
        }
        for (name, replicas, more) in workloads {
            let template = json!({ "metadata": { "labels": { "app": name } }, "spec": { "containers": [] } });
            let set = json!({ "apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": { "name": name, "namespace": "n" },
                "spec": { "replicas": replicas, "selector": { "matchLabels": { "app": name } }, "template": template } });
            api.add(with(set, more.clone()));
        }
        let mut world = World {
            running: controllers(&api),
            api,
            down: Vec::new(),
            ticks: 0,
            favourite: None,
            is_full: false,
            fewest_ready: 0,
        };
        world.set_down(&[]);
        world.pass(3).await;
        world.fewest_ready = usize::MAX;
        world
    }

    fn set_down(&mut self, down: &[&'static str]) {
        self.down = down.to_vec();
        for name in NODES.iter().filter(|name| !down.contains(name)) {
            let report = json!({ "silent": down, "silentZones": down }).to_string();
            self.api.edit("leases", name, |lease| lease["metadata"]["annotations"] = json!({ "trireme.io/probes": report }));
            self.api.edit("nodes", name, |node| node["status"]["conditions"] = conditions("True"));
            self.heartbeat(name);
        }
    }

    fn heartbeat(&self, node: &str) {
        let time = format!("2026-01-01T00:00:00.{:06}Z", self.ticks);
        self.api.edit("leases", node, |lease| lease["spec"]["renewTime"] = json!(time));
    }

    fn pods(&self, app: &str) -> Vec<Value> {
        let is_active = |pod: &Value| text(pod, "/metadata/labels/app") == app && pod["metadata"]["deletionTimestamp"].is_null();
        self.api.list("pods").into_iter().filter(is_active).collect()
    }

    fn spread(&self, app: &str) -> [usize; 3] {
        NODES.map(|node| self.pods(app).iter().filter(|pod| text(pod, "/spec/nodeName") == node).count())
    }

    fn state(&self, zone: &str) -> String {
        text(&self.api.get("zones", zone).unwrap(), "/status/state").to_owned()
    }

    fn events(&self, reason: &str) -> Vec<String> {
        let events = self.api.list("events").into_iter().filter(|event| event["reason"] == reason);
        events.map(|event| text(&event, "/message").to_owned()).collect()
    }

    async fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.ticks += 1;
            let living: Vec<&str> = NODES.into_iter().filter(|name| !self.down.contains(name)).collect();
            for name in living.iter().filter(|_| self.ticks % 10 == 1) {
                self.heartbeat(name);
            }
            for pod in self.api.list("pods") {
                self.run_pod(&pod, &living);
            }
            let is_serving = |pod: &&Value| {
                living.contains(&text(pod, "/spec/nodeName"))
                    && !text(pod, "/metadata/annotations/trireme.io~1moving").starts_with("draining")
            };
            self.fewest_ready = self.fewest_ready.min(self.pods("web").iter().filter(is_serving).count());
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    fn run_pod(&self, pod: &Value, living: &[&str]) {
        let name = text(pod, "/metadata/name");
        let spread = self.spread(text(pod, "/metadata/labels/app"));
        let emptiest = NODES.into_iter().zip(spread).filter(|(node, _)| living.contains(node)).min_by_key(|(_, pods)| *pods);
        let node = pod["spec"]["nodeName"].as_str().or(self.favourite).unwrap_or(emptiest.unwrap().0);
        if !living.contains(&node) || (self.is_full && pod["spec"]["nodeName"].is_null()) {
            return;
        }
        if !pod["metadata"]["deletionTimestamp"].is_null() {
            self.api.delete_now(&format!("/api/v1/namespaces/n/pods/{name}"));
        } else if condition(pod, "Ready") != "True" {
            self.api.edit("pods", name, |pod| {
                pod["spec"]["nodeName"] = json!(node);
                pod["status"] = json!({ "phase": "Running", "conditions": conditions("True") });
            });
        }
    }

    async fn lose_and_regain(&mut self, zone: &'static str) {
        self.set_down(&[zone]);
        self.pass(8).await;
        self.set_down(&[]);
        self.fewest_ready = usize::MAX;
    }
}

fn annotated(key: &str, value: &str) -> Value {
    json!({ "metadata": { "annotations": { key: value } } })
}

#[tokio::test(start_paused = true)]
async fn pods_leave_a_lost_zone_and_come_back_one_by_one() {
    let mut world = World::with(&[("web", 6, json!({})), ("stays", 3, annotated("trireme.io/on-zone-return", "stay"))]).await;
    assert_eq!((world.spread("web"), world.state("c")), ([2, 2, 2], "Healthy".to_owned()));
    world.pass(10).await;
    let writes = world.api.requests().len();
    world.pass(30).await;
    assert_eq!(world.api.requests()[writes..], [""; 0], "a healthy cluster writes nothing");

    world.set_down(&["c"]);
    world.pass(6).await;
    assert_eq!((world.spread("web"), world.state("c")), ([3, 3, 0], "Lost".to_owned()));
    assert_eq!(world.api.get("leases", "trireme-disrupted-zone").unwrap()["spec"]["holderIdentity"], "c");

    world.set_down(&[]);
    world.fewest_ready = usize::MAX;
    world.pass(29).await;
    assert_eq!((world.spread("web"), world.state("c")), ([3, 3, 0], "Recovering".to_owned()));
    world.pass(20).await;
    assert_eq!((world.spread("web"), world.state("c"), world.fewest_ready), ([2, 2, 2], "Healthy".to_owned(), 6));
    assert_eq!((world.spread("stays")[2], world.events("MovedToZone").len()), (0, 2));
    world.running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn policies_claims_and_own_tolerations_keep_pods_in_a_lost_zone() {
    let in_template = |spec: Value| json!({ "spec": { "template": { "spec": spec } } });
    let toleration = json!({ "key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300 });
    let workloads = [
        ("waits", 3, annotated("trireme.io/on-zone-loss", "20s")),
        ("claims", 3, in_template(json!({ "volumes": [{ "name": "v", "persistentVolumeClaim": { "claimName": "c" } }] }))),
        ("tolerates", 3, in_template(json!({ "tolerations": [toleration] }))),
        ("holds", 3, annotated("trireme.io/on-zone-loss", "hold")),
        ("protected", 3, json!({ "spec": { "template": annotated("karpenter.sh/do-not-disrupt", "true") } })),
    ];
    let mut world = World::with(&workloads).await;
    let left = |world: &World| workloads.each_ref().map(|(name, ..)| world.spread(name)[2]);
    world.set_down(&["c"]);
    world.pass(15).await;
    assert_eq!(left(&world), [1, 1, 1, 1, 1]);
    world.pass(310).await;
    assert_eq!(left(&world), [0, 1, 1, 1, 1], "Kubernetes evicts after the grace period and the toleration");
    world.pass(30).await;
    assert_eq!(left(&world), [0, 0, 0, 1, 0]);

    world.api.edit("replicasets", "holds", |set| set["metadata"]["annotations"]["trireme.io/on-zone-loss"] = json!("never"));
    world.pass(12).await;
    assert_eq!(left(&world), [0; 5]);
    assert_eq!(world.events("InvalidZonePolicy").len(), 1);

    let metadata = json!({ "name": "once", "namespace": "n", "annotations": { "trireme.io/on-zone-loss": "hold" } });
    world.api.add(json!({ "apiVersion": "batch/v1", "kind": "Job", "metadata": metadata }));
    world.pass(2).await;
    assert!(world.events("InvalidZonePolicy").iter().any(|message| message.ends_with("set it in the pod template")));
    world.running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_pod_stays_until_its_replacement_is_available_and_only_the_policy_lets_that_preempt() {
    let when_full = |value| annotated("trireme.io/when-zones-are-full", value);
    let apps = [("web", 3, json!({})), ("urgent", 3, when_full("preempt")), ("patient", 3, when_full("wait"))];
    let mut world = World::with(&apps).await;
    let names = |world: &World| world.api.list("pods").iter().map(|pod| pod["metadata"]["name"].clone()).collect::<Vec<_>>();
    let may_preempt = |world: &World| {
        apps.each_ref().map(|(app, ..)| {
            let pending: Vec<Value> = world.pods(app).into_iter().filter(|pod| pod["spec"]["nodeName"].is_null()).collect();
            assert_eq!((pending.len(), world.spread(app)), (1, [1, 1, 1]), "{app}");
            text(&pending[0], "/metadata/annotations/trireme.io~1no-preemption").is_empty()
        })
    };
    let before = names(&world);
    world.is_full = true;
    world.set_down(&["c"]);
    world.pass(8).await;
    assert_eq!(may_preempt(&world), [false, true, false]);
    world.pass(400).await;
    assert_eq!(may_preempt(&world), [true, true, false]);

    world.set_down(&[]);
    world.pass(3).await;
    world.is_full = false;
    world.pass(3).await;
    let active: Vec<Value> =
        apps.iter().flat_map(|(app, ..)| world.pods(app)).map(|pod| pod["metadata"]["name"].clone()).collect();
    assert!(active.len() == before.len() && active.iter().all(|name| before.contains(name)), "{active:?}");
    world.running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn pods_that_stay_turn_not_ready_when_they_would_in_kubernetes_or_when_their_policy_says() {
    let not_ready_after = |time: Value| json!({ "metadata": { "annotations": { "trireme.io/on-zone-loss": "hold", "trireme.io/not-ready-after": time } } });
    let apps = [
        ("soon", 3, not_ready_after(json!("0s"))),
        ("usual", 3, annotated("trireme.io/on-zone-loss", "hold")),
        ("late", 3, not_ready_after(json!("2m"))),
    ];
    let mut world = World::with(&apps).await;
    let ready = |world: &World| {
        apps.each_ref().map(|(app, ..)| world.pods(app).iter().filter(|pod| condition(pod, "Ready") == "True").count())
    };
    world.set_down(&["c"]);
    for (seconds, expected) in [(3, [2, 3, 3]), (27, [2, 3, 3]), (20, [2, 2, 3]), (65, [2, 2, 3]), (10, [2, 2, 2])] {
        world.pass(seconds).await;
        assert_eq!(ready(&world), expected, "after {seconds} s more");
    }
    world.running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn protected_pods_do_not_move() {
    let protected = json!({ "spec": { "template": annotated("cluster-autoscaler.kubernetes.io/safe-to-evict", "false") } });
    let mut world = World::with(&[("web", 0, protected)]).await;
    world.set_down(&["c"]);
    world.api.edit("replicasets", "web", |set| set["spec"]["replicas"] = json!(4));
    world.pass(8).await;
    world.set_down(&[]);
    world.pass(60).await;
    assert_eq!((world.spread("web"), world.state("c")), ([2, 2, 0], "Healthy".to_owned()));
    world.running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_names_a_disk_is_not_replaced_early() {
    let with_volume = |volume: Value| json!({ "spec": { "template": { "spec": { "volumes": [volume] } } } });
    let disk = with_volume(json!({ "name": "v", "iscsi": { "targetPortal": "p", "iqn": "q", "lun": 0 } }));
    let scratch = with_volume(json!({ "name": "v", "ephemeral": {} }));
    let mut world = World::with(&[("disk", 3, disk), ("scratch", 3, scratch)]).await;
    world.set_down(&["c"]);
    world.pass(15).await;
    assert_eq!((world.spread("disk")[2], world.spread("scratch")[2]), (1, 0));
    world.running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn nothing_is_evicted_while_most_zones_are_down() {
    let mut world = World::with(&[("web", 3, json!({}))]).await;
    world.set_down(&["b", "c"]);
    world.pass(400).await;
    assert_eq!((world.spread("web"), world.state("c")), ([1, 1, 1], "Unreachable".to_owned()));
    world.set_down(&["c"]);
    world.pass(10).await;
    assert_eq!(world.spread("web")[2], 0);
    world.running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_move_that_does_not_help_is_tried_once_and_keeps_the_old_pods() {
    let mut world = World::with(&[("web", 6, json!({}))]).await;
    world.lose_and_regain("c").await;
    world.favourite = Some("a");
    let names = |world: &World| world.pods("web").iter().map(|pod| pod["metadata"]["name"].clone()).collect::<Vec<_>>();
    let before = names(&world);
    world.pass(60).await;
    assert_eq!((names(&world), world.state("c")), (before, "Healthy".to_owned()));
    assert_eq!(world.events("NotMoved"), ["The pod stays in its zone: the new pod was not scheduled to a better zone"]);
    world.running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_move_waits_for_its_budget_and_survives_a_new_leader() {
    let mut world = World::with(&[("web", 6, json!({}))]).await;
    world.lose_and_regain("c").await;
    world.api.fail(Method::POST, "/eviction", 429, 20);
    world.pass(50).await;
    assert_eq!(world.spread("web"), [3, 3, 1]);
    assert_eq!(world.api.get("replicasets", "web").unwrap()["status"]["availableReplicas"], 6);
    std::mem::replace(&mut world.running, controllers(&FakeApi::default())).stop().await;
    std::mem::replace(&mut world.running, controllers(&world.api)).stop().await;
    world.pass(50).await;
    assert_eq!((world.spread("web"), world.state("c"), world.fewest_ready), ([2, 2, 2], "Healthy".to_owned(), 6));
    world.running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_budget_from_a_clock_that_was_ahead_is_released() {
    let mut world = World::with(&[]).await;
    let spec = json!({ "holderIdentity": "a", "renewTime": "2100-01-01T00:00:00.000000Z" });
    world.api.edit("leases", "trireme-disrupted-zone", |lease| lease["spec"] = spec.clone());
    world.pass(3).await;
    assert_eq!(text(&world.api.get("leases", "trireme-disrupted-zone").unwrap(), "/spec/holderIdentity"), "");
    world.running.stop().await;
}
