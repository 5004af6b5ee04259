//! Chooses the AppArmor profile of a container, and loads the default one.

use std::{
    fs,
    io::{self, Write},
    path::Path,
    process::{Command, Stdio},
};

use nix::mount::{MsFlags, mount};
use parking_lot::Mutex;

use crate::{
    machine,
    runtime::{AppArmorProfile, ContainerSecurity},
};

const DEFAULT_NAME: &str = "trireme-default";
const DEFAULT_PROFILE: &str = include_str!("app_armor.profile");
const SECURITY_FS: &str = "/sys/kernel/security";
const LOADED_PROFILES: &str = "/sys/kernel/security/apparmor/profiles";
/// With the rules of a later version, `network` no longer includes local sockets.
const RULES_VERSION: &str = "abi/3.0";
const PARSERS: [&str; 2] = ["/usr/sbin/apparmor_parser", "/sbin/apparmor_parser"];

#[derive(Debug, thiserror::Error)]
pub enum AppArmorError {
    #[error("Cannot enforce AppArmor: AppArmor is not enabled on the host")]
    NotEnabled,
    #[error("apparmor profile not found {name}; load it on the node with apparmor_parser")]
    ProfileNotLoaded { name: String },
    #[error("failed to read {LOADED_PROFILES}: {0}")]
    ListProfiles(io::Error),
    #[error("failed to load the default AppArmor profile: {0}")]
    LoadDefault(io::Error),
}

/// The name of the profile that confines the container, if one does. Blocking.
///
/// # Errors
/// If the container asks for a profile that it cannot get.
pub fn profile_for(security: &ContainerSecurity) -> Result<Option<String>, AppArmorError> {
    match &security.app_armor {
        AppArmorProfile::Unconfined => Ok(None),
        AppArmorProfile::Unspecified if !machine::has_app_armor() => Ok(None),
        _ if !machine::has_app_armor() => Err(AppArmorError::NotEnabled),
        AppArmorProfile::Localhost(name) => match is_loaded(name) {
            Ok(true) => Ok(Some(name.clone())),
            Ok(false) => Err(AppArmorError::ProfileNotLoaded { name: name.clone() }),
            Err(error) => Err(AppArmorError::ListProfiles(error)),
        },
        _ if security.privileged => Ok(None),
        wanted => match load_default() {
            Ok(()) => Ok(Some(DEFAULT_NAME.to_owned())),
            Err(error) if *wanted == AppArmorProfile::Unspecified => {
                tracing::warn!(%error, "failed to load the default AppArmor profile; starting a container without it");
                Ok(None)
            }
            Err(error) => Err(AppArmorError::LoadDefault(error)),
        },
    }
}

fn is_loaded(name: &str) -> io::Result<bool> {
    if !Path::new(LOADED_PROFILES).exists() {
        // A node of a local cluster has a `/sys` of its own.
        mount(Some("securityfs"), SECURITY_FS, Some("securityfs"), MsFlags::empty(), None::<&str>)?;
    }
    // Each line is a name and a mode: `web (enforce)`.
    let profiles = fs::read_to_string(LOADED_PROFILES)?;
    Ok(profiles.lines().any(|line| line.rsplit_once(" (").is_some_and(|(loaded, _)| loaded == name)))
}

/// Each agent process loads the profile once, as the loaded one may be of another version, and again if it was unloaded.
fn load_default() -> io::Result<()> {
    static HAS_LOADED: Mutex<bool> = Mutex::new(false);
    let mut has_loaded = HAS_LOADED.lock();
    if is_loaded(DEFAULT_NAME)? && *has_loaded {
        return Ok(());
    }
    let parser = PARSERS.into_iter().find(|parser| Path::new(parser).exists());
    let parser = parser.ok_or_else(|| io::Error::other("apparmor_parser is missing; install the package apparmor"))?;
    let mut running = Command::new(parser)
        .args(["--replace", "--skip-cache"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    if let Some(mut input) = running.stdin.take() {
        if Path::new("/etc/apparmor.d").join(RULES_VERSION).exists() {
            writeln!(input, "abi <{RULES_VERSION}>,")?;
        }
        input.write_all(DEFAULT_PROFILE.as_bytes())?;
    }
    let output = running.wait_with_output()?;
    if !output.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
    }
    *has_loaded = true;
    Ok(())
}
