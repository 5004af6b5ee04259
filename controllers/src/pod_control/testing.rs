//! Objects and steps for the tests of StatefulSets and DaemonSets.

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use serde_json::{Value, json};
use trireme_controlloop::testing::FakeApi;
use trireme_placement::pod_summary::PodSummary;

use crate::testing::{convergence::run_pods, with};

pub const NOW: Timestamp = Timestamp::constant(3600, 0);
pub const IMAGE: &str = "/spec/containers/0/image";

/// `state` is the pod's revision and how it differs from a pod that has long been ready, such as `old:failed:terminating`.
pub fn pod_in_state(name: &str, node: &str, state: &str) -> Arc<PodSummary> {
    let ready =
        |since: Timestamp| json!({"conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": since.to_string()}]});
    let mut words = state.split(':');
    let pod = json!({"metadata": {"name": name, "labels": {"controller-revision-hash": words.next()}},
        "spec": {"nodeName": node}, "status": ready(Timestamp::UNIX_EPOCH)});
    let term = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
    let differences = words.map(|word| match word {
        "unready" => json!({"status": {"conditions": []}}),
        "just-ready" => json!({"status": ready(NOW)}),
        "failed" => json!({"status": {"phase": "Failed", "conditions": []}}),
        "terminating" => json!({"metadata": {"deletionTimestamp": NOW.to_string()}}),
        "unbound" => json!({"status": {"conditions": []}, "spec": {"nodeName": "", "affinity": {"nodeAffinity":
            {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}}}}),
        _ => panic!("unknown state {word}"),
    });
    Arc::new(serde_json::from_value(differences.fold(pod, with)).unwrap())
}

/// An owner named `web` that runs the image `v1`.
pub fn workload(kind: &str, spec: Value) -> Value {
    let base = json!({"selector": {"matchLabels": {"app": "web"}}, "template": {"metadata": {"labels": {"app": "web"}}}});
    json!({"kind": kind, "metadata": {"name": "web", "namespace": "default"}, "spec": with(with(base, image("v1")), spec)})
}

pub fn image(image: &str) -> Value {
    json!({"template": {"spec": {"containers": [{"name": "main", "image": image}]}}})
}

pub fn change_spec(api: &FakeApi, plural: &str, spec: Value) {
    api.edit(plural, "web", |owner| owner["spec"] = with(owner["spec"].take(), spec));
}

pub fn fail_first_pod(api: &FakeApi) {
    if let Some(name) = column(api, "pods", "/metadata/name")[0].as_str() {
        api.edit("pods", name, |pod| pod["status"] = json!({"phase": "Failed"}));
    }
}

/// One field of all objects of a plural.
pub fn column(api: &FakeApi, plural: &str, pointer: &str) -> Value {
    api.list(plural).iter().map(|object| object.pointer(pointer).cloned().unwrap_or_default()).collect()
}

pub fn has_event(api: &FakeApi, text: &str) -> bool {
    column(api, "events", "/message").to_string().contains(text)
}

/// Lets time pass, while pods start and stop once a second.
pub async fn run_seconds(api: &FakeApi, seconds: u32) {
    for _ in 0..seconds {
        run_pods(api, api.clock().unwrap().now());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
