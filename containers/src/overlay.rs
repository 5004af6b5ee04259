//! Mounts the layers of an image with overlayfs.

use std::{
    fs::File,
    io,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
};

use nix::{
    mount::{MsFlags, mount},
    unistd::{chdir, fchdir},
};

/// `OVL_MAX_STACK` in the kernel.
const MAX_LAYERS: usize = 500;

/// Mounts the layers, of which the first is the topmost and none is repeated. `options` go to overlayfs. Changes the current
/// directory for a moment, so the thread must not share that with others.
pub fn mount_layers(layers: &[PathBuf], options: &[String], target: &Path, flags: MsFlags) -> io::Result<()> {
    if layers.len() > MAX_LAYERS {
        return Err(io::Error::other(format!(
            "the image has {} layers, and the kernel mounts at most {MAX_LAYERS}",
            layers.len()
        )));
    }
    // All options must fit into one page, so each layer is named by the number of a descriptor.
    let dirs = layers.iter().map(File::open).collect::<io::Result<Vec<File>>>()?;
    let numbers: Vec<String> = dirs.iter().map(|dir| dir.as_raw_fd().to_string()).collect();
    let options = [&[format!("lowerdir={}", numbers.join(":"))], options].concat().join(",");
    let previous = File::open(".")?;
    chdir("/proc/self/fd")?;
    let mounted = mount(Some("overlay"), target, Some("overlay"), flags, Some(options.as_str()));
    fchdir(previous)?;
    Ok(mounted?)
}

/// An option whose value is a path.
pub fn path_option(name: &str, path: &Path) -> String {
    format!("{name}={}", path.to_string_lossy().replace('\\', "\\\\").replace(',', "\\,"))
}
