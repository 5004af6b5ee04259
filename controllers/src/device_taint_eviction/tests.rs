//! The controller on the devices `x` and `y` of one pool. The clock starts when the taints are added.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;
use trireme_controlloop::testing::{FakeApi, PausedClock};
use trireme_schema::json::Json;

use super::start;
use crate::testing::{RunningController, convergence::Scenario};

fn taint(effect: &str) -> Value {
    json!({"key": "broken", "effect": effect, "timeAdded": "2026-01-01T00:00:00Z"})
}

fn put_slice(api: &FakeApi, name: &str, generation: i64, taints_of_x: Value) {
    let pool = json!({"name": "pool", "generation": generation, "resourceSliceCount": 1});
    let devices = json!([{"name": "x", "taints": taints_of_x}, {"name": "y", "taints": [taint("NoSchedule")]}]);
    api.put(
        json!({"kind": "ResourceSlice", "metadata": {"name": name}, "spec": {"driver": "d", "pool": pool, "devices": devices}}),
    );
}

/// A pod with a claim of its own, which tolerates all taints for some seconds.
fn add_pod(api: &FakeApi, name: &str, device: &str, seconds: i64) {
    let metadata = json!({"name": name, "namespace": "ns"});
    let spec = json!({"nodeName": "a", "containers": [], "resourceClaims": [{"name": "c", "resourceClaimName": name}]});
    api.put(json!({"kind": "Pod", "metadata": metadata, "spec": spec}));
    let tolerations = json!([{"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds}]);
    let result = json!({"request": "r", "driver": "d", "pool": "pool", "device": device, "tolerations": tolerations});
    let consumer = json!({"resource": "pods", "name": name, "uid": format!("uid-of-{name}")});
    let status = json!({"allocation": {"devices": {"results": [result]}}, "reservedFor": [consumer]});
    api.put(json!({"kind": "ResourceClaim", "metadata": metadata, "spec": {}, "status": status}));
}

fn evicted(api: &FakeApi) -> Vec<String> {
    let pods = api.list("pods").into_iter().filter(|pod| pod.has("metadata.deletionTimestamp"));
    pods.map(|pod| pod.at("metadata.name").text().to_owned()).collect()
}

#[tokio::test(start_paused = true)]
async fn pods_go_when_their_toleration_ends_unless_the_taint_goes_first() {
    let api = &FakeApi::with_clock(PausedClock::start());
    let running = RunningController::start(api, "test", start);
    for (name, device, seconds) in [("first", "x", 0), ("second", "x", 30), ("spared", "x", 60), ("healthy", "y", 0)] {
        add_pod(api, name, device, seconds);
    }
    put_slice(api, "old", 1, json!([taint("NoExecute")]));
    sleep(Duration::from_secs(29)).await;
    assert_eq!(evicted(api), ["first"]);
    assert_eq!(api.get("pods", "first").unwrap()["status"]["conditions"][0]["reason"], "DeletionByDeviceTaintManager");
    sleep(Duration::from_secs(2)).await;
    put_slice(api, "new", 2, json!([]));
    sleep(Duration::from_secs(60)).await;
    assert_eq!(evicted(api), ["first", "second"]);
    let is_cancelled = |event: &Value| event.at("involvedObject.name") == "spared" && event["message"] == "Cancelling deletion";
    assert!(api.list("events").iter().any(is_cancelled));
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_rule_tells_what_it_would_do_and_what_it_has_done() {
    let api = &FakeApi::with_clock(PausedClock::start());
    put_slice(api, "slice", 1, json!([]));
    add_pod(api, "selected", "y", 10);
    add_pod(api, "other", "x", 0);
    let spec = json!({"deviceSelector": {"driver": "d", "device": "y"}, "taint": taint("None")});
    api.add(json!({"kind": "DeviceTaintRule", "metadata": {"name": "rule"}, "spec": spec}));
    let running = RunningController::start(api, "test", start);
    let message = || api.get("devicetaintrules", "rule").unwrap()["status"]["conditions"][0]["message"].text().to_owned();
    sleep(Duration::from_secs(1)).await;
    assert!(
        message().starts_with("1 published device selected. 1 allocated device selected. 1 pod would be evicted in 1 namespace")
    );
    api.edit("devicetaintrules", "rule", |rule| rule["spec"]["taint"] = taint("NoExecute"));
    sleep(Duration::from_secs(5)).await;
    assert_eq!(message(), "1 pod needs to be evicted in 1 namespace.");
    sleep(Duration::from_secs(10)).await;
    assert_eq!(message(), "1 pod evicted since starting the controller.");
    assert_eq!(evicted(api), ["selected"]);
    running.stop().await;
}

#[test]
fn exactly_the_pods_of_a_tainted_device_are_evicted() {
    Scenario {
        controllers: &[start],
        setup: &|api| {
            put_slice(api, "slice", 1, json!([]));
            add_pod(api, "healthy", "y", 0);
        },
        events: &[
            &|api| put_slice(api, "slice", 2, json!([taint("NoExecute")])),
            &|api| add_pod(api, "at-once", "x", 0),
            &|api| add_pod(api, "later", "x", 20),
            &|api| add_pod(api, "tolerant", "x", 9999),
        ],
        world: &|_, _| {},
        invariant: &|_| {},
        end: &|api| json!(evicted(api)),
        duration: Duration::from_secs(90),
    }
    .ends_with(&json!(["at-once", "later"]));
}
