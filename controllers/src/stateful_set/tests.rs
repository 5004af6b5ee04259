//! The StatefulSet controller and its revision history, against the fake API server.

use std::time::Duration;

use serde_json::{Value, json};
use trireme_controlloop::testing::{FakeApi, PausedClock, Stall};

use super::{NAME, start};
use crate::{
    pod_control::testing::{IMAGE, change_spec, column, fail_first_pod, has_event, image, run_seconds, workload},
    testing::{
        RunningController,
        convergence::{Scenario, run_pods},
        with,
    },
};

const SETS: &str = "statefulsets";
const CLAIMS: &str = "persistentvolumeclaims";
const REVISIONS: &str = "controllerrevisions";
const OWNER: &str = "/metadata/ownerReferences/0/name";

fn stateful_set(spec: Value) -> Value {
    let base = json!({"replicas": 3, "serviceName": "peers", "volumeClaimTemplates": [{"metadata": {"name": "my-data"}}],
        "updateStrategy": {"rollingUpdate": {"partition": 0}}});
    workload("StatefulSet", with(base, spec))
}

fn retention(deleted: &str, scaled: &str) -> Value {
    json!({"persistentVolumeClaimRetentionPolicy": {"whenDeleted": deleted, "whenScaled": scaled}})
}

async fn running(spec: Value) -> (FakeApi, RunningController) {
    let api = FakeApi::with_clock(PausedClock::start());
    api.add(stateful_set(spec));
    let controller = RunningController::start(&api, NAME, start);
    run_seconds(&api, 10).await;
    (api, controller)
}

async fn apply(api: &FakeApi, spec: Value) {
    change_spec(api, SETS, spec);
    run_seconds(api, 10).await;
}

#[tokio::test(start_paused = true)]
async fn each_pod_has_its_name_and_its_claim() {
    let volumes = json!([{"name": "tmp", "emptyDir": {}}, {"name": "my-data", "emptyDir": {}}]);
    let (api, controller) =
        running(json!({"replicas": 1, "ordinals": {"start": 7}, "template": {"spec": {"volumes": volumes}}})).await;
    let pod = api.get("pods", "web-7").unwrap();
    let revision = &column(&api, REVISIONS, "/metadata/name")[0];
    let labels = json!({"app": "web", "statefulset.kubernetes.io/pod-name": "web-7", "apps.kubernetes.io/pod-index": "7",
        "controller-revision-hash": revision});
    assert_eq!(pod["metadata"]["labels"], labels);
    assert_eq!([&pod["spec"]["hostname"], &pod["spec"]["subdomain"]], ["web-7", "peers"]);
    let claimed = json!({"name": "my-data", "persistentVolumeClaim": {"claimName": "my-data-web-7"}});
    assert_eq!(pod["spec"]["volumes"], json!([claimed, volumes[0]]));
    assert_eq!(api.get(CLAIMS, "my-data-web-7").unwrap()["metadata"]["labels"], json!({"app": "web"}));
    let status = json!({"observedGeneration": 1, "replicas": 1, "readyReplicas": 1, "availableReplicas": 1, "currentReplicas": 1,
        "updatedReplicas": 1, "currentRevision": revision, "updateRevision": revision, "collisionCount": 0});
    assert_eq!(column(&api, SETS, "/status")[0], status);
    controller.stop().await;
}

