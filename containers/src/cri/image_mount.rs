//! Mounts the files of an image with containerd's own tool. Its CRI can do that only since version 2.1.

use std::{path::Path, process::Command};

use nix::mount::{MntFlags, MsFlags, mount, umount2};

use crate::runtime::RuntimeError;

/// Blocking. The snapshot that `ctr` adds has no files, and containerd removes it after a day.
pub fn mount_image(socket: &Path, id: &str, target: &Path) -> Result<(), RuntimeError> {
    let output = Command::new("ctr")
        .arg("--address")
        .arg(socket)
        .args(["--namespace", "k8s.io", "images", "mount", id])
        .arg(target)
        .output()
        .map_err(RuntimeError::io("run ctr to mount an image"))?;
    if !output.status.success() {
        return Err(RuntimeError::Container(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
    }
    let flags = MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY | MsFlags::MS_NODEV | MsFlags::MS_NOSUID;
    mount(None::<&str>, target, None::<&str>, flags, None::<&str>).map_err(|error| {
        let _ = umount2(target, MntFlags::MNT_DETACH);
        RuntimeError::io_at("restrict the mount", target)(error.into())
    })
}
