//! Input of a few megabytes that takes quadratic time or gigabytes of memory if it is handled carelessly. Every client that may
//! write an object can send it. Each must be processed in a fraction of a second.

use std::{fmt::Write, sync::mpsc, thread, time::Duration};

use serde_json::{Value, json};
use trireme_kinds::{metadata, registry::Part, status::Status, validation::Findings};
use trireme_primitives::{
    field::FieldError,
    selector::{FieldSelector, LabelSelector},
};
use trireme_schema::{
    json::Json,
    parse::{DecodeError, NESTED_LIMIT, SIZE_LIMIT_BYTES, has_too_many_nested, parse_json, parse_yaml},
    patch::{json_patch, strategic_merge_patch},
    types,
};

use super::support::{errors, now, resource, update, write};

/// Far more than a busy machine needs, and far less than quadratic time.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the work on a separate thread, so that the test fails after the timeout even if the work would take hours.
pub fn in_time<T: Send + 'static>(what: &str, work: impl FnOnce() -> T + Send + 'static) -> T {
    let (sender, done) = mpsc::channel();
    thread::spawn(move || sender.send(work()));
    done.recv_timeout(TIMEOUT).unwrap_or_else(|error| panic!("{what}: {error}"))
}

fn create(group: &str, plural: &str, object: Value) -> Result<Value, String> {
    write(resource(group, plural), object, None, Part::Main)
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
    assert_eq!(in_time("repeated keys in YAML", move || parse_yaml(yaml.as_bytes()).unwrap().repeated_keys).len(), 100);
}

#[test]
fn unknown_fields() {
    let fields: serde_json::Map<String, Value> = (0..200_000).map(|number| (format!("x{number}"), json!(0))).collect();
    let unknown =
        in_time("unknown fields", move || resource("", "nodes").behaviour.decode(&mut json!({ "spec": fields })).unwrap());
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
        let node_type = types::of_kind("v1", "Node").unwrap();
        for (patch, pointer, expected) in steps {
            node = strategic_merge_patch(&node_type, &node, &patch).unwrap();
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
    assert!(in_time("address families", move || create("", "services", service)).unwrap_err().contains("spec.ipFamilies"));
    assert!(in_time("selectors", move || create("apps", "replicasets", replica_set)).unwrap_err().contains("spec.selector"));
    let owner = |number| json!({ "apiVersion": "v1", "kind": "A", "name": "a", "uid": format!("{number}"), "controller": true });
    let owned = json!({ "metadata": { "name": "a", "namespace": "b", "ownerReferences": items(COUNT, owner) } });
    let errors = in_time("owners", move || {
        let findings = Findings::default();
        metadata::validate(resource("", "configmaps"), &findings.root(&owned), None);
        findings.into_result().unwrap_err()
    });
    assert_eq!(errors.len(), 1);
}

#[test]
fn lists_of_a_pod_that_refer_to_each_other() {
    const COUNT: usize = 20_000;
    let named = |prefix: &str| items(COUNT, |number| json!({ "name": format!("{prefix}{number}"), "resourceClaimName": "a" }));
    let spread = |key: usize| json!({ "maxSkew": 1, "topologyKey": key.to_string(), "whenUnsatisfiable": "DoNotSchedule" });
    let mut keyed = spread(0);
    keyed.set("labelSelector", json!({}));
    keyed.set("matchLabelKeys", vec!["a"; COUNT]);
    let cases = [
        (json!({}), json!({ "ports": items(COUNT, |_| json!({ "containerPort": 1 })) }), "none"),
        (json!({ "topologySpreadConstraints": items(COUNT, spread) }), json!({}), "none"),
        (json!({ "topologySpreadConstraints": [keyed] }), json!({}), "may not have more than 10000 matchLabelKeys"),
        (json!({ "resourceClaims": named("a") }), json!({ "resources": { "claims": named("b") } }), "Not found"),
    ];
    for (mut spec, mut container, expected) in cases {
        container.set("name", "c");
        container.set("image", "i");
        spec.push("containers", container);
        let pod = json!({ "metadata": { "name": "a", "labels": { "a": "b" } }, "spec": spec });
        let found = errors(in_time(expected, move || create("", "pods", pod)));
        assert!(found.contains(expected) && found.len() < 1 << 20, "{found:.200}");
    }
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
            let mut stored = create("", "pods", pod.clone()).unwrap();
            stored.copy_from(&pod, "status");
            let mut new = stored.clone();
            new.set("spec.activeDeadlineSeconds", 1);
            update("", "pods", new, &stored, part)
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
    let row = in_time("endpoints", move || resource("", "endpoints").behaviour.row(&endpoints, now()));
    assert_eq!(row[1], "10.0.0.1:1,10.0.0.1:1,10.0.0.1:1 + 899999997 more...");
}

#[test]
fn selectors() {
    let text = |count: usize| (0..count).map(|number| format!("x{number}!=1")).collect::<Vec<_>>().join(",");
    assert!(LabelSelector::parse(&text(250)).is_ok() && FieldSelector::parse(&text(250)).is_ok());
    assert!(LabelSelector::parse(&text(251)).is_err_and(|error| error.to_string().contains("more than 250 requirements")));
    assert!(FieldSelector::parse(&text(251)).is_err_and(|error| error.to_string().contains("more than 250 requirements")));
}

#[test]
fn a_status_contains_at_most_a_thousand_errors() {
    let errors = vec![FieldError::required("a", ""); 1150];
    let status = Status::invalid_kind("", "Pod", "a", &errors);
    assert_eq!(status.details.unwrap().causes.len(), 1000);
    assert!(status.message.ends_with("a: Required value, and 150 more]"), "{}", status.message);
}

#[test]
fn long_lists_beside_long_names() {
    let (long, names) = ("a".repeat(1 << 20), items(100_000, |number| json!(format!("{number:x}/*"))));
    let named = items(50_000, |number| json!({ "name": format!("{number:x}") }));
    let service = json!({ "service": { "path": "/".repeat(1 << 18) } });
    let device = json!({ "bindingConditions": names, "bindingFailureConditions": names });
    let policy = json!({ "metadata": { "name": long }, "spec": { "auditAnnotations": named } });
    let claim = json!({ "spec": { "devices": { "requests": [{ "name": long, "firstAvailable": named }] } } });
    let webhooks = json!({ "webhooks": [{ "clientConfig": service, "rules": [{ "resources": names }] }] });
    for (group, plural, object) in [
        ("admissionregistration.k8s.io", "validatingwebhookconfigurations", webhooks),
        ("admissionregistration.k8s.io", "validatingadmissionpolicies", policy),
        ("resource.k8s.io", "resourceclaims", claim),
        ("resource.k8s.io", "resourceslices", json!({ "spec": { "devices": [device] } })),
        ("certificates.k8s.io", "certificatesigningrequests", json!({ "spec": { "request": long, "usages": names } })),
    ] {
        let errors = in_time(plural, move || create(group, plural, object)).unwrap_err();
        assert!(errors.len() < SIZE_LIMIT_BYTES, "{plural}");
    }
}
