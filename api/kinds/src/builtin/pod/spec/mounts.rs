//! The volumes that a container uses, as directories or as block devices.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use trireme_schema::json::Json;

use super::scope::Scope;
use crate::validation::{Field, files::has_backstep};

pub fn validate(container: &Field, scope: &Scope) {
    for list in container.given("volumeMounts").iter() {
        mounts(list, container, scope);
    }
    for list in container.given("volumeDevices").iter() {
        devices(list, container, scope);
    }
}

/// Returns a check that a name and a path are not used in the container's other list. As in Kubernetes, only the last path
/// of each volume counts.
fn not_in(container: &Value, list: &str, path_field: &str) -> impl Fn(&Field, &Field) {
    let by_name: HashMap<&str, &str> =
        container[list].items().iter().map(|item| (item["name"].text(), item[path_field].text())).collect();
    let paths: HashSet<&str> = by_name.values().copied().collect();
    move |name, path| {
        if by_name.contains_key(name.text()) {
            name.invalid(format!("must not already exist in {list}"));
        }
        if paths.contains(path.text()) {
            path.invalid(format!("must not already exist as a path in {list}"));
        }
    }
}

fn required_once<'a>(field: &Field<'a>, seen: &mut HashSet<&'a str>) {
    field.require();
    if !seen.insert(field.text()) {
        field.invalid("must be unique");
    }
}

fn mounts(list: &Field, container: &Value, scope: &Scope) {
    let not_a_device = not_in(container, "volumeDevices", "devicePath");
    let mut paths = HashSet::new();
    for mount in list.each() {
        let name = mount.at("name");
        let path = mount.at("mountPath");
        name.require();
        if !scope.volumes.contains_key(name.text()) {
            name.not_found();
        }
        required_once(&path, &mut paths);
        not_a_device(&name, &path);
        let without_index = list.with(mount.value());
        if let Some(path) = without_index.given("subPath") {
            path.descending_path();
        }
        if mount.has("subPath") && mount.has("subPathExpr") {
            mount.at("subPathExpr").invalid("subPathExpr and subPath are mutually exclusive");
        }
        if let Some(path) = without_index.given("subPathExpr") {
            path.descending_path();
        }
        mount_modes(&without_index, container);
    }
}

fn mount_modes(mount: &Field, container: &Value) {
    let propagation = mount.at("mountPropagation");
    let recursive = mount.at("recursiveReadOnly");
    propagation.optional_one_of(&["Bidirectional", "HostToContainer", "None"]);
    if propagation.text() == "Bidirectional" && !container.at("securityContext.privileged").flag() {
        propagation.forbidden("Bidirectional mount propagation is available only to privileged containers");
    }
    recursive.optional_one_of(&["Disabled", "Enabled", "IfPossible"]);
    if matches!(recursive.text(), "Enabled" | "IfPossible") {
        if !mount["readOnly"].flag() {
            recursive.forbidden("may only be specified when readOnly is true");
        }
        if propagation.as_str().is_some_and(|mode| mode != "None") {
            recursive.forbidden("may only be specified when mountPropagation is None or not specified");
        }
    }
}

fn devices(list: &Field, container: &Value, scope: &Scope) {
    let not_a_mount = not_in(container, "volumeMounts", "mountPath");
    let mut names = HashSet::new();
    let mut paths = HashSet::new();
    for device in list.each() {
        let name = device.at("name");
        let path = device.at("devicePath");
        required_once(&name, &mut names);
        match scope.volumes.get(name.text()) {
            None => name.not_found(),
            Some(volume) if volume.has("persistentVolumeClaim") || volume.has("ephemeral") => {}
            Some(_) => name.invalid("can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode"),
        }
        if has_backstep(path.text()) {
            path.invalid("can not contain backsteps ('..')")
        } else {
            required_once(&path, &mut paths)
        }
        not_a_mount(&name, &path);
    }
}
