//! Turns the Placements into rules, tells the host's controllers what they select, and watches those objects.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::APIResourceList;
use kube::{
    Api, Client,
    api::{ApiResource, ListParams},
};
use tokio::{sync::Notify, time::sleep};
use trireme_controlloop::error::is_not_found;
use trireme_placement::federation::Selection;

use crate::{
    cache::{Cache, CacheEvent},
    key::{Key, Kind},
    objects::{Placement, RecordedKind},
    rules::{Rules, ServedKind, selected},
    state::{Federation, FederationConfig},
};

const FIRST_LIST_RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How often an invalid Placement is tried again. Its kind may have been defined since.
const RETRY_PAUSE: Duration = Duration::from_secs(3);

/// The valid entries of an invalid Placement count too. A mistake must not start the objects in the host.
fn publish<'a>(config: &FederationConfig, placements: impl Iterator<Item = &'a Placement>) {
    let entries = placements.flat_map(|placement| &placement.spec.objects);
    config.selection.send_replace(Some(Arc::new(Selection(entries.filter_map(|entry| selected(entry).ok()).collect()))));
}

/// With a list of its own, which also works while the kind is not defined.
pub async fn publish_first_selection(config: &FederationConfig) {
    loop {
        match Api::<Placement>::all(config.shared_client.clone()).list(&ListParams::default()).await {
            Ok(placements) => return publish(config, placements.iter()),
            Err(error) if is_not_found(&error) => return publish(config, std::iter::empty()),
            Err(error) => tracing::warn!(%error, "failed to list the Placements; retrying"),
        }
        sleep(FIRST_LIST_RETRY_PAUSE).await;
    }
}

pub async fn run(federation: Arc<Federation>) {
    let has_changed = Arc::new(Notify::new());
    let of_placements = has_changed.clone();
    federation.placements.on_later_change_of(|placement| Some(placement.metadata.generation), move || of_placements.notify_one());
    let mut discovered = HashMap::new();
    loop {
        let mut placements = federation.placements.list();
        placements.sort_by_key(|placement| placement.metadata.creation_timestamp.as_ref().map(|time| time.0));
        publish(&federation.config, placements.iter().map(Arc::as_ref));
        let versions: BTreeSet<&str> =
            placements.iter().flat_map(|placement| &placement.spec.objects).map(|entry| entry.api_version.as_str()).collect();
        discovered.retain(|version: &String, _| versions.contains(version.as_str()));
        for version in versions {
            // After a failure the last response stays, so that a restart of another server changes nothing.
            if let Ok(resources) = discover(&federation.config.shared_client, version).await {
                discovered.insert(version.to_owned(), resources);
            }
        }
        let rules = Rules::new(placements.iter().map(Arc::as_ref), |version, kind| served(discovered.get(version)?, kind));
        let is_complete = rules.invalid.is_empty();
        let is_same_failure = federation.rules.borrow().as_ref().is_some_and(|old| !is_complete && **old == rules);
        if !is_same_failure {
            publish_rules(&federation, rules);
        }
        tokio::select! {
            () = has_changed.notified() => {}
            () = sleep(RETRY_PAUSE), if !is_complete => {}
        }
    }
}

async fn discover(client: &Client, version: &str) -> kube::Result<APIResourceList> {
    if version.contains('/') {
        client.list_api_group_resources(version).await
    } else {
        client.list_core_api_resources(version).await
    }
}

fn served(list: &APIResourceList, kind: &str) -> Option<ServedKind> {
    let found = list.resources.iter().find(|one| one.kind == kind && !one.name.contains('/') && can_watch(&one.verbs))?;
    let recorded = RecordedKind { api_version: list.group_version.clone(), kind: kind.to_owned(), plural: found.name.clone() };
    let has_status = list.resources.iter().any(|one| one.name == format!("{}/status", found.name));
    Some(ServedKind { resource: recorded.resource(), is_namespaced: found.namespaced, has_status })
}

fn can_watch(verbs: &[String]) -> bool {
    verbs.iter().any(|verb| verb == "watch")
}

fn publish_rules(federation: &Federation, rules: Rules) {
    let mut sources = HashMap::new();
    for entry in rules.rules.iter().flat_map(|rule| &rule.selected) {
        let kind = Kind::new(&entry.group, &entry.kind);
        let resource = &rules.kinds[&kind].resource;
        sources.entry((kind, entry.namespace.clone())).or_insert_with_key(|scope| {
            let running = federation.sources.read().get(scope).filter(|cache| cache.resource == *resource).cloned();
            running.unwrap_or_else(|| watch(federation, resource.clone(), &entry.namespace))
        });
    }
    *federation.sources.write() = sources;
    federation.rules.send_replace(Some(Arc::new(rules)));
    federation.plan_all();
}

fn watch(federation: &Federation, resource: ApiResource, namespace: &str) -> Arc<Cache> {
    let kind = Kind::of(&resource);
    let queue = federation.queue.clone();
    let report_needed = federation.report_needed.clone();
    Cache::start(&federation.config.shared_client, resource, namespace, ListParams::default(), move |event| {
        let add = |object| queue.add(Key { kind: kind.clone(), object });
        match event {
            CacheEvent::Changed(object) => add(object),
            CacheEvent::Listed(objects) => {
                for object in objects {
                    add(object);
                }
            }
        }
        report_needed.notify_one();
    })
}
