//! Statuses and bindings leave most of an object as bytes, unless a webhook or a policy names its kind. Both ways store the same.

use std::sync::Arc;

use http::Method;
use proptest::{collection::vec, prelude::*, sample::subsequence, test_runner::TestRunner};
use serde_json::{Value, json};
use trireme_primitives::clock::Clock;
use trireme_schema::json::Json;
use trireme_storage::{
    model::{KeyRange, Operation, RangeRequest, Transaction},
    store::Store,
};

use crate::support::{TestServer, empty_store};

struct StoppedClock;

impl Clock for StoppedClock {
    fn now(&self) -> jiff::Timestamp {
        "2026-01-01T00:00:00Z".parse().unwrap()
    }
}

async fn start() -> TestServer {
    TestServer::configured(empty_store(), |config| config.clock = Arc::new(StoppedClock)).await
}

/// Its webhook is never called.
async fn start_with_webhook() -> TestServer {
    let server = start().await;
    let rule = json!({ "apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*/*"] });
    let webhook = json!({
        "name": "idle.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "clientConfig": { "url": "https://127.0.0.1:1" },
        "objectSelector": { "matchLabels": { "never": "set" } },
        "rules": [rule],
    });
    let configuration = json!({ "metadata": { "name": "idle" }, "webhooks": [webhook] });
    let reply = server.post("/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations", &configuration).await;
    assert_eq!(reply.code, 201, "{}", reply.message());
    server
}

