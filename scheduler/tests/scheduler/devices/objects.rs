//! Short forms of the objects of dynamic resource allocation, and a scheduler that runs in the background.

use std::sync::Arc;

use serde_json::{Value, json};
use tokio_util::{
    sync::CancellationToken,
    task::{AbortOnDropHandle, TaskTracker},
};
use trireme_controlloop::Informers;
use trireme_primitives::clock::SystemClock;
use trireme_scheduler::{Scheduler, SchedulerConfig, SchedulerMetrics};

use crate::common::{NodeCase, PodCase};

/// Dropping the handle ends the scheduler in the middle of whatever it does.
pub fn start_scheduler(client: kube::Client, seed: u64) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        let shutdown = CancellationToken::new();
        let _stops_informers = shutdown.clone().drop_guard();
        let informers = Informers::new(client.clone(), TaskTracker::new(), shutdown.clone(), 1);
        let config = SchedulerConfig { seed, has_device_taint_rules: true, ..SchedulerConfig::default() };
        Scheduler::new(&informers, config).run(client, Arc::new(SystemClock), SchedulerMetrics::default(), shutdown).await;
    }))
}

fn take(short: &mut Value, field: &str) -> Value {
    short.as_object_mut().unwrap().remove(field).unwrap_or_default()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn with_defaults(mut short: Value, defaults: Value) -> Value {
    for (field, value) in defaults.as_object().unwrap() {
        short.as_object_mut().unwrap().entry(field).or_insert_with(|| value.clone());
    }
    short
}

fn with_selector(mut short: Value) -> Value {
    if let Value::String(expression) = take(&mut short, "cel") {
        short["selectors"] = json!([{ "cel": { "expression": expression } }]);
    }
    short
}

fn request((position, short): (usize, &Value)) -> Value {
    let exact = |short: &Value| with_defaults(with_selector(short.clone()), json!({ "deviceClassName": "gpu" }));
    let name = format!("r{position}");
    if short.is_array() {
        let named = |(rank, short)| with_defaults(exact(short), json!({ "name": format!("a{rank}") }));
        json!({ "name": name, "firstAvailable": items(short).enumerate().map(named).collect::<Value>() })
    } else {
        json!({ "name": name, "exactly": exact(short) })
    }
}

fn claim(mut short: Value) -> Value {
    let status = take(&mut short, "status");
    let owners = take(&mut short, "owner").as_str().map(
        |pod| json!([{ "apiVersion": "v1", "kind": "Pod", "name": pod, "uid": format!("default/{pod}"), "controller": true }]),
    );
    let mut devices = with_defaults(short, json!({ "requests": [{}] }));
    devices["requests"] = items(&devices["requests"]).enumerate().map(request).collect();
    let metadata = json!({ "namespace": "default", "ownerReferences": owners });
    json!({ "kind": "ResourceClaim", "metadata": metadata, "spec": { "devices": devices }, "status": status })
}

fn slice(name: &str, mut spec: Value) -> Value {
    let devices = match take(&mut spec, "devices") {
        Value::Number(count) => vec![json!({}); count.as_u64().unwrap() as usize],
        list => items(&list).cloned().collect(),
    };
    let named = |(position, device)| with_defaults(device, json!({ "name": format!("d{position}") }));
    spec["devices"] = devices.into_iter().enumerate().map(named).collect();
    let pool = spec.get("pool").cloned().unwrap_or(json!({}));
    spec["pool"] = with_defaults(pool, json!({ "name": name, "generation": 1, "resourceSliceCount": 1 }));
    if ["nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection"].iter().all(|field| spec.get(field).is_none()) {
        spec["nodeName"] = json!(name);
    }
    json!({ "kind": "ResourceSlice", "spec": with_defaults(spec, json!({ "driver": "example.com" })) })
}

fn pod(mut short: Value) -> Value {
    let named =
        items(&take(&mut short, "claims")).map(|name| json!({ "name": name, "resourceClaimName": name })).collect::<Vec<_>>();
    let generated = take(&mut short, "template").as_str().map(|name| json!({ "name": name, "resourceClaimTemplateName": "t" }));
    let mut pod = json!(serde_json::from_value::<PodCase>(short).unwrap().objects()[0]);
    pod["spec"]["resourceClaims"] = named.into_iter().chain(generated).collect();
    pod
}

/// The object for `kind/name`. `devices.yaml` explains the short forms.
pub fn object(id: &str, short: &Value) -> Value {
    let (kind, name) = id.split_once('/').unwrap();
    let named = || with_defaults(short.clone(), json!({ "name": name }));
    let mut object = match kind {
        "node" => json!(serde_json::from_value::<NodeCase>(named()).unwrap().object()),
        "pod" => pod(named()),
        "claim" => claim(short.clone()),
        "slice" => slice(name, short.clone()),
        "class" => json!({ "kind": "DeviceClass", "spec": with_selector(short.clone()) }),
        "rule" => json!({ "kind": "DeviceTaintRule", "spec": short }),
        _ => panic!("{id} has an unknown kind"),
    };
    object["metadata"]["name"] = json!(name);
    object
}

pub fn results(claim: &Value) -> impl Iterator<Item = &Value> {
    items(&claim["status"]["allocation"]["devices"]["results"])
}

pub fn consumers(claim: &Value) -> Vec<&str> {
    items(&claim["status"]["reservedFor"]).map(|consumer| consumer["name"].as_str().unwrap()).collect()
}
