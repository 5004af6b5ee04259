//! Tests the binding controller, the built-in provisioner and the controller of ephemeral volumes together.

use std::{collections::BTreeSet, time::Duration};

use serde_json::{Value, json};
use trireme_controlloop::testing::{FakeApi, Stall};
use trireme_placement::{
    local_volumes::{DIRECTORY, EMPTIED, PROVISIONER, is_to_be_emptied},
    volumes::BIND_COMPLETED,
};
use trireme_schema::{json::Json, parse::parse_yaml};

use crate::{
    context::ControllersConfig,
    ephemeral_volume, local_provisioner,
    testing::{RunningController, Start, convergence::Scenario, with},
    volume_binding,
};

const CONTROLLERS: &[Start] = &[volume_binding::start, local_provisioner::start, ephemeral_volume::start];
const CLAIMS: &str = "persistentvolumeclaims";
const VOLUMES: &str = "persistentvolumes";

fn claim_spec() -> Value {
    json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}})
}

/// The plural and the default object for an id such as `pvc/data`.
fn template(id: &str) -> (&'static str, Value) {
    let (kind, name) = id.split_once('/').unwrap();
    let in_namespace = json!({"namespace": "ns"});
    let (plural, object) = match kind {
        "pod" => ("pods", json!({"kind": "Pod", "metadata": in_namespace, "spec": {"containers": []}})),
        "sc" => ("storageclasses", json!({"kind": "StorageClass", "provisioner": PROVISIONER})),
        "pvc" => (
            CLAIMS,
            json!({"kind": "PersistentVolumeClaim", "metadata": in_namespace, "spec": claim_spec(),
                "status": {"phase": "Pending"}}),
        ),
        "pv" => (
            VOLUMES,
            json!({"kind": "PersistentVolume", "spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}},
                "status": {"phase": "Available"}}),
        ),
        _ => (
            "nodes",
            json!({"kind": "Node", "metadata": {"annotations": {DIRECTORY: "/volumes"}},
                "status": {"conditions": [{"type": "Ready", "status": "True"}]}}),
        ),
    };
    (plural, with(object, json!({"metadata": {"name": name}})))
}

fn put(api: &FakeApi, id: &str, fields: Value) {
    api.put(with(template(id).1, fields));
}

fn get(api: &FakeApi, id: &str) -> Value {
    let (plural, object) = template(id);
    api.get(plural, object.at("metadata.name").text()).unwrap_or_default()
}

fn has_fields(object: &Value, expected: &Value) -> bool {
    match expected {
        Value::Object(fields) => fields.iter().all(|(name, field)| has_fields(&object[name], field)),
        _ => object == expected,
    }
}

async fn wait_until_idle() {
    tokio::time::sleep(Duration::from_secs(5)).await;
}

