//! What a comparison with kube-apiserver cannot show about field ownership: times, changing schemas, huge and random input.

use std::sync::Arc;

use jiff::Timestamp;
use proptest::prelude::*;
use serde_json::{Value, json};
use trireme_schema::{
    json::Json,
    managed::{ApplyError, FieldManager, MANAGED_FIELDS, OnConflict, OtherVersions, restore_times_if_unchanged},
    parse::parse_applied,
    types::{self, Field, MapType, Struct, StructRef, Type},
};

struct Kind(Type);

impl OtherVersions for Kind {
    fn object_type(&self, _: &str) -> Option<&Type> {
        None
    }

    fn translate(&self, _: &Value, _: &str, _: &str) -> Value {
        unreachable!("there is one version")
    }
}

impl Kind {
    fn with_spec(value_type: Type) -> Self {
        let fields = vec![Field { name: "spec".into(), value_type, ..Field::default() }];
        Self(Type::Struct(StructRef::Custom(Arc::new(Struct { fields, preserves_unknown: true, ..Struct::default() }))))
    }

    fn manager<'a>(&'a self, name: &'a str, second: i64) -> FieldManager<'a> {
        let (now, reset_fields) = (Timestamp::from_second(second).unwrap(), &[]);
        FieldManager {
            name,
            subresource: "",
            api_version: "v1",
            kind: "K",
            object_type: &self.0,
            reset_fields,
            versions: self,
            now,
        }
    }
}

fn object(spec: Value) -> Value {
    json!({ "apiVersion": "v1", "kind": "K", "metadata": { "name": "a" }, "spec": spec })
}

fn update(manager: FieldManager, live: Option<&Value>, spec: Value) -> Value {
    let mut new = object(spec);
    manager.update(live, &mut new);
    new
}

fn apply(manager: FieldManager, live: Option<&Value>, spec: Value) -> Result<Value, ApplyError> {
    manager.apply(live, &object(spec), OnConflict::Refuse)
}

/// `manager@second` for each entry.
fn times(object: &Value) -> Vec<String> {
    let second = |entry: &Value| entry["time"].time().map_or(String::new(), |time| time.as_second().to_string());
    object.at(MANAGED_FIELDS).items().iter().map(|entry| format!("{}@{}", entry["manager"].text(), second(entry))).collect()
}

#[test]
fn an_entry_has_the_time_of_its_last_change_and_appliers_come_first() {
    let kind = Kind(Type::Any);
    let live = update(kind.manager("b", 1), None, json!({ "x": 1, "gone": 1 }));
    let live = update(kind.manager("a", 2), Some(&live), json!({ "x": 1, "gone": 1, "y": 1 }));
    let live = update(kind.manager("b", 3), Some(&live), json!({ "x": 1.0, "y": 1 }));
    let live = apply(kind.manager("c", 4), Some(&live), json!({ "z": 1 })).unwrap();
    assert_eq!(times(&live), ["c@4", "b@1", "a@2"]);
    assert_eq!(apply(kind.manager("c", 5), Some(&live), json!({ "z": 1 })).unwrap(), live);

    let mut changed = apply(kind.manager("c", 6), Some(&live), json!({ "z": 2 })).unwrap();
    restore_times_if_unchanged(&live, &mut changed);
    assert_eq!(times(&changed)[0], "c@6");
    changed.set("spec.z", 1);
    restore_times_if_unchanged(&live, &mut changed);
    assert_eq!(changed, live);
}

#[test]
fn the_oldest_of_more_than_ten_updaters_are_merged() {
    let (kind, mut spec, mut live) = (Kind(Type::Any), json!({}), None);
    for second in 1..=12 {
        let name = format!("m{second}");
        spec.set(&name, 1);
        live = Some(update(kind.manager(&name, second), live.as_ref(), spec.clone()));
    }
    let live = live.unwrap();
    assert_eq!((times(&live).len(), times(&live)[..2].join(" ").as_str()), (10, "ancient-changes@3 m4@4"));
    assert_eq!(live.at(MANAGED_FIELDS)[0]["fieldsV1"], json!({ "f:spec": { ".": {}, "f:m1": {}, "f:m2": {}, "f:m3": {} } }));
}

#[test]
fn the_owner_of_an_entry_owns_the_map_once_it_is_atomic() {
    let [granular, atomic] =
        [false, true].map(|is_atomic| Kind::with_spec(Type::Map(Arc::new(MapType { value: Type::Any, is_atomic }))));
    let live = apply(granular.manager("a", 1), None, json!({ "x": 1 })).unwrap();
    assert!(apply(granular.manager("b", 2), Some(&live), json!({ "y": 1 })).is_ok());
    let refused = apply(atomic.manager("b", 2), Some(&live), json!({ "y": 1 })).unwrap_err();
    assert_eq!(refused.to_string(), "Apply failed with 1 conflict: conflict with \"a\": .spec");
}

