//! The volume sources that pods and PersistentVolumes have in common.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::validation::Field;

pub const ISCSI_NAME_TOO_LONG: &str =
    "Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters if iscsi.initiatorName is specified.";
const HOST_PATH_TYPES: &[&str] =
    &["", "BlockDevice", "CharDevice", "Directory", "DirectoryOrCreate", "File", "FileOrCreate", "Socket"];

static ISCSI_NAME: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"iqn\.[0-9]{4}-[0-9]{2}\.[[:alnum:].-]+:[^,;*&$|[:space:]]+$|^eui.[[:alnum:]]{16}$|^naa.[[:alnum:]]{32}$")
        .expect("a valid pattern")
});

/// What a source is part of.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Owner<'a> {
    Pod,
    PersistentVolume { name: &'a str },
}

fn required_fields(source: &str) -> &'static [&'static str] {
    match source {
        "awsElasticBlockStore" | "cinder" | "portworxVolume" => &["volumeID"],
        "azureDisk" => &["diskName", "diskURI"],
        "azureFile" => &["secretName", "shareName"],
        "cephfs" => &["monitors"],
        "flexVolume" => &["driver"],
        "gcePersistentDisk" => &["pdName"],
        "glusterfs" => &["endpoints", "path"],
        "hostPath" | "local" => &["path"],
        "iscsi" => &["targetPortal"],
        "nfs" => &["server", "path"],
        "photonPersistentDisk" => &["pdID"],
        "rbd" => &["monitors", "image"],
        "scaleIO" => &["gateway", "system", "volumeName"],
        "vsphereVolume" => &["volumePath"],
        _ => &[],
    }
}

/// Validates the source with this field name. `csi` differs too much between the owners, and is left to them.
pub fn validate(name: &str, source: &Field, owner: Owner) {
    for field in required_fields(name) {
        source.at(field).require();
    }
    match name {
        "awsElasticBlockStore" | "gcePersistentDisk" if source.has("partition") => source.at("partition").between(1..=255),
        "azureDisk" => azure_disk(source),
        "azureFile" if source["secretNamespace"] == "" => source.at("secretNamespace").missing(""),
        "cinder" => secret_reference(source, owner),
        "fc" => fibre_channel(source),
        "flexVolume" => flex_options(&source.at("options")),
        "flocker" => flocker(source),
        "glusterfs" if source["endpointsNamespace"] == "" => {
            source.at("endpointsNamespace").invalid("if the endpointnamespace is set, it must be a valid namespace name");
        }
        "glusterfs" => source.at("endpointsNamespace").optional_syntax(names::is_dns1123_label),
        "hostPath" | "local" if !source["path"].is_zero() => {
            source.at("path").no_backsteps();
            source.at("type").one_of(HOST_PATH_TYPES);
        }
        "iscsi" => iscsi(source, owner),
        "nfs" if !source["path"].text().starts_with('/') => source.at("path").invalid("must be an absolute path"),
        "quobyte" => quobyte(source),
        "storageos" => {
            source.at("volumeName").required_syntax(names::is_dns1123_label);
            source.at("volumeNamespace").optional_syntax(names::is_dns1123_label);
            secret_reference(source, owner);
        }
        _ => {}
    }
}

/// The warning for a source that Kubernetes no longer has a driver for.
pub fn deprecation(name: &str) -> Option<&'static str> {
    Some(match name {
        "cephfs" | "rbd" => "deprecated in v1.28, non-functional in v1.31+",
        "flocker" | "quobyte" | "storageos" => "deprecated in v1.22, non-functional in v1.25+",
        "gitRepo" => "deprecated in v1.11, and disabled by default in v1.33+",
        "glusterfs" => "deprecated in v1.25, non-functional in v1.26+",
        "photonPersistentDisk" => "deprecated in v1.11, non-functional in v1.16+",
        "scaleIO" => "deprecated in v1.16, non-functional in v1.22+",
        _ => return None,
    })
}

fn secret_reference(source: &Field, owner: Owner) {
    let Some(secret) = source.given("secretRef") else { return };
    secret.at("name").require();
    if owner != Owner::Pod {
        secret.at("namespace").require();
    }
}

