//! Runs the cases in `volumes.yaml` against the scheduler core: filters, assumed volumes, waiting pods and queueing hints.

use std::{collections::BTreeMap, time::Duration};

use kube::ResourceExt;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use trireme_controlloop::{ObjectKey, Update};
use trireme_placement::volumes::{SELECTED_NODE, VolumeExt, VolumeWrite};
use trireme_scheduler::{
    SchedulerConfig,
    action::{Action, ObjectUpdate},
    node::{HOSTNAME_LABEL, ZONE_LABEL},
    scheduler_core::SchedulerCore,
};

const DRIVER: &str = "disks.example.com";

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct CaseStep {
    set: BTreeMap<String, Value>,
    seconds: Option<u64>,
    fail_writes: bool,
    expect: Vec<String>,
}

/// The object for a short form in the cases.
fn expand(kind: &str, name: &str, short: &Value) -> Value {
    let or = |field: &str, default: &str| short.get(field).cloned().unwrap_or_else(|| json!(default));
    let is_in = |key: &str, field: &str| short.get(field).map(|value| json!([{"key": key, "operator": "In", "values": [value]}]));
    let (modes, size) = ([or("mode", "ReadWriteOnce")], json!({"storage": or("size", "1Gi")}));
    let volume = |claim: &Value| match claim.as_str() {
        None => claim.clone(),
        Some("ephemeral") => json!({"name": claim, "ephemeral": {}}),
        _ => json!({"name": claim, "persistentVolumeClaim": {"claimName": claim}}),
    };
    match kind {
        "node" => json!({
            "metadata": {"labels": {HOSTNAME_LABEL: name, ZONE_LABEL: format!("z{name}")}, "annotations": short["annotations"]},
            "status": {"allocatable": {"cpu": "4", "memory": "8Gi", "pods": "110"}},
        }),
        "pod" => json!({"spec": {
            "containers": [{"name": "main"}], "priority": i32::from(name == "urgent"),
            "volumes": short.as_array().unwrap().iter().map(volume).collect::<Value>(),
        }}),
        "sc" => json!({
            "provisioner": or("provisioner", DRIVER), "volumeBindingMode": "WaitForFirstConsumer",
            "allowedTopologies": is_in(ZONE_LABEL, "zone").map(|zones| json!([{"matchLabelExpressions": zones}])),
        }),
        "driver" => json!({"spec": short}),
        "csinode" => {
            json!({"spec": {"drivers": [{"name": or("driver", DRIVER), "nodeID": name, "allocatable": {"count": short["limit"]}}]}})
        }
        "attachment" => {
            json!({"spec": {"attacher": DRIVER, "nodeName": short["node"], "source": {"persistentVolumeName": short["volume"]}}})
        }
        "capacity" => json!({
            "storageClassName": "late", "capacity": short["size"], "maximumVolumeSize": short["largest"],
            "nodeTopology": short.get("zone").map(|zone| json!({"matchLabels": {ZONE_LABEL: zone}})),
        }),
        "pvc" => json!({
            "metadata": {"deletionTimestamp": short["deleted"], "annotations": short.get("selected").map(|it| json!({SELECTED_NODE: it}))},
            "spec": {"accessModes": modes, "resources": {"requests": size}, "storageClassName": short["class"], "volumeName": short["volume"]},
            "status": {"phase": short["phase"]},
        }),
        _ => json!({
            "metadata": {"labels": short["labels"]},
            "spec": {
                "accessModes": modes, "capacity": size, "storageClassName": "manual",
                "csi": short.get("handle").map(|handle| json!({"driver": DRIVER, "volumeHandle": handle})),
                "claimRef": short.get("claim").map(|claim| json!({"namespace": "ns", "name": claim, "uid": claim})),
                "nodeAffinity": is_in(HOSTNAME_LABEL, "host").map(|hosts| json!({"required": {"nodeSelectorTerms": [
                    {"matchExpressions": hosts, "matchFields": is_in("metadata.name", "node")},
                ]}})),
            },
            "status": {"phase": "Available"},
        }),
    }
}

