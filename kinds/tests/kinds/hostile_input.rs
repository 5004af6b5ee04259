//! Input of a few megabytes that takes quadratic time or gigabytes of memory if it is handled carelessly. Every client that may
//! write an object can send it. Each must be processed in a fraction of a second.

use std::{fmt::Write, sync::mpsc, thread, time::Duration};

use serde_json::{Value, json};

use crate::{
    decode::{DecodeError, NESTED_LIMIT, SIZE_LIMIT_BYTES, has_too_many_nested, parse_json, parse_yaml},
    kinds,
    patch::{json_patch, strategic_merge_patch},
    registry::{AdmissionError, Part},
    schema::Schemas,
    selector::{FieldSelector, LabelSelector},
    status::Status,
};

/// Far more than a busy machine needs, and far less than quadratic time.
const TIMEOUT: Duration = Duration::from_secs(30);
const NODE: &str = "io.k8s.api.core.v1.Node";

/// Runs the work on a separate thread, so that the test fails after the timeout even if the work would take hours.
fn in_time<T: Send + 'static>(what: &str, work: impl FnOnce() -> T + Send + 'static) -> T {
    let (sender, done) = mpsc::channel();
    thread::spawn(move || sender.send(work()));
    done.recv_timeout(TIMEOUT).unwrap_or_else(|error| panic!("{what}: {error}"))
}

fn create(group: &str, plural: &str, object: Value) -> Result<Value, AdmissionError> {
    let registry = kinds::registry();
    registry.get(group, "v1", plural).unwrap().behaviour.create(object)
}

fn items(count: usize, item: impl Fn(usize) -> Value) -> Value {
    (0..count).map(item).collect()
}

#[test]
fn repeated_keys() {
    let mut many = "{".to_owned();
    (0..130_000).for_each(|number| write!(many, "\"{number:x}\":0,\"{number:x}\":0,").unwrap());
    many.push_str("\"last\":0}");
    let long_key = "k".repeat(1 << 20);
    let below_a_long_key = format!("{{\"{long_key}\":{{{}\"a\":0}}}}", "\"a\":0,".repeat(300_000));
    for (body, named) in [(many, 100), (below_a_long_key, 1)] {
        assert!(body.len() < SIZE_LIMIT_BYTES);
        let duplicates = in_time("repeated keys", move || parse_json(body.as_bytes()).unwrap().duplicates);
        assert_eq!(duplicates.len(), named);
        assert!(duplicates.iter().all(|path| path.len() <= 1024));
    }
    let yaml: String = (0..120_000).map(|number| format!("{:x}: 0\n", number / 2)).collect();
    assert_eq!(in_time("repeated keys in YAML", move || parse_yaml(yaml.as_bytes()).unwrap().duplicates).len(), 100);
}

#[test]
fn unknown_fields() {
    let schemas = Schemas::build(&kinds::registry());
    let fields: serde_json::Map<String, Value> = (0..200_000).map(|number| (format!("x{number}"), json!(0))).collect();
    let unknown = in_time("unknown fields", move || schemas.unknown_fields(NODE, &json!({ "spec": fields })));
    assert_eq!((unknown.len(), unknown[0].as_str()), (100, "spec.x0"));
}

#[test]
fn the_number_of_lists_and_maps_is_limited() {
    let body = |count: usize| format!("[{}0]", "{},".repeat(count));
    assert!(parse_json(body(NESTED_LIMIT - 1).as_bytes()).is_ok());
    assert_eq!(parse_json(body(NESTED_LIMIT).as_bytes()), Err(DecodeError::TooManyNested));
    assert_eq!(parse_yaml(body(NESTED_LIMIT).as_bytes()), Err(DecodeError::TooManyNested));
    let list = |count: usize| items(count, |_| json!([]));
    assert!(!has_too_many_nested(&list(NESTED_LIMIT - 1)));
    assert!(has_too_many_nested(&list(NESTED_LIMIT)));
}

#[test]
fn strategic_merge_patches() {
    const COUNT: usize = 30_000;
    let conditions = |status: &str| items(COUNT, |number| json!({ "type": number.to_string(), "status": status }));
    let patch = |list: Value| json!({ "status": { "conditions": list } });
    let reversed: Value = (0..COUNT).rev().map(|number| json!({ "type": number.to_string() })).collect();
    let ordered = json!({ "status": { "conditions": conditions("C"), "$setElementOrder/conditions": reversed } });
    let names = |prefix: &str| items(COUNT, |number| json!(format!("example.com/{prefix}{number}")));
    let finalizers = json!({ "metadata": {
        "finalizers": names("a"),
        "$setElementOrder/finalizers": names("a"),
        "$deleteFromPrimitiveList/finalizers": names("b"),
    } });
    let deleted = items(COUNT, |number| json!({ "type": number.to_string(), "$patch": "delete" }));
    let retained = json!({ "status": { "$retainKeys": names("c") } });
    let steps = [
        (patch(conditions("A")), "/status/conditions/29999", json!({ "type": "29999", "status": "A" })),
        (patch(conditions("B")), "/status/conditions/29999", json!({ "type": "29999", "status": "B" })),
        (ordered, "/status/conditions/0", json!({ "type": "29999", "status": "C" })),
        (finalizers, "/metadata/finalizers/29999", json!("example.com/a29999")),
        (patch(deleted), "/status/conditions", json!([])),
        (retained, "/status", json!({})),
    ];
    let mut node = json!({ "metadata": { "name": "n1", "finalizers": names("b") } });
    in_time("strategic merge patches", move || {
        let schemas = Schemas::build(&kinds::registry());
        for (patch, pointer, expected) in steps {
            node = strategic_merge_patch(&schemas, NODE, &node, &patch).unwrap();
            assert_eq!(node.pointer(pointer), Some(&expected));
        }
    });
}

