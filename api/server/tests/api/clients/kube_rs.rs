//! kube-rs finds a custom kind by discovery, applies objects of it, and follows them with a watcher.

use futures::{Stream, StreamExt};
use kube::{
    Api, Client, Config, Discovery,
    api::{DeleteParams, DynamicObject, GroupVersionKind, Patch, PatchParams},
    config::{KubeConfigOptions, Kubeconfig},
    runtime::watcher::{self, Event, watcher},
};
use serde_json::json;

use crate::support::program::{Program, STEP_TIMEOUT};

async fn discover_websites(kubectl: &Program) -> Api<DynamicObject> {
    trireme_transport::tls::install_provider();
    let kubeconfig = Kubeconfig::read_from(kubectl.kubeconfig()).unwrap();
    let client =
        Client::try_from(Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await.unwrap()).unwrap();
    let kind = GroupVersionKind::gvk("example.com", "v1", "Website");
    let (resource, capabilities) = Discovery::new(client.clone()).run().await.unwrap().resolve_gvk(&kind).unwrap();
    assert_eq!(capabilities.subresources.len(), 2, "status and scale");
    let (aggregated, _) = Discovery::new(client.clone()).run_aggregated().await.unwrap().resolve_gvk(&kind).unwrap();
    assert_eq!(aggregated, resource);
    Api::default_namespaced_with(client, &resource)
}

async fn apply(websites: &Api<DynamicObject>, params: PatchParams, html: &str) -> kube::Result<DynamicObject> {
    let site =
        json!({ "apiVersion": "example.com/v1", "kind": "Website", "metadata": { "name": "shop" }, "spec": { "html": html } });
    websites.patch("shop", &params, &Patch::Apply(site)).await
}

async fn expect_events(events: &mut (impl Stream<Item = watcher::Result<Event<DynamicObject>>> + Unpin), expected: &[&str]) {
    let describe = |event: watcher::Result<Event<DynamicObject>>| match event.unwrap() {
        Event::Init => None,
        Event::InitDone => Some("listed".to_owned()),
        Event::InitApply(site) | Event::Apply(site) => site.data["spec"]["html"].as_str().map(str::to_owned),
        Event::Delete(_) => Some("deleted".to_owned()),
    };
    let seen = events.map(describe).filter_map(std::future::ready).take(expected.len()).collect::<Vec<_>>();
    assert_eq!(tokio::time::timeout(STEP_TIMEOUT, seen).await.expect("events in time"), expected);
}

#[tokio::test]
async fn kube_rs_discovers_applies_and_watches_a_custom_kind() {
    let kubectl = Program::kubectl().await;
    kubectl.define("operator").await;
    let websites = discover_websites(&kubectl).await;
    for config in [watcher::Config::default(), watcher::Config::default().streaming_lists()] {
        apply(&websites, PatchParams::apply("alice"), "first").await.unwrap();
        let mut events = watcher(websites.clone(), config).boxed();
        expect_events(&mut events, &["first", "listed"]).await;
        let conflict = apply(&websites, PatchParams::apply("bob"), "second").await.unwrap_err().to_string();
        assert!(conflict.contains("conflict with \"alice\": .spec.html"), "{conflict}");
        apply(&websites, PatchParams::apply("bob").force(), "second").await.unwrap();
        assert_eq!(websites.get_metadata("shop").await.unwrap().metadata.generation, Some(2));
        websites.delete("shop", &DeleteParams::default()).await.unwrap();
        expect_events(&mut events, &["second", "deleted"]).await;
    }
}
