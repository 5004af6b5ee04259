//! Hostile CRDs and custom objects. The API server's tests compare ordinary ones with Kubernetes.

use std::sync::Arc;

use serde_json::{Value, json};
use trireme_kinds::{
    builtin::extensions::status,
    custom,
    registry::{Part, Resource},
};
use trireme_schema::json::Json;

use crate::{
    hostile_input::in_time,
    support::{errors, now, resource, write, yaml},
};

/// A kind whose `spec` has this schema, with one column.
fn define(spec: Value, column: &str) -> Result<Arc<Resource>, String> {
    let mut version =
        json!({ "name": "v1", "served": true, "storage": true, "schema": { "openAPIV3Schema": { "type": "object" } } });
    version.set("schema.openAPIV3Schema.properties.spec", spec);
    version.push("additionalPrinterColumns", json!({ "name": "A", "type": "string", "jsonPath": column }));
    let mut crd = yaml("{metadata: {name: as.a.b}, spec: {group: a.b, scope: Cluster, names: {plural: as, kind: A}}}");
    crd.push("spec.versions", version);
    let mut crd = write(resource("apiextensions.k8s.io", "customresourcedefinitions"), crd, None, Part::Main)?;
    status::update(&mut crd, &[], now());
    Ok(custom::versions(&crd).unwrap().stored)
}

fn list(items: Value) -> Value {
    json!({ "type": "array", "items": items })
}

fn nested(depth: usize, innermost: Value, wrap: fn(Value) -> Value) -> Value {
    (0..depth).fold(innermost, |inner, _| wrap(inner))
}

fn exponential_defaults() -> Value {
    nested(
        25,
        json!({ "type": "object" }),
        |inner| json!({ "type": "object", "properties": { "a": { "type": "array", "default": [{}, {}, {}], "items": inner } } }),
    )
}

#[test]
fn a_schema_cannot_multiply_the_work_for_an_object() {
    let names: Vec<String> = (0..20_000).map(|number| format!("n{number}")).collect();
    let (objects, long) = (json!(vec![json!({}); 20_000]), "a".repeat(1_000_000));
    let keyed = yaml(
        "{type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k],
          items: {type: object, required: [k], properties: {k: {type: string}}}}",
    );
    let ruled = yaml("{type: integer, x-kubernetes-validations: [{rule: self > 0}]}");
    let large_patterns: Value =
        (0..1000).map(|number| json!({ "pattern": format!("{number}{}", "[ab]{1000}".repeat(20)) })).collect();
    let cases = [
        ("nested defaults", exponential_defaults(), json!({}), "too large"),
        ("a long default", list(json!({ "type": "string", "default": long })), json!(vec![(); 20_000]), "too large"),
        ("required", list(json!({ "type": "object", "not": { "required": names } })), objects, "too many steps"),
        ("allOf", json!({ "type": "string", "allOf": vec![json!({ "minLength": 1 }); 5000] }), json!(long), "too many steps"),
        ("patterns", json!({ "type": "string", "allOf": large_patterns }), json!(long), "too many steps"),
        ("enum", list(json!({ "type": "string", "enum": names })), json!(names), "none"),
        ("a list map", keyed, names.iter().map(|name| json!({ "k": name })).collect(), "none"),
        ("failing rules", list(ruled.clone()), json!(vec![0; 20_000]), "failed rule"),
        ("deep lists", nested(90, ruled, list), nested(90, json!(0), |inner| json!([inner])), "failed rule"),
        (
            "deep alternatives",
            json!({ "type": "integer", "not": nested(90, json!({}), |inner| json!({ "not": inner })) }),
            json!(0),
            "(not)",
        ),
    ];
    for (what, schema, spec, expected) in cases {
        let found = in_time(what, move || {
            let (kind, object) = (define(schema, ".spec").unwrap(), json!({ "metadata": {}, "spec": spec }));
            let created = errors(write(&kind, object.clone(), None, Part::Main));
            if created == "none" || created.contains("failed rule") {
                write(&kind, object.clone(), Some(&object), Part::Main).expect("nothing has changed");
            }
            created
        });
        assert!(found.contains(expected), "{what}: {found:.300}");
    }
}

#[test]
fn a_stored_object_stays_readable_under_any_schema() {
    let read = |schema, spec: Value| {
        let object = json!({ "apiVersion": "a.b/v1", "spec": spec });
        in_time("reading", move || define(schema, ".spec").unwrap().behaviour.convert(object, "a.b/v1").unwrap()["spec"].take())
    };
    assert!(read(exponential_defaults(), json!({})).to_string().len() < 4 << 20);
    let embedded = yaml("{type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}");
    assert_eq!(read(embedded, yaml("{kind: 1, metadata: {name: a, labels: 1}}")), yaml("{metadata: {name: a}}"));
}

#[test]
fn no_path_of_a_column_takes_long_or_panics() {
    let repeated = ["[0,0]", "..", "[?(", "['", "[*]"].map(|step| step.repeat(800));
    for path in
        repeated.into_iter().chain(["[::0]", "[-9223372036854775808]", "[1:0]", "[?()]", "[?(=)]", "\\ä["].map(String::from))
    {
        let kind = define(json!({ "type": "object" }), &format!(".spec{path}.missing")).unwrap();
        let object = json!({ "spec": nested(90, json!(0), |inner| json!([inner])) });
        assert!(in_time(&path, move || kind.behaviour.row(&object, now()))[1..].iter().all(Value::is_null), "{path}");
    }
}
