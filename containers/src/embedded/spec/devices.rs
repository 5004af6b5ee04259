//! Applies what a container's devices add to its configuration.

use std::{
    collections::HashSet,
    hash::Hash,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};

use super::{error::ConfigurationError, inputs::HostInfo};
use crate::embedded::edits::{DeviceEdits, DeviceNode};

/// The edits override the pod's own mounts, as in containerd. Their variables and groups are in the process already.
pub(super) fn apply(configuration: &mut Value, edits: &DeviceEdits, host: &HostInfo) -> Result<(), ConfigurationError> {
    replace(&mut configuration["mounts"], edits.mounts.iter().map(|mount| json!(mount)), destination);
    if !edits.mounts.is_empty()
        && let Some(mounts) = configuration["mounts"].as_array_mut()
    {
        mounts.sort_by_cached_key(|mount| destination(mount).components().count());
    }

    for (name, hook) in &edits.hooks {
        let hooks = &mut configuration["hooks"][name];
        match hooks.as_array_mut() {
            Some(earlier) => earlier.push(json!(hook)),
            None => *hooks = json!([hook]),
        }
    }
    add_nodes(configuration, &edits.nodes, host)
}

fn destination(mount: &Value) -> PathBuf {
    PathBuf::from(mount["destination"].as_str().unwrap_or_default())
}

fn needs_filter(node: &DeviceNode) -> bool {
    !node.permissions.starts_with("rw") || !node.path.starts_with(Path::new("/dev"))
}

/// Adds the nodes, and the permissions to use them.
fn add_nodes(configuration: &mut Value, nodes: &[DeviceNode], host: &HostInfo) -> Result<(), ConfigurationError> {
    if !host.filters_devices
        && let Some(node) = nodes.iter().find(|node| needs_filter(node))
    {
        return Err(ConfigurationError::DeviceNeedsFilter { path: node.path.clone() });
    }
    let user = configuration["process"]["user"].clone();
    let written = nodes.iter().map(|node| {
        json!({
            "path": node.path, "type": node.kind, "major": node.major, "minor": node.minor, "fileMode": node.mode,
            "uid": node.user.map_or(user["uid"].clone(), Value::from), "gid": node.group.map_or(user["gid"].clone(), Value::from),
        })
    });
    let linux = &mut configuration["linux"];
    if !nodes.is_empty() {
        replace(&mut linux["devices"], written, |node| node["path"].as_str().map(PathBuf::from));
    }
    if let Some(rules) = linux["resources"]["devices"].as_array_mut() {
        for node in nodes.iter().filter(|node| !node.permissions.is_empty()) {
            rules.push(
                json!({ "allow": true, "type": node.kind, "major": node.major, "minor": node.minor, "access": node.permissions }),
            );
        }
    }
    Ok(())
}

/// Appends items to a list. Each removes the earlier ones that have its key.
fn replace<K: Eq + Hash>(list: &mut Value, added: impl DoubleEndedIterator<Item = Value>, key: impl Fn(&Value) -> K) {
    let mut keys = HashSet::new();
    let last_first: Vec<Value> = added.rev().filter(|item| keys.insert(key(item))).collect();
    let kept = list.as_array().into_iter().flatten().filter(|item| !keys.contains(&key(item))).cloned();
    *list = kept.chain(last_first.into_iter().rev()).collect();
}