#[test]
fn duplicate_keys_are_reported_with_their_lines() {
    let parsed = parse_applied(b"\na: [b, b]\nb:\n  a: a # comment\n  a: 2\na:\n  c: 1\n").unwrap();
    assert_eq!(parsed.repeated_keys, ["line 5: key \"a\" already set in map", "line 7: key \"a\" already set in map"]);
}

/// Anything quadratic would run into the time limit of the test.
#[test]
fn long_lists_many_managers_and_deep_values_take_little_time() {
    const COUNT: usize = 10_000;
    let kind = Kind::with_spec(types::named("core.v1.PodSpec").unwrap());
    let variables = |value: &str| (0..COUNT).map(|name| json!({ "name": name.to_string(), "value": value })).collect::<Vec<_>>();
    let spec = |env: Vec<Value>| json!({ "containers": [{ "name": "n".repeat(1 << 17), "env": env }] });
    let live = apply(kind.manager("a", 1), None, spec(variables("1"))).unwrap();
    let refused =
        apply(kind.manager("b", 2), Some(&live), spec(variables("2").into_iter().rev().collect())).unwrap_err().to_string();
    assert!(refused.starts_with("Apply failed with 10000 conflicts") && refused.len() < 2 << 20);
    assert!(!apply(kind.manager("a", 3), Some(&live), spec(Vec::new())).unwrap().at("spec.containers")[0].has("env"));

    let kind = Kind(Type::Any);
    let mut crowded = object((0..COUNT).map(|name| (name.to_string(), 1)).collect());
    for name in 0..COUNT {
        let (manager, fields) = (name.to_string(), json!({ "f:spec": { format!("f:x{name}"): {} } }));
        let entry = json!({ "manager": manager, "operation": "Update", "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": fields });
        crowded.push(MANAGED_FIELDS, entry);
    }
    kind.manager("a", 1).update(None, &mut crowded);
    assert_eq!(times(&crowded).len(), 10);

    let deep = |name: &str| (0..98).fold(json!({ name: 1 }), |inner, _| json!({ "a": inner }));
    let live = apply(kind.manager("a", 1), None, deep("x")).unwrap();
    assert_eq!(apply(kind.manager("a", 2), Some(&live), deep("y")).unwrap()["spec"], deep("y"));
}

fn any_value(keys: &'static str) -> impl Strategy<Value = Value> {
    prop_oneof![Just(Value::Null), (0..2).prop_map(Value::from), "[ab]".prop_map(Value::from)].prop_recursive(
        4,
        24,
        3,
        move |inner| {
            prop_oneof![
                1 => proptest::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
                3 => proptest::collection::btree_map(keys, inner, 0..3).prop_map(Value::from_iter),
            ]
        },
    )
}

proptest! {
    #[test]
    fn after_a_forced_apply_another_manager_can_share_the_fields(old in any_value("[a-c]"), new in any_value("[a-c]")) {
        let kind = Kind(Type::Any);
        let live = update(kind.manager("a", 1), None, old);
        let forced = kind.manager("b", 2).apply(Some(&live), &object(new.clone()), OnConflict::Force).unwrap();
        prop_assert_eq!(&apply(kind.manager("b", 3), Some(&forced), new.clone()).unwrap(), &forced);
        prop_assert_eq!(&apply(kind.manager("c", 3), Some(&forced), new).unwrap()["spec"], &forced["spec"]);
    }

    #[test]
    fn nothing_panics_on_values_and_field_sets_that_do_not_fit_the_type(
        specs in proptest::collection::vec(any_value("containers|name|ports|nodeSelector"), 3),
        fields in any_value(r#"\.|f:containers|f:ports|k:\{"name":"a"\}|v:1|i:0|[kxé]:?"#),
        body in r"[ab:\[\]{}&*, \n-]{0,30}",
    ) {
        let kind = Kind::with_spec(types::named("core.v1.PodSpec").unwrap());
        let mut live = object(specs[0].clone());
        let fields = json!({ "f:spec": fields });
        live.push(MANAGED_FIELDS, json!({ "manager": "a", "operation": "Apply", "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": fields }));
        kind.manager("b", 1).update(None, &mut live);
        let live = update(kind.manager("c", 2), Some(&live), specs[1].clone());
        let _ = apply(kind.manager("a", 3), Some(&live), specs[2].clone());
        let _ = parse_applied(body.as_bytes());
    }
}
