//! Translates the cloud disks that Kubernetes once mounted itself into volumes of their CSI drivers. The drivers and their sidecars
//! translate too, so the handles and attributes must be those of `k8s.io/csi-translation-lib`.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{
    AWSElasticBlockStoreVolumeSource, AzureDiskVolumeSource, AzureFilePersistentVolumeSource, CSIPersistentVolumeSource,
    CinderPersistentVolumeSource, GCEPersistentDiskVolumeSource, PersistentVolume, PersistentVolumeSpec, SecretReference, Volume,
};
use kube::ResourceExt;
use trireme_controlloop::meta::name;

use super::topology::{BETA_ZONE, ZONE, ZONE_SEPARATOR, translate_regions_and_zones, translate_zones};

const AWS_DRIVER: &str = "ebs.csi.aws.com";
const AZURE_DISK_DRIVER: &str = "disk.csi.azure.com";
const AZURE_FILE_DRIVER: &str = "file.csi.azure.com";
const CINDER_DRIVER: &str = "cinder.csi.openstack.org";
const GCE_DRIVER: &str = "pd.csi.storage.gke.io";
const PORTWORX_DRIVER: &str = "pxd.portworx.com";
const VSPHERE_DRIVER: &str = "csi.vsphere.vmware.com";

/// Sorted, as in the annotation `storage.alpha.kubernetes.io/migrated-plugins` of a CSINode, which joins them with commas.
pub const MIGRATED_PLUGINS: [&str; 7] = [
    "kubernetes.io/aws-ebs",
    "kubernetes.io/azure-disk",
    "kubernetes.io/azure-file",
    "kubernetes.io/cinder",
    "kubernetes.io/gce-pd",
    "kubernetes.io/portworx-volume",
    "kubernetes.io/vsphere-volume",
];
/// In the order of [`MIGRATED_PLUGINS`].
const DRIVERS: [&str; 7] =
    [AWS_DRIVER, AZURE_DISK_DRIVER, AZURE_FILE_DRIVER, CINDER_DRIVER, GCE_DRIVER, PORTWORX_DRIVER, VSPHERE_DRIVER];

type Strings = BTreeMap<String, String>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MigrationError {
    #[error("failed to translate Kubernetes ID to EBS Volume ID Invalid format for AWS volume ({0})")]
    AwsVolumeId(String),
    #[error("failed to get region from zones: zone in unexpected format, expected: {{locale}}-{{region}}-{{zone}}, got: {0}")]
    GceZone(String),
    #[error("failed to get region from zones: multiple or no regions gotten from zones, got: {0}")]
    GceRegions(String),
    #[error("kind({0}) is not supported in csi migration")]
    AzureDiskKind(String),
    #[error("could not find a secret namespace in PersistentVolumeSource or ClaimRef")]
    AzureSecretNamespace,
}

/// The CSI driver that has replaced a plug-in or a provisioner such as `kubernetes.io/aws-ebs`.
pub fn driver_of_plugin(in_tree_name: &str) -> Option<&'static str> {
    MIGRATED_PLUGINS.iter().position(|plugin| *plugin == in_tree_name).map(|index| DRIVERS[index])
}

/// The CSI driver that serves a volume of a migrated type.
pub fn driver_of_migrated(spec: &PersistentVolumeSpec) -> Option<&'static str> {
    let is_set = [
        spec.aws_elastic_block_store.is_some(),
        spec.azure_disk.is_some(),
        spec.azure_file.is_some(),
        spec.cinder.is_some(),
        spec.gce_persistent_disk.is_some(),
        spec.portworx_volume.is_some(),
        spec.vsphere_volume.is_some(),
    ];
    is_set.iter().position(|is_set| *is_set).map(|index| DRIVERS[index])
}

/// The spec with `csi` in place of its source, or `None` if the type is not migrated. Prefer [`translate_object`], which also sees
/// the annotations with Portworx's Secret and Azure's resource group.
pub fn translate_volume(
    name: &str,
    spec: &PersistentVolumeSpec,
    labels: &BTreeMap<String, String>,
) -> Option<Result<PersistentVolumeSpec, MigrationError>> {
    driver_of_migrated(spec)?;
    Some(translate(name, spec.clone(), labels, &Strings::new()))
}

