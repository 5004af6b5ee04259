//! `iscsi`: logs in with the machine's `iscsiadm`. The volumes of one target share its sessions.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs, io,
    net::{Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
};

use async_trait::async_trait;
use k8s_openapi::api::core::v1::{ISCSIPersistentVolumeSource, Pod};
use trireme_placement::volumes::attachment::exclusive_name;

use super::{
    plugin::{Ownership, PodVolume, RemotePlugin, VolumeLocation, digest, directory_name, wrong_plugin},
    program::Program,
    scsi::{self, SYSFS, attribute},
};
use crate::{
    drivers::{error::DriverError, locks::NamedLocks},
    volume::{VOLUME_DEVICES, mount_point, names_in},
};

const DEFAULT_PORT: u16 = 3260;
/// The kubelet has a directory for each interface.
const INTERFACE_DIR_PREFIX: &str = "iface-";
/// Exit codes of iscsiadm(8).
const SESSION_EXISTS: i32 = 15;
const NOT_FOUND: i32 = 21;
/// The entries of a CHAP Secret are these names after the prefix of their settings.
const CHAP_SETTINGS: [&str; 4] = ["username", "password", "username_in", "password_in"];

#[derive(Default)]
pub struct Iscsi {
    /// By the directory of a target. One volume must not log out while another logs in.
    targets: NamedLocks,
}

#[async_trait]
impl RemotePlugin for Iscsi {
    fn name(&self) -> &'static str {
        "iscsi"
    }

    fn locate(&self, volume: &PodVolume) -> Option<VolumeLocation> {
        let path = scsi::path(volume, "iscsi", &IscsiTarget::of(volume).ok()?.staging);
        Some(VolumeLocation { unique_name: exclusive_name(volume.spec())?, path })
    }

    fn global_map_directory(&self, volume: &PodVolume) -> Option<PathBuf> {
        let target = IscsiTarget::of(volume).ok()?;
        Some(volume.plugin_directory("iscsi").join(VOLUME_DEVICES).join(disk_path(target.source, &target.interface)))
    }

    async fn needs_attaching(&self, _: &PodVolume) -> Result<bool, DriverError> {
        Ok(true)
    }

    async fn stage(&self, volume: &PodVolume, _: &Pod) -> Result<(), DriverError> {
        let target = IscsiTarget::of(volume)?;
        check_names(target.source)?;
        let secret = volume.host.secret_texts(target.source.secret_ref.as_ref()).await?;
        let portals = target.portals().await?;
        {
            let _lock = self.targets.lock(&target.dir.to_string_lossy()).await;
            target.create_interface().await?;
            fs::create_dir_all(&target.staging)?;
            let mut logins = Vec::new();
            for portal in &portals {
                logins.push(target.log_in(*portal, &secret).await);
            }
            // One path is enough to start with.
            logins.into_iter().reduce(Result::or).unwrap_or(Ok(()))?;
        }
        let ISCSIPersistentVolumeSource { iqn, lun, fs_type, .. } = target.source;
        let device = scsi::wait_for_device(|| disks(Path::new(SYSFS), iqn, &portals, Some(*lun))).await;
        let device = device.ok_or_else(|| DriverError::Uncertain(format!("the iSCSI target {iqn} has no disk at LUN {lun}")))?;
        let global_mount = volume.plugin_directory("iscsi").join(disk_path(target.source, &target.interface));
        scsi::stage(volume, &target.staging, &global_mount, device, fs_type.as_deref()).await
    }

    async fn publish(&self, volume: &PodVolume, path: &Path, _: &Pod) -> Result<Ownership, DriverError> {
        scsi::publish(volume, &IscsiTarget::of(volume)?.staging, path).await
    }

    async fn unpublish(&self, volume: &PodVolume, path: &Path) -> Result<(), DriverError> {
        scsi::unpublish(volume, path).await
    }

    async fn unstage(&self, volume: &PodVolume) -> Result<(), DriverError> {
        let target = IscsiTarget::of(volume)?;
        if !target.staging.exists() {
            return Ok(());
        }
        let portals = target.portals().await?;
        scsi::unstage(&target.staging, disks(Path::new(SYSFS), &target.source.iqn, &portals, Some(target.source.lun))).await?;
        let _lock = self.targets.lock(&target.dir.to_string_lossy()).await;
        if names_in(&target.dir)?.len() > 1 {
            return Ok(mount_point::remove_with_entries(&target.staging)?);
        }
        for portal in portals {
            if !serves_other_volume(Path::new(SYSFS), &target.dir, &target.source.iqn, portal)? {
                target.log_out(portal).await?;
            }
        }
        mount_point::remove_with_entries(&target.staging)?;
        Ok(mount_point::remove(&target.dir)?)
    }
}

