//! Runs the cases in `devices.yaml`.

use std::{collections::BTreeMap, time::Duration};

use serde::Deserialize;
use serde_json::{Value, json};
use trireme_controlloop::testing::FakeApi;

use super::objects::{consumers, object, results, start_scheduler};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct CaseStep {
    set: BTreeMap<String, Value>,
    /// Method, a part of the path, status code, and how many requests get it.
    fail: Option<(String, String, u16, usize)>,
    seconds: Option<u64>,
    expect: BTreeMap<String, Value>,
}

/// The plural, the name and the path of a field.
fn parts(id: &str) -> (&'static str, &str, Vec<&str>) {
    let mut parts = id.split('/');
    let plural = match parts.next().unwrap() {
        "node" => "nodes",
        "pod" | "events" => "pods",
        "claim" => "resourceclaims",
        "slice" => "resourceslices",
        "class" => "deviceclasses",
        _ => "devicetaintrules",
    };
    (plural, parts.next().unwrap(), parts.collect())
}

fn set(api: &FakeApi, id: &str, value: &Value) {
    match parts(id) {
        (plural, name, path) if !path.is_empty() => {
            api.edit(plural, name, |object| *path.iter().fold(object, |outer, field| &mut outer[*field]) = value.clone());
        }
        (plural, name, _) if value.is_null() => api.delete(plural, name, "Background"),
        _ => api.put(object(id, value)),
    }
}

fn describe_claim(claim: &Value) -> String {
    let text = |result: &Value, field: &str| result[field].as_str().unwrap().to_owned();
    let devices = results(claim).map(|it| format!("{}={}/{}", text(it, "request"), text(it, "pool"), text(it, "device")));
    let mut users = consumers(claim);
    users.sort_unstable();
    let users = (!users.is_empty()).then(|| format!("for {}", users.join(",")));
    devices.chain(users).collect::<Vec<_>>().join(" ")
}

fn describe_pod(pod: &Value) -> String {
    let condition = &pod["status"]["conditions"][0];
    match (pod["spec"]["nodeName"].as_str(), condition["reason"].as_str()) {
        (Some(node), _) => format!("bound to {node}"),
        (None, Some(reason)) => format!("{reason}: {}", condition["message"].as_str().unwrap()),
        (None, None) => "not reported".to_owned(),
    }
}

fn check(api: &FakeApi, case: &str, id: &str, expected: &Value) {
    let (plural, name, path) = parts(id);
    let prefix = name.strip_suffix('*');
    let has_name = |own: &str| prefix.map_or(own == name, |prefix| own.starts_with(prefix));
    let found: Vec<Value> =
        api.list(plural).into_iter().filter(|it| has_name(it["metadata"]["name"].as_str().unwrap())).collect();
    let [object] = &found[..] else { return assert!(found.is_empty() && expected.is_null(), "{case}: {id} is {found:?}") };
    if !path.is_empty() {
        assert_eq!(object.pointer(&format!("/{}", path.join("/"))).unwrap_or(&Value::Null), expected, "{case}: {id}");
    } else if plural == "resourceclaims" {
        assert_eq!(describe_claim(object), *expected, "{case}: {id}");
    } else {
        let events = api.list("events").into_iter().filter(|event| event["involvedObject"]["name"] == name);
        let events: Vec<String> = events.map(|event| event["message"].as_str().unwrap().to_owned()).collect();
        let text = if id.starts_with("events/") { format!("[{}]", events.join("; ")) } else { describe_pod(object) };
        assert!(text.contains(expected.as_str().unwrap()), "{case}: {id} is {text:?} instead of {expected}");
    }
}

fn api_with_nodes() -> FakeApi {
    let api = FakeApi::default();
    for (id, short) in [("node/a", json!({ "zone": "za" })), ("node/b", json!({ "zone": "zb" })), ("class/gpu", json!({}))] {
        api.put(object(id, &short));
    }
    api
}

async fn pass(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

#[tokio::test(start_paused = true)]
async fn all_cases() {
    let text = std::fs::read_to_string("tests/scheduler/devices/devices.yaml").unwrap();
    let cases: BTreeMap<String, Vec<CaseStep>> = trireme_text::yaml::from_str(&text).unwrap();
    // The results must not depend on the tie-breaking.
    for ((name, steps), seed) in cases.iter().flat_map(|case| [(case, 0), (case, 1), (case, 2)]) {
        let api = api_with_nodes();
        let _scheduler = start_scheduler(api.client(), seed);
        for step in steps {
            assert!(!step.expect.is_empty(), "{name}: a step expects nothing");
            if let Some((method, path, code, times)) = &step.fail {
                api.fail(method.parse().unwrap(), path, *code, *times);
            }
            // Each watch has its own pace, so the pods come when the scheduler knows the rest.
            for are_pods in [false, true] {
                pass(1).await;
                step.set.iter().filter(|(id, _)| id.starts_with("pod/") == are_pods).for_each(|(id, value)| set(&api, id, value));
            }
            pass(step.seconds.unwrap_or(30)).await;
            step.expect.iter().for_each(|(id, expected)| check(&api, name, id, expected));
        }
    }
}

fn add_pods(api: &FakeApi, count: usize, short: impl Fn(usize) -> Value) {
    (0..count).for_each(|number| api.put(object(&format!("pod/p{number:03}"), &short(number))));
}

#[tokio::test(start_paused = true)]
async fn a_claim_has_at_most_256_consumers() {
    let api = api_with_nodes();
    api.put(object("node/a", &json!({ "allocatable": { "pods": "300" } })));
    api.put(object("slice/a", &json!({ "devices": 1 })));
    let others = (0..250).map(|number| json!({ "resource": "pods", "name": "other", "uid": format!("{number}") }));
    let status = json!({ "allocation": {}, "reservedFor": others.collect::<Value>() });
    api.put(object("claim/c", &json!({ "status": status })));
    add_pods(&api, 7, |_| json!({ "claims": ["c"] }));
    let _scheduler = start_scheduler(api.client(), 0);
    pass(30).await;
    assert_eq!(consumers(&api.get("resourceclaims", "c").unwrap()).len(), 256);
    check(&api, "full", "pod/p006", &json!("0/2 nodes are available: resourceclaim in use."));
    api.edit("resourceclaims", "c", |claim| drop(claim["status"]["reservedFor"].as_array_mut().unwrap().remove(0)));
    pass(30).await;
    check(&api, "one has left", "pod/p006", &json!("bound to"));
}

#[tokio::test(start_paused = true)]
async fn the_pods_of_a_controller_are_spread_over_the_zones() {
    let api = api_with_nodes();
    api.put(object("node/c", &json!({ "zone": "zb" })));
    api.put(object("node/d", &json!({ "zone": "zb" })));
    ["a", "b", "c", "d"].iter().for_each(|node| api.put(object(&format!("slice/{node}"), &json!({ "devices": 8 }))));
    (0..12).for_each(|number| api.put(object(&format!("claim/c{number}"), &json!({}))));
    add_pods(&api, 12, |number| json!({ "owner": "web", "claims": [format!("c{number}")] }));
    let _scheduler = start_scheduler(api.client(), 0);
    pass(30).await;
    let on = |node: &str| api.list("pods").iter().filter(|pod| pod["spec"]["nodeName"] == node).count();
    assert_eq!((on("a"), on("b") + on("c") + on("d")), (6, 6));
}