/// Like [`translate_volume`], for a whole PersistentVolume.
pub fn translate_object(volume: &PersistentVolume) -> Option<Result<PersistentVolumeSpec, MigrationError>> {
    let spec = volume.spec.as_ref()?;
    driver_of_migrated(spec)?;
    Some(translate(name(&volume.metadata), spec.clone(), volume.labels(), volume.annotations()))
}

/// A pod's volume as the spec of a CSI volume, or `None` if the type is not migrated.
pub fn translate_inline(volume: &Volume, namespace: &str) -> Option<Result<PersistentVolumeSpec, MigrationError>> {
    let mode_of = |read_only: Option<bool>| if read_only == Some(true) { "ReadOnlyMany" } else { "ReadWriteOnce" };
    let mut mode = "ReadWriteOnce";
    let mut spec = PersistentVolumeSpec::default();
    if let Some(disk) = &volume.aws_elastic_block_store {
        spec.aws_elastic_block_store = Some(disk.clone());
    } else if let Some(disk) = &volume.azure_disk {
        spec.azure_disk = Some(disk.clone());
    } else if let Some(share) = &volume.azure_file {
        mode = "ReadWriteMany";
        spec.azure_file = Some(AzureFilePersistentVolumeSource {
            read_only: share.read_only,
            secret_name: share.secret_name.clone(),
            secret_namespace: Some(if namespace.is_empty() { "default" } else { namespace }.to_owned()),
            share_name: share.share_name.clone(),
        });
    } else if let Some(disk) = &volume.cinder {
        spec.cinder = Some(CinderPersistentVolumeSource {
            fs_type: disk.fs_type.clone(),
            read_only: disk.read_only,
            secret_ref: None,
            volume_id: disk.volume_id.clone(),
        });
    } else if let Some(disk) = &volume.gce_persistent_disk {
        mode = mode_of(disk.read_only);
        spec.volume_mode = Some("Filesystem".to_owned());
        spec.gce_persistent_disk = Some(disk.clone());
    } else if let Some(disk) = &volume.portworx_volume {
        mode = mode_of(disk.read_only);
        spec.portworx_volume = Some(disk.clone());
    } else {
        spec.vsphere_volume = Some(volume.vsphere_volume.clone()?);
    }
    spec.access_modes = Some(vec![mode.to_owned()]);
    Some(translate(&volume.name, spec, &Strings::new(), &Strings::new()))
}

fn translate(
    name: &str,
    mut spec: PersistentVolumeSpec,
    labels: &Strings,
    annotations: &Strings,
) -> Result<PersistentVolumeSpec, MigrationError> {
    if let Some(disk) = spec.aws_elastic_block_store.take() {
        spec.csi = Some(aws_source(disk)?);
        translate_zones(&mut spec, labels, "topology.ebs.csi.aws.com/zone");
    } else if let Some(disk) = spec.azure_disk.take() {
        spec.csi = Some(azure_disk_source(disk)?);
    } else if let Some(share) = spec.azure_file.take() {
        let namespace = share.secret_namespace.clone().or_else(|| spec.claim_ref.as_ref()?.namespace.clone());
        let namespace = namespace.filter(|namespace| !namespace.is_empty()).ok_or(MigrationError::AzureSecretNamespace)?;
        spec.csi = Some(azure_file_source(name, share, namespace, annotations));
    } else if let Some(disk) = spec.cinder.take() {
        spec.csi = Some(source(CINDER_DRIVER, disk.volume_id, disk.fs_type, disk.read_only));
        translate_zones(&mut spec, labels, "topology.cinder.csi.openstack.org/zone");
    } else if let Some(disk) = spec.gce_persistent_disk.take() {
        spec.csi = Some(gce_source(disk, labels)?);
        spec.access_modes = spec.access_modes.as_deref().map(gce_access_modes);
        translate_zones(&mut spec, labels, "topology.gke.io/zone");
    } else if let Some(disk) = spec.portworx_volume.take() {
        spec.csi = Some(with_portworx_secret(source(PORTWORX_DRIVER, disk.volume_id, disk.fs_type, None), annotations));
    } else if let Some(disk) = spec.vsphere_volume.take() {
        let mut csi = source(VSPHERE_DRIVER, disk.volume_path, disk.fs_type, None);
        if let Some(policy) = disk.storage_policy_name.filter(|policy| !policy.is_empty()) {
            set_attribute(&mut csi, "storagepolicyname", policy);
        }
        spec.csi = Some(csi);
        translate_regions_and_zones(&mut spec, labels, "topology.csi.vmware.com/region", "topology.csi.vmware.com/zone");
    }
    Ok(spec)
}