struct IscsiTarget<'a> {
    source: &'a ISCSIPersistentVolumeSource,
    /// Has a directory for each logical unit in use.
    dir: PathBuf,
    staging: PathBuf,
    /// The name of an `iface` of open-iscsi.
    interface: String,
}

impl<'a> IscsiTarget<'a> {
    fn of(volume: &'a PodVolume) -> Result<Self, DriverError> {
        let source = volume.spec().iscsi.as_ref().ok_or_else(wrong_plugin)?;
        let portal = with_port(&source.target_portal);
        let dir = volume.plugin_directory("iscsi").join(digest(&format!("{portal} {}", source.iqn)));
        let interface = match &source.initiator_name {
            Some(initiator) => format!("trireme-{}", &digest(initiator)[..16]),
            None => source.iscsi_interface.clone().unwrap_or_else(|| "default".to_owned()),
        };
        Ok(Self { source, staging: dir.join(source.lun.to_string()), dir, interface })
    }

    /// With addresses, as the kernel names its sessions.
    async fn portals(&self) -> Result<Vec<SocketAddr>, DriverError> {
        let mut portals = Vec::new();
        for portal in std::iter::once(&self.source.target_portal).chain(self.source.portals.iter().flatten()) {
            let failed = |error| DriverError::Refused(format!("failed to resolve the iSCSI portal {portal:?}: {error}"));
            portals.extend(tokio::net::lookup_host(with_port(portal)).await.map_err(failed)?.next());
        }
        portals.sort_unstable();
        portals.dedup();
        Ok(portals)
    }

    /// Only an interface can have an initiator name of its own.
    async fn create_interface(&self) -> Result<(), DriverError> {
        let Some(initiator) = &self.source.initiator_name else { return Ok(()) };
        if self.source.iscsi_interface.as_deref().is_some_and(|name| name != "default") {
            let text = "initiatorName needs the default iscsiInterface; set iface.initiatorname in that interface instead";
            return Err(DriverError::Refused(text.to_owned()));
        }
        let interface = ["--mode", "iface", "--interface", &self.interface];
        if iscsiadm(&interface, &[], &[]).await.is_err() {
            iscsiadm(&interface, &["--op", "new"], &[]).await?;
        }
        // It refuses to change an interface that has a session, and then the name is set already.
        iscsiadm(&interface, &["--op", "update", "--name", "iface.initiatorname", "--value", initiator], &[SESSION_EXISTS]).await
    }

    async fn log_in(&self, portal: SocketAddr, secret: &BTreeMap<String, String>) -> Result<(), DriverError> {
        let address = portal.to_string();
        let node = ["--mode", "node", "--portal", &address, "--targetname", &self.source.iqn, "--interface", &self.interface];
        if sessions(Path::new(SYSFS), &self.source.iqn, &[portal]).is_empty() {
            let discovery =
                ["--mode", "discoverydb", "--type", "sendtargets", "--portal", &address, "--interface", &self.interface];
            iscsiadm(&discovery, &["--op", "new"], &[]).await?;
            if self.source.chap_auth_discovery == Some(true) {
                set_chap(&discovery, "discovery.sendtargets.auth", secret).await?;
            }
            iscsiadm(&discovery, &["--discover", "--op", "new"], &[]).await?;
            if self.source.chap_auth_session == Some(true) {
                set_chap(&node, "node.session.auth", secret).await?;
            }
            // After a restart of the machine, the volume may belong to another node.
            set(&node, "node.startup", "manual").await?;
            iscsiadm(&node, &["--login"], &[SESSION_EXISTS]).await?;
        }
        iscsiadm(&node, &["--rescan"], &[]).await
    }

