//! Resolves the devices of a new container, and refuses those that its pod cannot get.

use std::{
    io,
    path::{Path, PathBuf},
};

use super::{
    cdi::{self, CdiError},
    edits::{CREATE_CONTAINER, DeviceEdits, HostDeviceError},
    state::{self, SandboxDir, SandboxRecord, ShimRecord},
};
use crate::runtime::ContainerConfig;

/// Why a container cannot get its devices.
#[derive(Debug, thiserror::Error)]
pub enum DeviceError {
    #[error(transparent)]
    HostDevice(#[from] HostDeviceError),
    #[error(transparent)]
    Cdi(#[from] CdiError),
    #[error(transparent)]
    ReadShimRecord(io::Error),
    #[error("this pod was started by an earlier version, so its containers cannot get devices; delete the pod")]
    ShimTooOld,
    /// `limit` says which hooks the embedded runtime runs.
    #[error(
        "a CDI device has the {name} hook {}, and the embedded runtime {limit}; give the pod a RuntimeClass with the handler \
         runc or crun",
        .path.display()
    )]
    UnsupportedHook { name: String, path: PathBuf, limit: &'static str },
}

/// Reads the machine's device nodes and CDI specs.
pub fn resolve(
    data_dir: &Path,
    dir: &SandboxDir,
    sandbox: &SandboxRecord,
    container: &ContainerConfig,
) -> Result<DeviceEdits, DeviceError> {
    let mut edits = DeviceEdits::default();
    for device in &container.host_devices {
        edits.add_host_device(device)?;
    }
    cdi::add_devices(&mut edits, &cdi::dirs(data_dir), &cdi::requested(container).map_err(CdiError::from)?)?;
    if edits.is_empty() {
        return Ok(edits);
    }
    let shim: Option<ShimRecord> = state::load(&dir.shim_record()).map_err(DeviceError::ReadShimRecord)?;
    if shim.is_some_and(|shim| !shim.applies_device_edits) {
        return Err(DeviceError::ShimTooOld);
    }
    if sandbox.handler_program.is_none() {
        check_hooks(&edits, sandbox)?;
    }
    Ok(edits)
}

fn check_hooks(edits: &DeviceEdits, sandbox: &SandboxRecord) -> Result<(), DeviceError> {
    for (name, hook) in &edits.hooks {
        let limit = match sandbox.config.user_namespace {
            _ if name != CREATE_CONTAINER => "runs only createContainer hooks",
            // The hook would work on the image's files as the machine's root, which such a pod is meant to rule out.
            Some(_) => "runs no hooks with hostUsers: false",
            None => continue,
        };
        return Err(DeviceError::UnsupportedHook { name: name.clone(), path: hook.path.clone(), limit });
    }
    Ok(())
}