fn source(driver: &str, volume_handle: String, fs_type: Option<String>, read_only: Option<bool>) -> CSIPersistentVolumeSource {
    CSIPersistentVolumeSource { driver: driver.to_owned(), volume_handle, fs_type, read_only, ..Default::default() }
}

fn set_attribute(csi: &mut CSIPersistentVolumeSource, key: &str, value: String) {
    csi.volume_attributes.get_or_insert_default().insert(key.to_owned(), value);
}

/// The id is either `vol-…` or `aws://ZONE/vol-…`.
fn aws_source(disk: AWSElasticBlockStoreVolumeSource) -> Result<CSIPersistentVolumeSource, MigrationError> {
    let mut handle = disk.volume_id.as_str();
    if let Some(address) = handle.strip_prefix("aws://") {
        handle = address.split_once('/').map_or("", |(_zone, path)| path.trim_matches('/'));
        if !handle.starts_with("vol-") || handle.contains('/') {
            return Err(MigrationError::AwsVolumeId(disk.volume_id.clone()));
        }
    }
    let mut csi = source(AWS_DRIVER, handle.to_owned(), disk.fs_type, disk.read_only);
    set_attribute(&mut csi, "partition", disk.partition.unwrap_or(0).to_string());
    Ok(csi)
}

fn azure_disk_source(disk: AzureDiskVolumeSource) -> Result<CSIPersistentVolumeSource, MigrationError> {
    if let Some(kind) = disk.kind.filter(|kind| !kind.eq_ignore_ascii_case("Managed")) {
        return Err(MigrationError::AzureDiskKind(kind));
    }
    let mut csi = source(AZURE_DISK_DRIVER, disk.disk_uri, disk.fs_type.clone(), disk.read_only);
    set_attribute(&mut csi, "kind", "Managed".to_owned());
    if let Some(mode) = disk.caching_mode {
        set_attribute(&mut csi, "cachingmode", mode);
    }
    if let Some(fs_type) = disk.fs_type {
        set_attribute(&mut csi, "fstype", fs_type);
    }
    Ok(csi)
}

fn azure_file_source(
    name: &str,
    share: AzureFilePersistentVolumeSource,
    namespace: String,
    annotations: &Strings,
) -> CSIPersistentVolumeSource {
    let account = share.secret_name.split_once("azure-storage-account-").and_then(|(_, rest)| rest.rsplit_once("-secret"));
    let account = account.map(|(account, _)| account).filter(|account| !account.is_empty()).unwrap_or(&share.secret_name);
    let group = annotations.get("kubernetes.io/azure-file-resource-group").map_or("", String::as_str);
    let handle = format!("{group}#{account}#{}#{name}#{namespace}", share.share_name);
    let mut csi = source(AZURE_FILE_DRIVER, handle, None, share.read_only);
    set_attribute(&mut csi, "sharename", share.share_name);
    csi.node_stage_secret_ref = Some(SecretReference { name: Some(share.secret_name), namespace: Some(namespace) });
    csi
}

