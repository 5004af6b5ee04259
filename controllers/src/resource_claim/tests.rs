//! The controller with a scheduler that the tests play.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;
use trireme_controlloop::testing::{FakeApi, Stall};
use trireme_placement::resource_claims::{DELETE_PROTECTION, POD_CLAIM_NAME};
use trireme_schema::json::Json;

use super::start;
use crate::testing::{RunningController, convergence::Scenario, with};

const CLAIMS: &str = "resourceclaims";

fn put(api: &FakeApi, kind: &str, name: &str, fields: Value) {
    api.put(with(json!({"kind": kind, "metadata": {"name": name, "namespace": "ns"}, "spec": {}}), fields));
}

fn add_template(api: &FakeApi) {
    let devices = json!({"requests": [{"name": "gpu", "exactly": {"deviceClassName": "gpus"}}]});
    put(api, "ResourceClaimTemplate", "t", json!({"spec": {"metadata": {"labels": {"a": "b"}}, "spec": {"devices": devices}}}));
}

fn add_pod(api: &FakeApi, name: &str, node: Option<&str>, source: &str, value: &str) {
    let spec = json!({"nodeName": node, "containers": [], "resourceClaims": [{"name": "gpu", source: value}]});
    put(api, "Pod", name, json!({"spec": spec}));
}

fn finish(api: &FakeApi, pod: &str) {
    api.edit("pods", pod, |pod| pod["status"]["phase"] = json!("Succeeded"));
}

/// The fields of a claim that the scheduler has allocated for these pods.
fn allocated_for(pods: &[&str]) -> Value {
    let consumers: Value =
        pods.iter().map(|pod| json!({"resource": "pods", "name": pod, "uid": format!("uid-of-{pod}")})).collect();
    json!({"metadata": {"finalizers": [DELETE_PROTECTION]}, "status": {"allocation": {"devices": {}}, "reservedFor": consumers}})
}

fn consumers(api: &FakeApi, claim: &str) -> Vec<String> {
    let claim = api.get(CLAIMS, claim).unwrap();
    claim.at("status.reservedFor").items().iter().map(|consumer| consumer["name"].text().to_owned()).collect()
}

async fn wait_until_idle() {
    sleep(Duration::from_millis(100)).await;
}

#[tokio::test(start_paused = true)]
async fn a_generated_claim_lives_as_long_as_its_pod_runs() {
    let api = &FakeApi::default();
    let running = RunningController::start(api, "test", start);
    add_pod(api, "p", None, "resourceClaimTemplateName", "t");
    sleep(Duration::from_secs(100)).await;
    let event = api.list("events").remove(0);
    assert_eq!(event["reason"], "FailedResourceClaimCreation");
    assert!(event["message"].text().starts_with(r#"PodResourceClaim gpu: resource claim template "t""#), "{event}");

    add_template(api);
    wait_until_idle().await;
    let name = api.get("pods", "p").unwrap()["status"]["resourceClaimStatuses"][0]["resourceClaimName"].text().to_owned();
    let claim = api.get(CLAIMS, &name).unwrap();
    assert_eq!(claim["metadata"]["annotations"][POD_CLAIM_NAME], "gpu");
    assert_eq!(claim["metadata"]["labels"]["a"], "b");
    assert_eq!(claim["spec"]["devices"]["requests"][0]["exactly"]["deviceClassName"], "gpus");

    api.delete(CLAIMS, &name, "Background");
    wait_until_idle().await;
    api.edit(CLAIMS, &name, |claim| *claim = with(claim.take(), allocated_for(&["p"])));
    wait_until_idle().await;
    assert_eq!(consumers(api, &name), ["p"]);
    finish(api, "p");
    wait_until_idle().await;
    assert_eq!(api.list(CLAIMS), Vec::<Value>::new());
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_shared_claim_keeps_its_devices_until_its_last_pod_has_ended() {
    let api = &FakeApi::default();
    let running = RunningController::start(api, "test", start);
    wait_until_idle().await;
    api.stall("pods", Stall::Hold);
    add_pod(api, "scheduled", Some("a"), "resourceClaimName", "shared");
    add_pod(api, "pinned", Some("a"), "resourceClaimName", "shared");
    add_pod(api, "waiting", None, "resourceClaimName", "shared");
    put(api, "ResourceClaim", "shared", allocated_for(&["scheduled", "gone"]));
    wait_until_idle().await;
    assert_eq!(consumers(api, "shared"), ["scheduled"]);
    api.stall("pods", Stall::Flow);
    wait_until_idle().await;
    assert_eq!(consumers(api, "shared"), ["scheduled", "pinned"]);

    finish(api, "scheduled");
    api.delete_gracefully("/api/v1/namespaces/ns/pods/pinned", 30);
    wait_until_idle().await;
    assert_eq!(consumers(api, "shared"), ["pinned"]);
    api.delete_now("/api/v1/namespaces/ns/pods/pinned");
    wait_until_idle().await;
    let claim = api.get(CLAIMS, "shared").unwrap();
    assert_eq!((&claim["status"], claim.at("metadata.finalizers").items().len()), (&json!({}), 0));
    running.stop().await;
}

#[test]
fn each_pod_ends_with_one_claim_and_no_device_stays_allocated() {
    Scenario {
        controllers: &[start],
        setup: &|api| {
            add_pod(api, "early", None, "resourceClaimTemplateName", "t");
            add_pod(api, "ends", Some("a"), "resourceClaimTemplateName", "t");
            add_pod(api, "user", Some("a"), "resourceClaimName", "deleted");
            put(api, "ResourceClaim", "deleted", allocated_for(&["user"]));
        },
        events: &[
            &add_template,
            &|api| add_pod(api, "late", None, "resourceClaimTemplateName", "t"),
            &|api| finish(api, "ends"),
            &|api| finish(api, "user"),
            &|api| api.delete(CLAIMS, "deleted", "Background"),
        ],
        world: &|_, _| {},
        invariant: &|api| {
            if api.get("pods", "user").unwrap().at("status.phase") != "Succeeded" {
                assert_eq!(consumers(api, "deleted"), ["user"]);
            }
        },
        end: &|api| {
            let owner_if_it_knows = |claim: &Value| {
                let pod = api.get("pods", claim["metadata"]["ownerReferences"][0]["name"].text()).unwrap_or_default();
                let is_known = pod["status"]["resourceClaimStatuses"][0]["resourceClaimName"] == claim["metadata"]["name"];
                if is_known { pod["metadata"]["name"].clone() } else { claim.clone() }
            };
            api.list(CLAIMS).iter().map(owner_if_it_knows).collect()
        },
        duration: Duration::from_secs(90),
    }
    .ends_with(&json!(["early", "late"]));
}