#[derive(Clone, Debug)]
enum Step {
    Bind,
    /// The kind of patch, the manager, and the patch.
    PatchStatus(&'static str, u8, Value),
    /// The stored object with this merge patch.
    ReplaceStatus(u8, Value),
    PatchMain(u8, Value),
}

fn pod_spec() -> impl Strategy<Value = Value> {
    let term = json!({ "topologyKey": "zone", "labelSelector": { "matchLabels": { "app": "a" } } });
    let optional = vec![
        ("volumes", json!([{ "name": "data" }, { "name": "text", "configMap": { "name": "c" } }])),
        ("tolerations", json!([{ "key": "k", "operator": "Exists" }])),
        ("affinity", json!({ "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [term] } })),
        ("topologySpreadConstraints", json!([{ "maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule" }])),
        ("initContainers", json!([{ "name": "init", "image": "app", "args": ["\"spec\":{\"volumes\":0}", "\\", "ü\n"] }])),
        ("resources", json!({ "limits": { "cpu": "2" } })),
        ("hostNetwork", json!(true)),
    ];
    subsequence(optional, 0..=7).prop_map(|chosen| {
        let resources = json!({ "limits": { "cpu": "0.5" } });
        let container = json!({ "name": "main", "image": "app:1", "ports": [{ "containerPort": 80 }], "resources": resources });
        let mut spec = json!({ "containers": [container], "automountServiceAccountToken": false });
        chosen.into_iter().for_each(|(name, value)| spec[name] = value);
        spec
    })
}

/// Some are invalid, and some have no effect.
fn change(kind: &str) -> impl Strategy<Value = Value> + use<> {
    let container = |state: Value| json!({ "status": { "containerStatuses": [{ "name": "main", "state": state }] } });
    let mut changes = vec![
        json!({ "status": { "conditions": [{ "type": "Ready", "status": "True" }] } }),
        json!({ "status": { "conditions": [{ "type": "Other", "status": "False", "message": "\"f:spec\":0" }] } }),
        json!({ "status": { "conditions": null } }),
        json!({ "status": { "observedGeneration": -1 } }),
        json!({ "status": { "observedGeneration": 1, "unknown": 1 } }),
        json!({ "status": { "observedGeneration": "text" } }),
        json!({ "metadata": { "labels": { "new": "label" }, "annotations": { "new": "text" } } }),
        json!({ "metadata": { "managedFields": null }, "status": { "observedGeneration": 2 } }),
        json!({ "spec": { "volumes": null, "template": null }, "status": { "observedGeneration": 3 } }),
    ];
    changes.extend(if kind == "Pod" {
        vec![
            json!({ "status": { "phase": "Running", "podIP": "10.244.0.2" } }),
            container(json!({ "running": {} })),
            container(json!({ "terminated": { "exitCode": 1 } })),
        ]
    } else {
        vec![json!({ "status": { "replicas": 2, "readyReplicas": 1, "numberReady": 1 } }), json!({ "status": { "replicas": 0 } })]
    });
    proptest::sample::select(changes)
}

fn step(kind: &'static str) -> impl Strategy<Value = Step> {
    let algorithm = prop_oneof![Just("merge"), Just("strategic-merge")];
    prop_oneof![
        1 => Just(Step::Bind),
        5 => (algorithm, 0..14_u8, change(kind)).prop_map(|(algorithm, manager, patch)| Step::PatchStatus(algorithm, manager, patch)),
        3 => (0..14_u8, change(kind)).prop_map(|(manager, patch)| Step::ReplaceStatus(manager, patch)),
        2 => (0..14_u8).prop_map(|number| Step::PatchMain(number, json!({ "metadata": { "labels": { format!("l{number}"): "" } } }))),
    ]
}

fn object(kind: &str, name: &str, pod_spec: &Value) -> Value {
    let labels = json!({ "app": "a" });
    let template = json!({ "metadata": { "labels": labels }, "spec": pod_spec });
    let spec =
        if kind == "Pod" { pod_spec.clone() } else { json!({ "selector": { "matchLabels": labels }, "template": template }) };
    json!({ "metadata": { "name": name }, "spec": spec })
}

/// The code and the stored bytes after each step.
async fn history(server: &TestServer, kind: &str, object: &Value, steps: &[Step]) -> Vec<(u16, String)> {
    let (name, plural) = (object.at("metadata.name").text(), format!("{}s", kind.to_lowercase()));
    let (version, group) = if kind == "Pod" { ("api/v1", "core") } else { ("apis/apps/v1", "apps") };
    let collection = format!("/{version}/namespaces/default/{plural}");
    let created = server.post(&collection, object).await;
    assert_eq!(created.code, 201, "{}", created.message());
    let (path, uid) = (format!("{collection}/{name}"), created.json().at("metadata.uid").text().to_owned());
    let mut history = Vec::new();
    for step in steps {
        let reply = match step {
            Step::Bind => {
                let metadata = json!({ "name": name, "annotations": { "by": "test" } });
                server.post(&format!("{path}/binding"), &json!({ "metadata": metadata, "target": { "name": "n" } })).await
            }
            Step::PatchStatus(algorithm, manager, patch) => {
                let headers = [("content-type", &*format!("application/{algorithm}-patch+json"))];
                server.send(Method::PATCH, &format!("{path}/status?fieldManager=m{manager}"), &headers, patch.to_string()).await
            }
            Step::ReplaceStatus(manager, patch) => {
                let current = server.get(&path).await.json();
                let changed = trireme_schema::patch::merge_patch(&current, patch).unwrap();
                server.put(&format!("{path}/status?fieldManager=m{manager}"), &changed).await
            }
            Step::PatchMain(manager, patch) => server.patch(&format!("{path}?fieldManager=m{manager}"), "merge", patch).await,
        };
        history.push((reply.code, stored(server, &format!("/registry/{group}/{plural}/default/{name}")).await.replace(&uid, "")));
    }
    history
}

async fn stored(server: &TestServer, key: &str) -> String {
    let found = server.store.range(RangeRequest::new(KeyRange::prefix(key.to_owned()))).await.unwrap();
    String::from_utf8(found.key_values[0].value.to_vec()).unwrap()
}

#[test]
fn small_writes_store_the_same_bytes_as_whole_ones() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let servers = runtime.block_on(async { [start().await, start_with_webhook().await] });
    let kinds = proptest::sample::select(vec!["Pod", "Pod", "Pod", "ReplicaSet", "Deployment", "DaemonSet", "StatefulSet"]);
    let cases = kinds.prop_flat_map(|kind| (Just(kind), pod_spec(), vec(step(kind), 1..30)));
    let number = std::cell::Cell::new(0);
    let compare = |(kind, pod_spec, steps): (&str, Value, Vec<Step>)| {
        let object = object(kind, &format!("o{}", number.replace(number.get() + 1)), &pod_spec);
        let [small, whole] = servers.each_ref().map(|server| runtime.block_on(history(server, kind, &object, &steps)));
        small.iter().zip(&whole).try_for_each(|(small, whole)| {
            prop_assert_eq!(small, whole);
            Ok(())
        })
    };
    TestRunner::new(ProptestConfig::with_cases(64)).run(&cases, compare).unwrap();
}

/// Decoding removes an unknown field. So the field shows which way a write has taken.
#[tokio::test]
async fn only_a_webhook_makes_a_small_write_decode_the_whole_object() {
    const PODS: &str = "/api/v1/namespaces/default/pods";
    const KEY: &str = "/registry/core/pods/default/web";
    for (server, is_decoded) in [(start().await, false), (start_with_webhook().await, true)] {
        let spec = json!({ "containers": [{ "name": "main", "image": "app" }], "volumes": [{ "name": "data" }] });
        assert_eq!(server.post(PODS, &object("Pod", "web", &spec)).await.code, 201);
        let marked = stored(&server, KEY).await.replace(r#""name":"data""#, r#""name":"data","surplus":1"#);
        server
            .store
            .transact(Transaction { success: vec![Operation::put(KEY, marked)], ..Transaction::default() })
            .await
            .unwrap();

        let binding = json!({ "metadata": { "name": "web" }, "target": { "name": "n" } });
        assert_eq!(server.post(&format!("{PODS}/web/binding"), &binding).await.code, 201);
        let status = format!("{PODS}/web/status");
        let mut running = server.patch(&status, "merge", &json!({ "status": { "phase": "Running" } })).await.json();
        running.set("status.phase", "Succeeded");
        assert_eq!(server.put(&status, &running).await.code, 200);
        assert_eq!(!stored(&server, KEY).await.contains("surplus"), is_decoded);
    }
}