fn gce_source(disk: GCEPersistentDiskVolumeSource, labels: &Strings) -> Result<CSIPersistentVolumeSource, MigrationError> {
    let zones = [BETA_ZONE, ZONE].iter().find_map(|key| labels.get(*key).filter(|zones| !zones.is_empty()));
    let location = match zones {
        None => "zones/UNSPECIFIED".to_owned(),
        Some(zones) if zones.contains(ZONE_SEPARATOR) => format!("regions/{}", gce_region(zones)?),
        Some(zone) => format!("zones/{zone}"),
    };
    let handle = format!("projects/UNSPECIFIED/{location}/disks/{}", disk.pd_name);
    let mut csi = source(GCE_DRIVER, handle, disk.fs_type, disk.read_only);
    let partition = disk.partition.filter(|partition| *partition != 0);
    set_attribute(&mut csi, "partition", partition.map(|partition| partition.to_string()).unwrap_or_default());
    Ok(csi)
}

fn gce_region(zones: &str) -> Result<String, MigrationError> {
    let mut regions = BTreeSet::new();
    for zone in zones.split(ZONE_SEPARATOR) {
        match zone.split('-').collect::<Vec<_>>()[..] {
            [locale, region, _] => regions.insert(format!("{locale}-{region}")),
            _ => return Err(MigrationError::GceZone(zone.to_owned())),
        };
    }
    let text = regions.iter().map(String::as_str).collect::<Vec<_>>().join(" ");
    if regions.len() == 1 { Ok(text) } else { Err(MigrationError::GceRegions(text)) }
}

/// The driver takes one mode, and the disks never had several writers.
fn gce_access_modes(modes: &[String]) -> Vec<String> {
    let has = |wanted: &str| modes.iter().any(|mode| mode == wanted);
    let is_read_only = has("ReadOnlyMany") && !has("ReadWriteOnce") && !has("ReadWriteMany");
    vec![if is_read_only { "ReadOnlyMany" } else { "ReadWriteOnce" }.to_owned()]
}

