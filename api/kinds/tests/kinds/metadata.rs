//! The rules for the metadata of all kinds.

use serde_json::{Value, json};
use trireme_kinds::{metadata, validation::Findings};

use crate::support::resource;

const ANNOTATIONS_LIMIT_BYTES: usize = 256 * 1024;

fn check(plural: &str, object: &Value, old: Option<&Value>) -> Vec<String> {
    let findings = Findings::default();
    metadata::validate(resource("", plural), &findings.root(object), old);
    findings.into_result().err().iter().flatten().map(ToString::to_string).collect()
}

fn created(metadata: Value) -> Vec<String> {
    check("pods", &json!({ "metadata": metadata }), None)
}

#[test]
fn names_and_namespaces() {
    assert_eq!(created(json!({ "name": "a", "namespace": "b", "generateName": "web-" })), Vec::<String>::new());
    assert_eq!(
        created(json!({})),
        ["metadata.name: Required value: name or generateName is required", "metadata.namespace: Required value"]
    );
    let errors = created(json!({ "name": "A", "namespace": "b.c" }));
    assert!(errors[0].starts_with("metadata.name: Invalid value: \"A\": a lowercase RFC 1123 subdomain"), "{errors:?}");
    assert_eq!(errors[1], "metadata.namespace: Invalid value: \"b.c\": must not contain dots");
    let errors = check("nodes", &json!({ "metadata": { "name": "a.b", "namespace": "c" } }), None);
    assert_eq!(errors, ["metadata.namespace: Forbidden: not allowed on this type"]);
    assert_eq!(check("namespaces", &json!({ "metadata": { "name": "a.b" } }), None).len(), 1);
    assert_eq!(check("services", &json!({ "metadata": { "name": "a.b", "namespace": "b" } }), None).len(), 1);
}

#[test]
fn labels_annotations_finalizers_and_owners() {
    let with = |field: &str, value: Value| created(json!({ "name": "a", "namespace": "b", field: value }));
    assert!(with("labels", json!({ "a b": "c" }))[0].starts_with("metadata.labels: Invalid value: \"a b\": name part must"));
    assert!(with("labels", json!({ "a": "c d" }))[0].starts_with("metadata.labels: Invalid value: \"c d\": a valid label"));
    assert_eq!(with("annotations", json!({ "Example.com/A": "any text at all" })), Vec::<String>::new());
    assert_eq!(
        with("annotations", json!({ "a": "x".repeat(ANNOTATIONS_LIMIT_BYTES) })),
        ["metadata.annotations: Too long: may not be more than 262144 bytes"]
    );
    assert_eq!(with("annotations", json!({ "a": "x".repeat(ANNOTATIONS_LIMIT_BYTES - 1) })), Vec::<String>::new());
    assert_eq!(
        with("finalizers", json!(["orphan", "foregroundDeletion"])),
        ["metadata.finalizers: Invalid value: [\"orphan\",\"foregroundDeletion\"]: finalizer orphan and \
             foregroundDeletion cannot be both set"]
    );
    assert_eq!(
        with("ownerReferences", json!([{ "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "", "uid": "" }])),
        [
            "metadata.ownerReferences.name: Invalid value: \"\": must not be empty",
            "metadata.ownerReferences.uid: Invalid value: \"\": must not be empty"
        ]
    );
    let owner = |name: &str| json!({ "apiVersion": "v1", "kind": "X", "name": name, "uid": "u", "controller": true });
    let errors = with("ownerReferences", json!([owner("a"), owner("b")]));
    assert!(errors[0].ends_with("Found \"true\" in references for X/a and X/b"), "{errors:?}");
    assert!(
        with("ownerReferences", json!([{ "apiVersion": "v1", "kind": "Event", "name": "a", "uid": "u" }]))[0]
            .ends_with("/v1, Kind=Event is disallowed from being an owner")
    );
}

#[test]
fn an_update_keeps_the_fields_of_the_server() {
    let old = json!({ "metadata": {
        "name": "a", "namespace": "b", "uid": "1", "creationTimestamp": "2026-01-01T00:00:00Z", "generation": 2,
        "deletionTimestamp": "2026-01-02T00:00:00Z", "finalizers": ["x.y/z"],
    }});
    let mut new = old.clone();
    new["metadata"]["finalizers"] = json!([]);
    assert_eq!(check("pods", &new, Some(&old)), Vec::<String>::new());
    let mut changed = old.clone();
    changed["metadata"]["uid"] = json!("2");
    changed["metadata"]["finalizers"] = json!(["x.y/z", "x.y/new"]);
    assert_eq!(
        check("pods", &changed, Some(&old)),
        [
            "metadata.finalizers: Forbidden: no new finalizers can be added if the object is being deleted, found new \
             finalizers []string{\"x.y/new\"}",
            "metadata.uid: Invalid value: \"2\": field is immutable"
        ]
    );
}

#[test]
fn a_stored_finalizer_needs_no_domain() {
    let pod = json!({ "metadata": { "name": "a", "namespace": "b", "finalizers": ["mine"] } });
    assert_eq!((check("pods", &pod, None).len(), check("pods", &pod, Some(&pod)).len()), (1, 0));
}
