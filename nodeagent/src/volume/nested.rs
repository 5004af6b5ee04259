//! Mount points for volumes inside `configMap`, `secret`, `downwardAPI` and `projected` volumes. These are read-only in the
//! container, so the runtime cannot create the mount points (`pkg/volume/util/nested_volumes.go`).

use std::{
    fs, io,
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Component, Path, PathBuf},
};

use k8s_openapi::api::core::v1::{Pod, VolumeMount};
use trireme_containers::runtime::Mount;

use super::payload::Payload;
use crate::pod::model::all_containers;

#[derive(Debug, thiserror::Error)]
#[error("failed to create the mount point {} in the volume at {}: {cause}", .inner.display(), .outer.display())]
pub struct MountPointError {
    inner: PathBuf,
    outer: PathBuf,
    cause: io::Error,
}

/// Creates a directory in the volume for each mount that a container has directly inside it. This must come before the files are
/// written: a mount point among them would go away with their next update.
///
/// # Errors
/// If the disk fails.
pub fn create_dirs(pod: &Pod, name: &str, volume: &Path, files: &Payload) -> io::Result<()> {
    for declared in all_containers(pod) {
        let mounts = declared.container.volume_mounts.as_deref().unwrap_or_default();
        let paths: Vec<PathBuf> = mounts.iter().map(|mount| clean(Path::new(&mount.mount_path))).collect();
        for (inner, path) in mounts.iter().zip(&paths) {
            let Some((outer, relative)) = enclosing(&paths, path) else { continue };
            // A file can be mounted over a file of the volume, which other containers may need.
            let replaces_file = has_sub_path(inner) && files.contains_key(relative);
            if mounts[outer].name == name && !has_sub_path(&mounts[outer]) && !replaces_file {
                create_dir(&volume.join(relative))?;
            }
        }
    }
    Ok(())
}

/// Completes the mount points when the sources of a container's mounts are known: a file needs a file, and a sub path has
/// content of its own. `is_projected` tells by a mount's position whether the agent writes its volume.
///
/// # Errors
/// If the disk fails.
pub fn complete(mounts: &[Mount], is_projected: impl Fn(usize) -> bool) -> Result<(), MountPointError> {
    let paths: Vec<PathBuf> = mounts.iter().map(|mount| clean(&mount.container_path)).collect();
    for (inner, path) in mounts.iter().zip(&paths) {
        let Some((outer, relative)) = enclosing(&paths, path).filter(|(outer, _)| is_projected(*outer)) else { continue };
        let point = mounts[outer].host_path.join(relative);
        let created = if inner.host_path.is_dir() { create_dir(&point) } else { create_file(&point) };
        created.map_err(|cause| MountPointError { inner: path.clone(), outer: paths[outer].clone(), cause })?;
    }
    Ok(())
}

fn has_sub_path(mount: &VolumeMount) -> bool {
    [&mount.sub_path, &mount.sub_path_expr].into_iter().flatten().any(|path| !path.is_empty())
}

/// The position of the innermost mount above `path`, and the rest of `path`.
fn enclosing<'a>(all: &[PathBuf], path: &'a Path) -> Option<(usize, &'a Path)> {
    let above = all.iter().enumerate().filter(|(_, outer)| *outer != path);
    let candidates = above.filter_map(|(position, outer)| Some((position, path.strip_prefix(outer).ok()?)));
    candidates.min_by_key(|(_, rest)| rest.components().count())
}

/// An absolute path without `.` and `..`.
fn clean(path: &Path) -> PathBuf {
    let mut clean = PathBuf::from("/");
    for component in path.components() {
        match component {
            Component::Normal(name) => clean.push(name),
            Component::ParentDir => drop(clean.pop()),
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
        }
    }
    clean
}

fn create_dir(path: &Path) -> io::Result<()> {
    if path.exists() { Ok(()) } else { fs::DirBuilder::new().recursive(true).mode(0o755).create(path) }
}

/// The file has no permissions. That tells it from the files of the volume's content.
fn create_file(path: &Path) -> io::Result<()> {
    if path.is_file() {
        return Ok(());
    }
    if path.is_dir() {
        fs::remove_dir(path)?;
    }
    path.parent().map_or(Ok(()), create_dir)?;
    fs::File::options().write(true).create_new(true).mode(0o000).open(path).map(drop)
}