fn azure_disk(disk: &Field) {
    disk.at("cachingMode").one_of(&["None", "ReadOnly", "ReadWrite"]);
    disk.at("kind").one_of(&["Dedicated", "Managed", "Shared"]);
    let (prefix, rest) = match disk["kind"].text() {
        "Managed" => ("/subscriptions/", "{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks/{disk-id}"),
        _ => ("https://", "{account-name}.blob.core.windows.net/{container-name}/{disk-name}.vhd"),
    };
    if !disk["diskURI"].text().starts_with(prefix) {
        disk.at("diskURI").unsupported(&[&format!("{prefix}{rest}")]);
    }
}

fn fibre_channel(source: &Field) {
    let targets = source.at("targetWWNs");
    let lun = source.at("lun");
    match (source.has("targetWWNs"), source.has("wwids")) {
        (false, false) => return targets.missing("must specify either targetWWNs or wwids, but not both"),
        (false, true) => return,
        (true, true) => targets.invalid("targetWWNs and wwids can not be specified simultaneously"),
        (true, false) => {}
    }
    if lun.is_null() { lun.missing("lun is required if targetWWNs is specified") } else { lun.between(0..=255) }
}

fn flex_options(options: &Field) {
    for (key, option) in options.each_entry() {
        let domain = format!(".{}", key.split('/').next().unwrap_or_default().to_lowercase());
        if domain.ends_with(".kubernetes.io") || domain.ends_with(".k8s.io") {
            option.invalid_value(key, "kubernetes.io and k8s.io namespaces are reserved");
        }
    }
}

fn flocker(source: &Field) {
    match (source.has("datasetName"), source.has("datasetUUID")) {
        (false, false) => source.missing("one of datasetName and datasetUUID is required"),
        (true, true) => source.invalid_value("resource", "datasetName and datasetUUID can not be specified simultaneously"),
        _ => {}
    }
    if source["datasetName"].text().contains('/') {
        source.at("datasetName").invalid("must not contain '/'");
    }
}

pub fn iscsi_name_is_too_long(source: &Value, volume_name: &str) -> bool {
    source.has("initiatorName") && volume_name.len() + source["targetPortal"].text().len() >= 64
}

fn iscsi(source: &Field, owner: Owner) {
    let is_name = |name: &str| match name.get(..3) {
        Some("iqn" | "eui" | "naa") if ISCSI_NAME.is_match(name) => Vec::new(),
        prefix if owner != Owner::Pod || matches!(prefix, Some("iqn" | "eui" | "naa")) => vec!["must be valid format".to_owned()],
        _ => vec!["must be valid format starting with iqn, eui, or naa".to_owned()],
    };
    if matches!(owner, Owner::PersistentVolume { name } if iscsi_name_is_too_long(source, name)) {
        source.shown_as("targetportal").with(&source["targetPortal"]).invalid(ISCSI_NAME_TOO_LONG);
    }
    source.at("iqn").required_syntax(is_name);
    source.at("lun").between(0..=255);
    match source.given("secretRef") {
        None if source.has("chapAuthDiscovery") || source.has("chapAuthSession") => source.at("secretRef").missing(""),
        Some(secret) if owner != Owner::Pod && !secret.has("name") => secret.at("name").missing(""),
        _ => {}
    }
    source.shown_as("initiatorname").with(&source["initiatorName"]).optional_syntax(is_name);
}

fn quobyte(source: &Field) {
    let registry = source.at("registry");
    let why = "must be a host:port pair or multiple pairs separated by commas";
    if registry.is_zero() {
        registry.missing(why);
    } else if source["tenant"].text().len() > 64 {
        source.at("tenant").missing("must be a UUID and may not exceed a length of 64 characters");
    } else {
        let invalid = registry.text().split(',').filter(|pair| !pair.rsplit_once(':').is_some_and(|(host, _)| is_host(host)));
        for _ in invalid {
            registry.invalid(why);
        }
    }
    source.at("volume").require();
}

fn is_host(host: &str) -> bool {
    !host.contains([':', '[', ']']) || host.starts_with('[') && host.ends_with(']')
}