#[tokio::test(start_paused = true)]
async fn all_cases() {
    let cases = parse_yaml(include_bytes!("volume_cases.yaml")).unwrap().value;
    for case in cases.as_array().unwrap() {
        let api = &FakeApi::default();
        let name = &case["name"];
        case["given"].entries().for_each(|(id, fields)| put(api, id, fields.clone()));
        let config = ControllersConfig { default_storage_class: case["default_class"].flag(), ..ControllersConfig::default() };
        let running = RunningController::start_all(api, "test", CONTROLLERS, config);
        wait_until_idle().await;
        running.stop().await;
        for (id, expected) in case["end"].as_object().unwrap() {
            let object = get(api, id);
            assert!(object.is_null() == expected.is_null() && has_fields(&object, expected), "{name}: {id} is {object}");
        }
        let line =
            |it: &Value| format!("{} {}: {}", it.at("involvedObject.name").text(), it["reason"].text(), it["message"].text());
        let events: Vec<String> = api.list("events").iter().map(line).collect();
        for expected in case["events"].texts() {
            assert!(events.iter().any(|event| event.starts_with(expected)), "{name}: {expected} is not in {events:#?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_cache_that_is_behind_releases_no_volume_and_loses_no_claim() {
    for late in [CLAIMS, VOLUMES] {
        let api = &FakeApi::default();
        let running = RunningController::start(api, "test", volume_binding::start);
        wait_until_idle().await;
        api.stall(late, Stall::Hold);
        put(api, "pvc/c", json!({"metadata": {"annotations": {BIND_COMPLETED: "yes"}}, "spec": {"volumeName": "v"}}));
        put(api, "pv/v", json!({"spec": {"claimRef": {"namespace": "ns", "name": "c", "uid": "uid-of-c"}}}));
        wait_until_idle().await;
        assert_bindings_hold(api);
        api.stall(late, Stall::Flow);
        api.until("bound", |api| get(api, "pvc/c").at("status.phase") == "Bound").await;
        running.stop().await;
    }
}

/// No claim is Lost, and the volume of each claim refers to it and is not released.
fn assert_bindings_hold(api: &FakeApi) {
    for claim in api.list(CLAIMS).iter().filter(|claim| claim.has("spec.volumeName")) {
        let volume = api.get(VOLUMES, claim.at("spec.volumeName").text()).unwrap();
        assert_eq!(volume.at("spec.claimRef.uid"), claim.at("metadata.uid"));
        assert!(claim.at("status.phase") != "Lost" && volume.at("status.phase") != "Released", "{claim} {volume}");
    }
}

fn sorted_phases(api: &FakeApi, plural: &str) -> Vec<String> {
    let mut phases: Vec<String> = api.list(plural).iter().map(|object| object.at("status.phase").text().to_owned()).collect();
    phases.sort();
    phases
}

#[test]
fn competing_claims_never_share_a_volume() {
    Scenario {
        controllers: &[volume_binding::start],
        setup: &|api| ["pvc/a", "pvc/b", "pv/m"].into_iter().for_each(|id| put(api, id, json!({}))),
        events: &[
            &|api| put(api, "pvc/c", json!({})),
            &|api| put(api, "pv/j", json!({})),
            &|api| put(api, "pv/k", json!({"status": {"phase": "Pending"}})),
            &|api| put(api, "pv/l", json!({"spec": {"capacity": {"storage": "2Gi"}}})),
        ],
        world: &|_, _| {},
        invariant: &assert_bindings_hold,
        end: &|api| {
            let free = api.list(VOLUMES).iter().filter(|volume| !volume.has("spec.claimRef")).count();
            json!([sorted_phases(api, CLAIMS), sorted_phases(api, VOLUMES), free])
        },
        duration: Duration::from_secs(50),
    }
    .ends_with(&json!([["Bound", "Bound", "Bound"], ["Available", "Bound", "Bound", "Bound"], 1]));
}

/// Plays the node agent, and a user who expands a claim once it is bound.
fn empty_and_expand(api: &FakeApi) {
    for volume in api.list(VOLUMES).iter().filter(|it| is_to_be_emptied(&serde_json::from_value((*it).clone()).unwrap())) {
        let claim = volume.at("spec.claimRef.uid").clone();
        api.edit(VOLUMES, volume.at("metadata.name").text(), |volume| volume["metadata"]["annotations"][EMPTIED] = claim);
    }
    if get(api, "pvc/grows").at("status.phase") == "Bound" {
        api.edit(CLAIMS, "grows", |claim| claim["spec"]["resources"]["requests"]["storage"] = json!("2Gi"));
    }
}

#[test]
fn each_claim_ends_with_one_new_volume_and_none_is_left_over() {
    let spec = with(claim_spec(), json!({"storageClassName": "now"}));
    let pod = json!({"spec": {"volumes": [{"name": "v", "ephemeral": {"volumeClaimTemplate": {"spec": spec}}}]}});
    Scenario {
        controllers: CONTROLLERS,
        setup: &|api| {
            ["node/a", "sc/now"].into_iter().for_each(|id| put(api, id, json!({})));
            ["pvc/grows", "pvc/replaced"].into_iter().for_each(|id| put(api, id, json!({"spec": spec})));
        },
        events: &[&|api| put(api, "node/b", json!({})), &|api| put(api, "pod/p", pod.clone()), &|api| {
            api.delete(CLAIMS, "replaced", "Background");
            put(api, "pvc/replaced", json!({"metadata": {"uid": "second"}, "spec": spec}));
        }],
        world: &|api, _| empty_and_expand(api),
        invariant: &assert_bindings_hold,
        end: &|api| {
            let size = |it: &Value| format!("{} {}", it.at("metadata.name").text(), it.at("status.capacity.storage").text());
            json!([api.list(CLAIMS).iter().map(size).collect::<BTreeSet<_>>(), sorted_phases(api, VOLUMES)])
        },
        duration: Duration::from_secs(50),
    }
    .ends_with(&json!([["grows 2Gi", "p-v 1Gi", "replaced 1Gi"], ["Bound", "Bound", "Bound"]]));
}