fn update<K: DeserializeOwned>((kind, name): (&str, &str), short: &Value, now: Duration) -> Update<K> {
    let namespace = if matches!(kind, "pod" | "pvc") { "ns" } else { "" };
    if short.is_null() {
        return Update::Gone { key: ObjectKey::new(namespace, name), uid: name.into(), last_state: None };
    }
    let mut object = expand(kind, name, short);
    for (field, value) in
        [("namespace", namespace), ("name", name), ("uid", name), ("resourceVersion", &now.as_secs().to_string())]
    {
        object["metadata"][field] = json!(value);
    }
    Update::Present(serde_json::from_value(object).unwrap())
}

fn set(core: &mut SchedulerCore, id: &str, short: &Value, now: Duration) {
    let id = id.split_once('/').unwrap();
    let update = match id.0 {
        "node" => ObjectUpdate::Node(update(id, short, now)),
        "pod" => ObjectUpdate::Pod(update(id, short, now)),
        "sc" => ObjectUpdate::StorageClass(update(id, short, now)),
        "pvc" => ObjectUpdate::Pvc(update(id, short, now)),
        "driver" => ObjectUpdate::CsiDriver(update(id, short, now)),
        "csinode" => ObjectUpdate::CsiNode(update(id, short, now)),
        "attachment" => ObjectUpdate::Attachment(update(id, short, now)),
        "capacity" => ObjectUpdate::StorageCapacity(update(id, short, now)),
        _ => ObjectUpdate::Volume(update(id, short, now)),
    };
    core.apply(update, now);
}

fn describe(action: &Action) -> String {
    let write = |write: &VolumeWrite| match write {
        VolumeWrite::Volume(volume) => format!("{} for {}", volume.name_any(), volume.claim_uid().unwrap()),
        VolumeWrite::Claim(claim) => format!("{} on {}", claim.name_any(), claim.annotations()[SELECTED_NODE]),
        other => panic!("the scheduler's role does not allow {other:?}"),
    };
    match action {
        Action::Bind { pod, node } => format!("bind {} to {node}", pod.name),
        Action::BindVolumes { pod, writes } => format!("{}: {}.", pod.name, Vec::from_iter(writes.iter().map(write)).join(", ")),
        Action::ReportUnschedulable { pod, preemption: Some(plan), .. } => {
            format!("{} preempts {}", pod.name, plan.victims[0].name)
        }
        Action::ReportUnschedulable { pod, message, .. } | Action::WarnBindingProblem { pod, message } => {
            format!("{}: {message}", pod.name)
        }
        other => panic!("no pod has a group or devices: {other:?}"),
    }
}

fn ready_core(seed: u64) -> SchedulerCore {
    let mut core = SchedulerCore::new(&SchedulerConfig { seed, ..SchedulerConfig::default() });
    ["node/a", "node/b", "sc/late"].into_iter().for_each(|id| set(&mut core, id, &json!({}), Duration::ZERO));
    set(&mut core, "sc/manual", &json!({"provisioner": "kubernetes.io/no-provisioner"}), Duration::ZERO);
    for listed in ObjectUpdate::first_lists() {
        assert!(!core.is_ready());
        core.apply(listed, Duration::ZERO);
    }
    core
}

fn run_case(name: &str, steps: &[CaseStep], seed: u64) {
    let (mut core, mut now) = (ready_core(seed), Duration::ZERO);
    for step in steps {
        step.set.iter().for_each(|(id, short)| set(&mut core, id, short, now));
        now += Duration::from_secs(step.seconds.unwrap_or(11));
        core.advance(now);
        let mut actions = Vec::new();
        while core.has_work() {
            let action = core.next(now).unwrap();
            actions.push(describe(&action));
            if step.fail_writes
                && let Action::BindVolumes { pod, writes } = action
            {
                core.on_volume_writes_failed(&pod.uid, &writes, "refused", now);
            }
        }
        let all_match = actions.iter().zip(&step.expect).all(|(action, expected)| action.contains(expected));
        assert!(all_match && actions.len() == step.expect.len(), "{name}: {actions:#?} instead of {:#?}", step.expect);
    }
}

#[test]
fn all_cases() {
    let cases: BTreeMap<String, Vec<CaseStep>> = trireme_text::yaml::from_str(include_str!("volumes.yaml")).unwrap();
    for (name, steps) in &cases {
        // The results must not depend on the tie-breaking.
        (0..5).for_each(|seed| run_case(name, steps, seed));
    }
}