    /// Also removes the record, which has the password.
    async fn log_out(&self, portal: SocketAddr) -> Result<(), DriverError> {
        let address = portal.to_string();
        let node = ["--mode", "node", "--portal", &address, "--targetname", &self.source.iqn, "--interface", &self.interface];
        let result = match iscsiadm(&node, &["--logout"], &[NOT_FOUND]).await {
            Ok(()) => iscsiadm(&node, &["--op", "delete"], &[NOT_FOUND]).await,
            failed => failed,
        };
        // Without a session nothing is left to undo, and a machine without iscsiadm or iscsid must be able to drop the pod.
        result
            .or_else(|error| if sessions(Path::new(SYSFS), &self.source.iqn, &[portal]).is_empty() { Ok(()) } else { Err(error) })
    }
}

/// The kubelet's path for a disk, relative to the plug-in's directory.
fn disk_path(source: &ISCSIPersistentVolumeSource, interface: &str) -> PathBuf {
    let disk = format!("{}-{}-lun-{}", with_port(&source.target_portal), source.iqn, source.lun);
    Path::new(&format!("{INTERFACE_DIR_PREFIX}{}", directory_name(interface))).join(directory_name(&disk))
}

/// The author of a pod chooses these names. open-iscsi writes them into the lines of its records, and the interface is a file.
fn check_names(source: &ISCSIPersistentVolumeSource) -> Result<(), DriverError> {
    let interface = source.iscsi_interface.as_deref().unwrap_or_default();
    let names = [source.iqn.as_str(), source.initiator_name.as_deref().unwrap_or_default(), interface];
    if names.iter().any(|name| name.contains(char::is_control)) || interface.contains('/') {
        let text = "iqn, initiatorName and iscsiInterface must have no control characters, and iscsiInterface no slash";
        return Err(DriverError::Refused(text.to_owned()));
    }
    Ok(())
}

async fn iscsiadm(record: &[&str], action: &[&str], harmless: &[i32]) -> Result<(), DriverError> {
    let program = Program { path: OsStr::new("iscsiadm"), remedy: "install open-iscsi or iscsi-initiator-utils on the node" };
    program.succeed(&[record, action].concat(), harmless).await
}

async fn set(record: &[&str], name: &str, value: &str) -> Result<(), DriverError> {
    iscsiadm(record, &["--op", "update", "--name", name, "--value", value], &[]).await
}

async fn set_chap(record: &[&str], prefix: &str, secret: &BTreeMap<String, String>) -> Result<(), DriverError> {
    set(record, &format!("{prefix}.authmethod"), "CHAP").await?;
    for name in CHAP_SETTINGS.map(|setting| format!("{prefix}.{setting}")) {
        let Some(value) = secret.get(&name) else { continue };
        // The records of open-iscsi are lines of text.
        if value.trim_end().contains('\n') {
            return Err(DriverError::Uncertain(format!("the entry {name} of the volume's Secret has several lines")));
        }
        set(record, &name, value.trim_end()).await?;
    }
    Ok(())
}

fn with_port(portal: &str) -> String {
    if portal.parse::<Ipv6Addr>().is_ok() {
        return format!("[{portal}]:{DEFAULT_PORT}");
    }
    if portal.ends_with(']') || !portal.contains(':') { format!("{portal}:{DEFAULT_PORT}") } else { portal.to_owned() }
}

/// The directories of the sessions with a target at these portals.
fn sessions(sysfs: &Path, iqn: &str, portals: &[SocketAddr]) -> Vec<PathBuf> {
    let all = sysfs.join("class/iscsi_session");
    let names = names_in(&all).unwrap_or_default();
    let dirs = names.iter().filter(|session| is_at_portal(sysfs, session, portals)).map(|session| all.join(session));
    dirs.filter(|session| attribute(&session.join("targetname")) == iqn).collect()
}

fn is_at_portal(sysfs: &Path, session: &str, portals: &[SocketAddr]) -> bool {
    let connection = sysfs.join(format!("class/iscsi_connection/connection{}:0", session.trim_start_matches("session")));
    let [address, port] = ["persistent_address", "persistent_port"].map(|name| attribute(&connection.join(name)));
    portals.iter().any(|portal| address.parse() == Ok(portal.ip()) && port.parse() == Ok(portal.port()))
}

fn disks(sysfs: &Path, iqn: &str, portals: &[SocketAddr], lun: Option<i32>) -> Vec<String> {
    let mut disks = Vec::new();
    for device in sessions(sysfs, iqn, portals).into_iter().map(|session| session.join("device")) {
        for target in names_in(&device).unwrap_or_default().iter().filter(|name| name.starts_with("target")) {
            disks.extend(scsi::disks_of_target(&device.join(target), lun));
        }
    }
    disks
}