#[tokio::test(start_paused = true)]
async fn only_orphans_with_the_name_of_a_member_are_adopted() {
    let (api, controller) = running(json!({"replicas": 0, "updateStrategy": {"type": "OnDelete"}})).await;
    api.stall("pods", Stall::Hold);
    for (name, app) in [("web-0", "web"), ("web-01", "web"), ("web-1", "other"), ("web-x-0", "web")] {
        api.add(json!({"kind": "Pod", "metadata": {"name": name, "namespace": "default", "labels": {"app": app}}}));
    }
    apply(&api, json!({"replicas": 2})).await;
    api.stall("pods", Stall::Flow);
    run_seconds(&api, 3).await;
    assert_eq!(column(&api, "pods", OWNER), json!(["web", null, null, null]));
    assert_eq!(column(&api, "pods", "/metadata/labels/apps.kubernetes.io~1pod-index")[0], "0");
    assert!(has_event(&api, "Create Pod web-1 in StatefulSet web failed"));
    controller.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_below_the_partition_keeps_its_template_although_the_cache_lags() {
    let (api, controller) = running(json!({"revisionHistoryLimit": 1})).await;
    api.stall(REVISIONS, Stall::Hold);
    apply(&api, image("v2")).await;
    apply(&api, with(image("v1"), json!({"updateStrategy": {"rollingUpdate": {"partition": 2}}}))).await;
    api.delete("pods", "web-0", "Background");
    run_seconds(&api, 3).await;
    assert_eq!(column(&api, "pods", IMAGE), json!(["v2", "v2", "v1"]));
    controller.stop().await;
}

#[tokio::test(start_paused = true)]
async fn revisions_are_numbered_reused_and_pruned() {
    let (api, controller) = running(json!({"replicas": 1, "revisionHistoryLimit": 1})).await;
    let first = api.list(REVISIONS).remove(0);
    let numbers = |api: &FakeApi| -> Value {
        let image = |revision: &Value| revision["data"]["spec"]["template"].pointer(IMAGE)?.as_str().map(str::to_owned);
        api.list(REVISIONS).iter().filter_map(|revision| Some((image(revision)?, revision["revision"].clone()))).collect()
    };
    let steps = [
        ("v2", json!({"v1": 1, "v2": 2})),
        ("v1", json!({"v2": 2, "v1": 3})),
        ("v3", json!({"v1": 3, "v3": 4})),
        ("v4", json!({"v3": 4, "v4": 5})),
    ];
    for (next, expected) in steps {
        apply(&api, image(next)).await;
        assert_eq!(numbers(&api), expected);
    }
    let taken = json!({"name": first["metadata"]["name"], "namespace": "default"});
    api.add(json!({"kind": "ControllerRevision", "metadata": taken, "revision": 9, "data": {}}));
    apply(&api, image("v1")).await;
    assert_eq!((numbers(&api), column(&api, SETS, "/status/collisionCount")), (json!({"v4": 5, "v1": 6}), json!([1])));
    controller.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_new_pod_waits_until_the_claim_of_its_predecessor_is_gone() {
    let (api, controller) = running(retention("Delete", "Delete")).await;
    apply(&api, json!({"replicas": 2})).await;
    apply(&api, json!({"replicas": 3})).await;
    assert_eq!((column(&api, CLAIMS, OWNER), api.list("pods").len()), (json!(["web", "web", "web-2"]), 2));
    assert!(has_event(&api, "pvc my-data-web-2 is being deleted"));
    api.delete(CLAIMS, "my-data-web-2", "Background");
    run_seconds(&api, 2).await;
    assert_eq!((column(&api, CLAIMS, OWNER), api.list("pods").len()), (json!(["web", "web", "web"]), 3));
    controller.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_update_after_a_cancelled_scale_down_keeps_the_claim_although_the_cache_lags() {
    let (api, controller) = running(retention("Retain", "Delete")).await;
    api.stall(CLAIMS, Stall::Hold);
    change_spec(&api, SETS, json!({"replicas": 2}));
    api.fail(http::Method::DELETE, "web-2", 500, 5);
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert_eq!(column(&api, CLAIMS, OWNER), json!([null, null, "web-2"]));
    apply(&api, with(image("v2"), json!({"replicas": 3}))).await;
    assert_eq!(
        (column(&api, CLAIMS, OWNER), column(&api, "pods", IMAGE)),
        (json!([null, null, null]), json!(["v2", "v2", "v2"]))
    );
    controller.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_deleted_set_does_not_take_back_an_orphaned_claim() {
    let (api, controller) = running(retention("Delete", "Retain")).await;
    api.stall(SETS, Stall::Hold);
    api.delete(SETS, "web", "Orphan");
    api.edit(CLAIMS, "my-data-web-0", |claim| claim["metadata"]["ownerReferences"] = json!([]));
    run_seconds(&api, 2).await;
    assert_eq!(column(&api, CLAIMS, OWNER), json!([null, "web", "web"]));
    controller.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_change_to_retain_reaches_claims_without_a_pod() {
    let (api, controller) = running(retention("Delete", "Retain")).await;
    apply(&api, json!({"replicas": 1})).await;
    assert_eq!(column(&api, CLAIMS, OWNER), json!(["web", "web", "web"]));
    apply(&api, retention("Retain", "Retain")).await;
    assert_eq!(column(&api, CLAIMS, OWNER), json!([null, null, null]));
    controller.stop().await;
}

#[test]
fn any_order_of_events_and_crashes_leads_to_the_same_end() {
    for policy in ["OrderedReady", "Parallel"] {
        let spec = json!({"podManagementPolicy": policy, "minReadySeconds": 1, "revisionHistoryLimit": 0});
        Scenario {
            controllers: &[start],
            setup: &|api| drop(api.add(stateful_set(spec.clone()))),
            events: &[
                &|api| change_spec(api, SETS, image("v2")),
                &|api| change_spec(api, SETS, json!({"replicas": 2})),
                &|api| change_spec(api, SETS, retention("Delete", "Delete")),
                &fail_first_pod,
            ],
            world: &run_pods,
            invariant: &|api| {
                for pod in ["web-0", "web-1"].into_iter().filter(|pod| api.get("pods", pod).is_some()) {
                    let claim = api.get(CLAIMS, &format!("my-data-{pod}")).expect("the claim is created before its pod");
                    assert_ne!(claim.pointer(OWNER), Some(&json!(pod)), "a wanted pod must not take its claim with it");
                }
            },
            end: &|api| {
                let status = &column(api, SETS, "/status")[0];
                let owners = column(api, CLAIMS, OWNER);
                json!({"pods": column(api, "pods", IMAGE), "owners": [owners[0], owners[1]], "revisions": api.list(REVISIONS).len(),
                    "current": status["currentReplicas"], "available": status["availableReplicas"]})
            },
            duration: Duration::from_secs(120),
        }
        .ends_with(&json!({"pods": ["v2", "v2"], "owners": ["web", "web"], "revisions": 1, "current": 2, "available": 2}));
    }
}