#[test]
fn json_patches() {
    let long = items(1_000_000, |_| json!(0));
    let shifting = vec![json!({ "op": "add", "path": "/a/0", "value": 0 }); 9999];
    let moving: Vec<Value> = (0..9999)
        .map(|number| if number % 2 == 0 { ("/a", "/b") } else { ("/b", "/a") })
        .map(|(from, path)| json!({ "op": "move", "from": from, "path": path }))
        .collect();
    for operations in [shifting, moving] {
        let object = json!({ "a": long });
        let refused = in_time("JSON patch", move || json_patch(&object, &json!(operations)).map(drop));
        assert!(refused.unwrap_err().to_string().contains("shift or move more than"));
    }
    let appending = vec![json!({ "op": "add", "path": "/a/-", "value": 0 }); 9999];
    assert!(json_patch(&json!({ "a": long }), &json!(appending)).is_ok(), "no value is shifted");
}

#[test]
fn validation() {
    const COUNT: usize = 40_000;
    let metadata = json!({ "name": "a", "namespace": "b" });
    let volumes = items(COUNT, |number| json!({ "name": format!("v{number}") }));
    let mounts = items(COUNT, |number| json!({ "name": format!("v{}", COUNT - 1 - number), "mountPath": format!("/{number}") }));
    let container = json!({ "name": "c", "image": "i", "volumeMounts": mounts });
    let pod = json!({ "metadata": metadata, "spec": { "containers": [container], "volumes": volumes } });
    let families = items(8 * COUNT, |number| json!(number.to_string()));
    let service = json!({ "metadata": metadata, "spec": { "ports": [{ "port": 1 }], "ipFamilies": families } });
    let values = items(COUNT, |_| json!("not a label"));
    let selector = json!({ "matchExpressions": [{ "key": "k".repeat(1 << 20), "operator": "In", "values": values }] });
    let replica_set = json!({ "metadata": metadata, "spec": { "selector": selector, "template": {} } });
    assert!(in_time("volume mounts", move || create("", "pods", pod)).is_ok());
    assert!(in_time("address families", move || create("", "services", service)).is_err());
    assert!(in_time("selectors", move || create("apps", "replicasets", replica_set)).is_err());
    let owner = |number| json!({ "apiVersion": "v1", "kind": "A", "name": "a", "uid": format!("{number}"), "controller": true });
    let owned = json!({ "metadata": { "name": "a", "namespace": "b", "ownerReferences": items(COUNT, owner) } });
    let errors = in_time("owners", move || {
        let registry = kinds::registry();
        crate::metadata::validate_create(registry.get("", "v1", "configmaps").unwrap(), &owned)
    });
    assert_eq!(errors.len(), 1);
}

#[test]
fn pod_updates() {
    const COUNT: usize = 30_000;
    let statuses = items(COUNT, |number| json!({ "name": number.to_string(), "state": { "terminated": { "exitCode": 0 } } }));
    let tolerations = items(COUNT, |number| json!({ "key": number.to_string(), "operator": "Exists" }));
    let pod = json!({
        "metadata": { "name": "a", "namespace": "b" },
        "spec": { "restartPolicy": "Never", "containers": [{ "name": "c", "image": "i" }], "tolerations": tolerations },
        "status": { "containerStatuses": statuses },
    });
    for part in [Part::Main, Part::Status] {
        let pod = pod.clone();
        let changed = in_time("a change of a pod", move || {
            let registry = kinds::registry();
            let behaviour = &registry.get("", "v1", "pods").unwrap().behaviour;
            let stored = behaviour.create(pod.clone()).unwrap();
            let stored = json!({ "metadata": stored["metadata"], "spec": stored["spec"], "status": pod["status"] });
            behaviour.update(stored.clone(), &stored, part)
        });
        assert!(changed.is_ok(), "{part:?}");
    }
}

#[test]
fn rows_of_tables() {
    const COUNT: usize = 30_000;
    let addresses = items(COUNT, |_| json!({ "ip": "10.0.0.1" }));
    let ports = items(COUNT, |_| json!({ "port": 1 }));
    let endpoints = json!({ "subsets": [{ "addresses": addresses, "ports": ports }] });
    let row = in_time("endpoints", move || {
        let registry = kinds::registry();
        let resource = registry.get("", "v1", "endpoints").unwrap();
        resource.behaviour.row(&endpoints, jiff::Timestamp::UNIX_EPOCH)
    });
    assert_eq!(row[1], "10.0.0.1:1,10.0.0.1:1,10.0.0.1:1 + 899999997 more...");
}

#[test]
fn selectors() {
    let text = |count: usize| (0..count).map(|number| format!("x{number}!=1")).collect::<Vec<_>>().join(",");
    assert!(LabelSelector::parse(&text(250)).is_ok() && FieldSelector::parse(&text(250)).is_ok());
    assert!(LabelSelector::parse(&text(251)).is_err() && FieldSelector::parse(&text(251)).is_err());
}

#[test]
fn a_status_contains_at_most_a_hundred_errors() {
    let errors = vec![crate::field::FieldError::required("a", ""); 250];
    let status = Status::invalid_kind("", "Pod", "a", &errors);
    assert_eq!(status.details.unwrap().causes.len(), 100);
    assert!(status.message.ends_with("a: Required value, and 150 more]"), "{}", status.message);
}