/// Whether a volume outside the directory `own` has its disk from the session at this portal. Volumes with different directories
/// share a session if they name its portal differently, or list their portals in another order.
fn serves_other_volume(sysfs: &Path, own: &Path, iqn: &str, portal: SocketAddr) -> io::Result<bool> {
    let Some(all) = own.parent() else { return Ok(false) };
    let mut devices = Vec::new();
    for disk in disks(sysfs, iqn, &[portal], None) {
        devices.extend(scsi::multipath_device(sysfs, std::slice::from_ref(&disk)));
        devices.push(disk);
    }
    for dir in names_in(all)?
        .into_iter()
        .filter(|name| is_target_dir(name))
        .map(|name| all.join(name))
        .filter(|dir| dir.as_path() != own)
    {
        for unit in names_in(&dir)? {
            let Ok(used) = fs::read_link(dir.join(unit).join("device")) else { continue };
            if devices.iter().any(|device| used.ends_with(device)) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

fn is_target_dir(name: &str) -> bool {
    !name.starts_with(INTERFACE_DIR_PREFIX) && name != VOLUME_DEVICES
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_portal_gets_the_default_port() {
        for (portal, expected) in [
            ("10.0.0.1", "10.0.0.1:3260"),
            ("san:860", "san:860"),
            ("fd00::1", "[fd00::1]:3260"),
            ("[fd00::1]", "[fd00::1]:3260"),
            ("[fd00::1]:860", "[fd00::1]:860"),
        ] {
            assert_eq!(with_port(portal), expected);
        }
    }

    #[test]
    fn the_path_of_a_disk_is_that_of_the_kubelet() {
        let source = serde_json::json!({ "targetPortal": "10.0.0.1", "iqn": "iqn.2026-01.com.example:disks", "lun": 1 });
        let path = disk_path(&serde_json::from_value(source).unwrap(), "default");
        assert_eq!(path, Path::new("iface-default/10.0.0.1:3260-iqn.2026-01.com.example:disks-lun-1"));
    }

    #[test]
    fn a_session_stays_while_a_volume_with_another_target_portal_uses_it() {
        let root = tempfile::tempdir().unwrap();
        let sysfs = root.path().join("sys");
        for (path, text) in [
            ("class/iscsi_session/session1/targetname", "iqn.x"),
            ("class/iscsi_session/session1/device/target2:0:0/2:0:0:7/block/sdc/size", "8"),
            ("class/iscsi_connection/connection1:0/persistent_address", "192.0.2.1"),
            ("class/iscsi_connection/connection1:0/persistent_port", "3260"),
            ("block/sdc/holders/dm-0", ""),
            ("block/dm-0/dm/uuid", "mpath-1"),
        ] {
            let path = sysfs.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let all = root.path().join("iscsi");
        let portal: SocketAddr = "192.0.2.1:3260".parse().unwrap();
        for (dir, device, expected) in [
            ("other", "/dev/sdc", true),
            ("other", "/dev/dm-0", true),
            ("other", "/dev/sdd", false),
            ("own", "/dev/sdc", false),
            ("iface-default", "/dev/sdc", false),
        ] {
            let staging = all.join(dir).join("7");
            fs::create_dir_all(&staging).unwrap();
            symlink(device, staging.join("device")).unwrap();
            assert_eq!(serves_other_volume(&sysfs, &all.join("own"), "iqn.x", portal).unwrap(), expected, "{dir} {device}");
            fs::remove_dir_all(&all).unwrap();
        }
    }

    #[test]
    fn a_name_can_neither_add_a_setting_nor_leave_the_directory_of_interfaces() {
        for (field, name, is_accepted) in [
            ("initiatorName", "iqn.2026-01.com.example:node", true),
            ("initiatorName", "iqn.a\niface.transport_name = b\niqn.2026-01.com.example:node", false),
            ("iqn", "iqn.a\niqn.2026-01.com.example:disks", false),
            ("iscsiInterface", "bnx2i.00:05:b5:d2:a0:c2", true),
            ("iscsiInterface", "../iscsid.conf", false),
        ] {
            let mut source = serde_json::json!({ "targetPortal": "san", "iqn": "iqn.2026-01.com.example:disks", "lun": 1 });
            source[field] = serde_json::json!(name);
            assert_eq!(check_names(&serde_json::from_value(source).unwrap()).is_ok(), is_accepted, "{name:?}");
        }
    }
}
