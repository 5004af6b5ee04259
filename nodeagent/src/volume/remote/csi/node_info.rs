//! Keeps the node's CSINode object, and the Node's labels and annotation, equal to what the registered drivers say.

use std::{collections::BTreeMap, time::Duration};

use k8s_openapi::{
    api::{
        core::v1::Node,
        storage::v1::{CSINode, CSINodeDriver, VolumeNodeResources},
    },
    apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams, PostParams},
};
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until};
use trireme_placement::volumes::migration::MIGRATED_PLUGINS;

use super::driver::{CsiDriver, CsiDrivers};
use crate::drivers::error::{DriverError, from_api};

/// Old attachers read the node's ids here.
const NODE_IDS: &str = "csi.volume.kubernetes.io/nodeid";
const MIGRATED: &str = "storage.alpha.kubernetes.io/migrated-plugins";
/// After a restart of the agent, its drivers keep their entries for this long without having registered again.
const RESTART_GRACE: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Never returns.
pub async fn run(drivers: &CsiDrivers) {
    let grace_ends = Instant::now() + RESTART_GRACE;
    let mut table = drivers.table.changes();
    let mut node = drivers.host.node.clone();
    let mut seen_drivers: Vec<String> = Vec::new();
    loop {
        let known = node.wait_for(Option::is_some).await.ok().and_then(|node| node.clone());
        let Some(uid) = known.map(|node| node.uid.clone()) else { return };
        table.mark_unchanged();
        let is_in_grace = Instant::now() < grace_ends;
        if is_in_grace {
            seen_drivers.extend(drivers.table.all().iter().map(|driver| driver.name.clone()));
        }
        let may_return = |name: &str| is_in_grace && !seen_drivers.iter().any(|seen| seen == name);
        let waits_for_driver = match update(drivers, &uid, may_return).await {
            Ok(waits_for_driver) => waits_for_driver,
            Err(error) => {
                tracing::warn!(%error, "failed to update the CSINode; retrying");
                sleep(RETRY_DELAY).await;
                continue;
            }
        };
        let new_node = async { drop(node.wait_for(|node| node.as_ref().is_some_and(|node| node.uid != uid)).await) };
        tokio::select! {
            _ = table.changed() => {}
            () = new_node => {}
            () = sleep_until(grace_ends), if waits_for_driver => {}
        }
    }
}

/// Returns whether an entry was kept for a driver that `may_return`.
async fn update(drivers: &CsiDrivers, node_uid: &str, may_return: impl Fn(&str) -> bool) -> Result<bool, DriverError> {
    let name = &drivers.host.node_name;
    let objects: Api<CSINode> = Api::all(drivers.host.client.clone());
    let mut stored = from_api("get the CSINode", objects.get_opt(name)).await?;
    let mut entries = Vec::new();
    for driver in drivers.table.all() {
        // A Node that has registered again has lost the labels.
        if let Err(error) = drivers.label_node(&driver).await {
            tracing::warn!(driver = driver.name, %error, "failed to label the Node");
        }
        entries.push(entry(&driver));
    }
    let old = stored.as_ref().map(|object| object.spec.drivers.clone()).unwrap_or_default();
    let kept: Vec<CSINodeDriver> = old.iter().filter(|entry| may_return(&entry.name)).cloned().collect();
    let waits_for_driver = !kept.is_empty();
    entries.extend(kept);
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    entries.dedup_by(|one, other| one.name == other.name);
    if entries != old {
        annotate_node(drivers, &entries).await?;
    }
    // Only the limit of an entry may change. An entry with another id or topology must first be removed.
    let is_changeable = |new: &CSINodeDriver| {
        let same_name = old.iter().find(|old| old.name == new.name);
        same_name.is_none_or(|old| old.node_id == new.node_id && old.topology_keys == new.topology_keys)
    };
    for step in [entries.iter().filter(|entry| is_changeable(entry)).cloned().collect(), entries.clone()] {
        let wanted = with_entries(stored.clone().unwrap_or_default(), name, node_uid, step);
        let options = PostParams::default();
        stored = Some(match stored {
            Some(stored) if stored == wanted => stored,
            Some(_) => from_api("update the CSINode", objects.replace(name, &options, &wanted)).await?,
            None => from_api("create the CSINode", objects.create(&options, &wanted)).await?,
        });
    }
    Ok(waits_for_driver)
}

fn entry(driver: &CsiDriver) -> CSINodeDriver {
    let keys: Vec<String> = driver.topology().into_keys().collect();
    let info = driver.info.lock();
    let count = Some(i32::try_from(info.max_volumes_per_node.max(0)).unwrap_or(i32::MAX)).filter(|count| *count > 0);
    CSINodeDriver {
        name: driver.name.clone(),
        node_id: info.node_id.clone(),
        topology_keys: Some(keys).filter(|keys| !keys.is_empty()),
        allocatable: count.map(|count| VolumeNodeResources { count: Some(count) }),
    }
}

fn with_entries(mut object: CSINode, name: &str, node_uid: &str, entries: Vec<CSINodeDriver>) -> CSINode {
    let mut migrated = MIGRATED_PLUGINS;
    migrated.sort_unstable();
    object.annotations_mut().insert(MIGRATED.to_owned(), migrated.join(","));
    object.metadata.name = Some(name.to_owned());
    object.metadata.owner_references = Some(vec![OwnerReference {
        api_version: "v1".to_owned(),
        kind: "Node".to_owned(),
        name: name.to_owned(),
        uid: node_uid.to_owned(),
        ..OwnerReference::default()
    }]);
    object.spec.drivers = entries;
    object
}

async fn annotate_node(drivers: &CsiDrivers, entries: &[CSINodeDriver]) -> Result<(), DriverError> {
    let ids: BTreeMap<&str, &str> = entries.iter().map(|entry| (entry.name.as_str(), entry.node_id.as_str())).collect();
    let text = (!ids.is_empty()).then(|| json!(ids).to_string());
    let patch = Patch::Merge(json!({ "metadata": { "annotations": { NODE_IDS: text } } }));
    let nodes: Api<Node> = Api::all(drivers.host.client.clone());
    from_api("annotate the Node", nodes.patch(&drivers.host.node_name, &PatchParams::default(), &patch)).await.map(drop)
}
