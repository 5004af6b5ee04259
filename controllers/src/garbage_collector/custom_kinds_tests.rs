//! Kinds that come and go while the controllers run.

use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;
use trireme_controlloop::testing::{FakeApi, Stall};

use crate::{namespace, testing::RunningController};

const CRD: &str = "widgets.example.com";
const SECOND: Duration = Duration::from_secs(1);

/// Defines widgets long after the start, and long before the next regular discovery.
async fn start() -> (FakeApi, RunningController) {
    let api = FakeApi::default();
    let running = RunningController::start(&api, super::NAME, super::start);
    sleep(35 * SECOND).await;
    api.add(json!({"kind": "CustomResourceDefinition", "metadata": {"name": CRD}}));
    (api, running)
}

/// Returns an owner reference to the new object.
fn add(api: &FakeApi, kind: &str, name: &str, owners: &[Value]) -> Value {
    let object = api.add(json!({"kind": kind, "metadata": {"name": name, "namespace": "n", "ownerReferences": owners}}));
    let api_version = if kind == "Widget" { "example.com/v1beta1" } else { "v1" };
    json!({"apiVersion": api_version, "kind": kind, "name": name, "uid": object["metadata"]["uid"]})
}

#[tokio::test(start_paused = true)]
async fn objects_of_a_new_kind_are_collected_or_orphaned_within_a_second() {
    let (api, running) = start().await;
    // So the owners are seen before their dependents.
    api.fail(Method::GET, "/v1beta1/widgets", 500, 1);
    let owners = ["Orphan", "Background"];
    owners.iter().for_each(|name| drop(add(&api, "Widget", name, &[add(&api, "ConfigMap", name, &[])])));
    sleep(SECOND / 100).await;
    owners.iter().for_each(|policy| api.delete("configmaps", policy, policy));
    sleep(SECOND).await;
    assert!(api.list("configmaps").is_empty());
    assert_eq!(owners.map(|name| api.get("widgets", name).is_some()), [true, false]);
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn dependents_go_with_the_crd_of_their_owner() {
    let (api, running) = start().await;
    add(&api, "ConfigMap", "dependent", &[add(&api, "Widget", "owner", &[])]);
    sleep(SECOND).await;
    api.stall("widgets", Stall::Hold);
    api.delete("widgets", "owner", "Background");
    api.delete("customresourcedefinitions", CRD, "Background");
    sleep(SECOND).await;
    assert!(api.list("configmaps").is_empty());
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_owner_whose_version_is_not_served_keeps_its_dependents() {
    let (api, running) = start().await;
    api.fail(Method::GET, "/widgets", 404, usize::MAX);
    add(&api, "ConfigMap", "dependent", &[add(&api, "Widget", "owner", &[])]);
    sleep(100 * SECOND).await;
    assert!(api.get("configmaps", "dependent").is_some());
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_namespace_is_not_finalized_while_a_kind_moves_to_another_version() {
    let api = FakeApi::default();
    let running = RunningController::start(&api, namespace::NAME, namespace::start);
    api.add(json!({"kind": "Namespace", "metadata": {"name": "n"}, "spec": {"finalizers": ["kubernetes"]}}));
    api.add(json!({"kind": "CustomResourceDefinition", "metadata": {"name": CRD}}));
    add(&api, "Widget", "content", &[]);
    api.fail(Method::GET, "/widgets", 404, 1);
    api.delete("namespaces", "n", "Background");
    sleep(SECOND).await;
    assert!(api.list("namespaces").is_empty() && api.list("widgets").is_empty());
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_owner_is_not_removed_while_its_orphans_cannot_be_listed() {
    let (api, running) = start().await;
    api.delete("customresourcedefinitions", CRD, "Background");
    sleep(SECOND).await;
    api.fail(Method::GET, "/widgets", 500, usize::MAX);
    api.add(json!({"kind": "CustomResourceDefinition", "metadata": {"name": CRD}}));
    add(&api, "Widget", "dependent", &[add(&api, "ConfigMap", "owner", &[])]);
    sleep(SECOND).await;
    api.delete("configmaps", "owner", "Orphan");
    sleep(100 * SECOND).await;
    assert!(api.get("configmaps", "owner").is_some());
    running.stop().await;
}