fn with_portworx_secret(csi: CSIPersistentVolumeSource, annotations: &Strings) -> CSIPersistentVolumeSource {
    let name = annotations.get("openstorage.io/auth-secret-name").cloned();
    let namespace = annotations.get("openstorage.io/auth-secret-namespace").cloned();
    let secret = (name.is_some() && namespace.is_some()).then_some(SecretReference { name, namespace });
    CSIPersistentVolumeSource {
        controller_publish_secret_ref: secret.clone(),
        controller_expand_secret_ref: secret.clone(),
        node_stage_secret_ref: secret.clone(),
        node_publish_secret_ref: secret.clone(),
        node_expand_secret_ref: secret,
        ..csi
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn translated(metadata: Value, spec: Value) -> Result<Value, MigrationError> {
        let volume = serde_json::from_value(json!({ "metadata": metadata, "spec": spec })).unwrap();
        translate_object(&volume).unwrap().map(|spec| json!(spec))
    }

    #[test]
    fn each_type_becomes_a_volume_of_its_driver() {
        let secret = json!({ "name": "azure-storage-account-shop-secret", "namespace": "ns" });
        let cases = [
            (
                json!({ "awsElasticBlockStore": { "volumeID": "aws://eu-west-1a/vol-1", "fsType": "xfs" } }),
                json!({ "driver": AWS_DRIVER, "volumeHandle": "vol-1", "fsType": "xfs", "volumeAttributes": { "partition": "0" } }),
            ),
            (
                json!({ "azureDisk": { "diskName": "d", "diskURI": "/disks/d", "kind": "Managed", "cachingMode": "None" } }),
                json!({ "driver": AZURE_DISK_DRIVER, "volumeHandle": "/disks/d",
                        "volumeAttributes": { "kind": "Managed", "cachingmode": "None" } }),
            ),
            (
                json!({ "azureFile": { "secretName": secret["name"], "secretNamespace": "ns", "shareName": "s" } }),
                json!({ "driver": AZURE_FILE_DRIVER, "volumeHandle": "#shop#s#v#ns", "volumeAttributes": { "sharename": "s" },
                        "nodeStageSecretRef": secret }),
            ),
            (
                json!({ "cinder": { "volumeID": "c", "readOnly": true } }),
                json!({ "driver": CINDER_DRIVER, "volumeHandle": "c", "readOnly": true }),
            ),
            (
                json!({ "gcePersistentDisk": { "pdName": "d", "partition": 2 } }),
                json!({ "driver": GCE_DRIVER, "volumeHandle": "projects/UNSPECIFIED/zones/UNSPECIFIED/disks/d",
                        "volumeAttributes": { "partition": "2" } }),
            ),
            (json!({ "portworxVolume": { "volumeID": "p" } }), json!({ "driver": PORTWORX_DRIVER, "volumeHandle": "p" })),
            (
                json!({ "vsphereVolume": { "volumePath": "[a] b", "storagePolicyName": "gold" } }),
                json!({ "driver": VSPHERE_DRIVER, "volumeHandle": "[a] b", "volumeAttributes": { "storagepolicyname": "gold" } }),
            ),
        ];
        for ((spec, csi), plugin) in cases.into_iter().zip(MIGRATED_PLUGINS) {
            assert_eq!(driver_of_plugin(plugin), csi["driver"].as_str());
            assert_eq!(translated(json!({ "name": "v" }), spec.clone()), Ok(json!({ "csi": csi })));
            let mut inline = spec;
            inline["name"] = json!("v");
            let inline = translate_inline(&serde_json::from_value(inline).unwrap(), "ns").unwrap().unwrap();
            assert_eq!(json!(inline.csi), csi);
        }
        assert_eq!(translate_inline(&Volume::default(), "ns"), None);
    }

    #[test]
    fn a_disk_in_two_zones_is_regional() {
        let spec = json!({ "gcePersistentDisk": { "pdName": "d" }, "accessModes": ["ReadOnlyMany", "ReadWriteMany"] });
        let spec = translated(json!({ "labels": { ZONE: "us-east1-b__us-east1-a" } }), spec).unwrap();
        assert_eq!(spec["csi"]["volumeHandle"], "projects/UNSPECIFIED/regions/us-east1/disks/d");
        assert_eq!(spec["accessModes"], json!(["ReadWriteOnce"]));
        let zones = json!({ "key": "topology.gke.io/zone", "operator": "In", "values": ["us-east1-a", "us-east1-b"] });
        assert_eq!(spec["nodeAffinity"]["required"]["nodeSelectorTerms"], json!([{ "matchExpressions": [zones] }]));
    }

    #[test]
    fn an_affinity_wins_over_labels_and_gets_the_key_of_the_driver() {
        let affinity = |zone: &str, region: &str| {
            let expressions = [zone, region].map(|key| json!({ "key": key, "operator": "In", "values": ["a"] }));
            json!({ "required": { "nodeSelectorTerms": [{ "matchExpressions": expressions }] } })
        };
        let old = affinity(BETA_ZONE, "failure-domain.beta.kubernetes.io/region");
        let spec = translated(json!({ "labels": { ZONE: "b" } }), json!({ "cinder": { "volumeID": "c" }, "nodeAffinity": old }));
        assert_eq!(
            spec.unwrap()["nodeAffinity"],
            affinity("topology.cinder.csi.openstack.org/zone", "topology.kubernetes.io/region")
        );
    }

    #[test]
    fn what_no_driver_can_serve_is_refused() {
        let cases = [
            (json!({ "awsElasticBlockStore": { "volumeID": "aws://a/b" } }), MigrationError::AwsVolumeId("aws://a/b".into())),
            (
                json!({ "azureDisk": { "diskName": "d", "diskURI": "u", "kind": "Shared" } }),
                MigrationError::AzureDiskKind("Shared".into()),
            ),
            (json!({ "azureFile": { "secretName": "s", "shareName": "s" } }), MigrationError::AzureSecretNamespace),
            (json!({ "gcePersistentDisk": { "pdName": "d" } }), MigrationError::GceRegions("a-b a-c".into())),
        ];
        for (spec, error) in cases {
            assert_eq!(translated(json!({ "labels": { ZONE: "a-b-1__a-c-1" } }), spec), Err(error));
        }
    }
}
