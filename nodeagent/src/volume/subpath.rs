//! `subPath`: mounts a file or directory of a volume. It must not lead out of the volume.
//!
//! A pod can change the volume while the agent resolves the path. So the agent opens each part with a descriptor that the kernel
//! keeps below the volume. Then it binds the result to a directory of its own, and the container mounts that directory
//! (CVE-2021-25741; `pkg/volume/util/subpath` of Kubernetes).

use std::{
    fs, io,
    os::{
        fd::{AsFd, OwnedFd},
        unix::fs::PermissionsExt,
    },
    path::{Component, Path, PathBuf},
};

use nix::{
    errno::Errno,
    fcntl::{OFlag, OpenHow, ResolveFlag, open, openat2},
    mount::{MsFlags, mount},
    sys::stat::{Mode, SFlag, fstat, mkdirat},
};
use trireme_containers::files::descriptor;

use super::{SUB_PATHS, mount::unmount, mount_point, pod_directory};

#[derive(Debug, thiserror::Error)]
pub enum SubPathError {
    #[error("error SubPath `{subpath}` must not be an absolute path")]
    Absolute { subpath: String },
    #[error("unable to provision SubPath `{subpath}`: must not contain '..'")]
    HasParentDir { subpath: String },
    /// A symlink in the volume leads out of it, or symlinks form a loop.
    #[error("subPath {subpath:?} points outside the volume")]
    Escapes { subpath: String },
    #[error("subPath {subpath:?}: {cause}")]
    Io { subpath: String, cause: io::Error },
}

/// The path to which a mount with a `subPath` is bound. `number` is the mount's position in the container's spec.
pub fn bind_path(data_dir: &Path, uid: &str, volume_name: &str, container: &str, number: usize) -> PathBuf {
    pod_directory(data_dir, uid).join(SUB_PATHS).join(volume_name).join(container).join(number.to_string())
}

/// Checks the text of the path: it must not lead out of the volume.
///
/// # Errors
/// If the path is absolute or has `..`.
pub fn verify(subpath: &str) -> Result<(), SubPathError> {
    let relative = Path::new(subpath);
    if relative.is_absolute() {
        return Err(SubPathError::Absolute { subpath: subpath.to_owned() });
    }
    if relative.components().any(|part| part == Component::ParentDir) {
        return Err(SubPathError::HasParentDir { subpath: subpath.to_owned() });
    }
    Ok(())
}

/// Binds `subpath` of a volume to `target`, and replaces an earlier bind. A missing path is created as a directory.
///
/// # Errors
/// If the path leads out of the volume or cannot be created.
pub fn bind(volume: &Path, subpath: &str, target: &Path) -> Result<(), SubPathError> {
    let source = open_in_volume(volume, subpath)?;
    bind_to(&source, target).map_err(|cause| SubPathError::Io { subpath: subpath.to_owned(), cause })
}

/// Opens a path in the volume and creates missing directories. Never leaves the volume, whatever symlinks exist or are created
/// meanwhile.
fn open_in_volume(volume: &Path, subpath: &str) -> Result<OwnedFd, SubPathError> {
    verify(subpath)?;
    let failed = |cause: io::Error| SubPathError::Io { subpath: subpath.to_owned(), cause };
    let errno = |error: Errno| match error {
        Errno::EXDEV | Errno::ELOOP => SubPathError::Escapes { subpath: subpath.to_owned() },
        error => failed(error.into()),
    };
    let flags = OFlag::O_PATH | OFlag::O_CLOEXEC;
    let root = open(volume, flags | OFlag::O_DIRECTORY, Mode::empty()).map_err(errno)?;
    let mode = fstat(&root).map_err(errno)?.st_mode & 0o7777;
    let how = OpenHow::new().flags(flags).resolve(ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    let mut walked = PathBuf::from(".");
    let mut current = openat2(&root, &walked, how).map_err(errno)?;
    for component in Path::new(subpath).components() {
        let Component::Normal(name) = component else { continue };
        walked.push(name);
        current = match openat2(&root, &walked, how) {
            Ok(found) => found,
            Err(Errno::ENOENT) => {
                mkdirat(&current, name, Mode::from_bits_truncate(0o755)).map_err(errno)?;
                let made = openat2(&root, &walked, how.flags(flags | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW)).map_err(errno)?;
                // The new directory gets the volume's mode, so that the same users may write to it.
                fs::set_permissions(descriptor(&made), fs::Permissions::from_mode(mode)).map_err(failed)?;
                made
            }
            Err(error) => return Err(errno(error)),
        };
    }
    Ok(current)
}

fn bind_to(source: &OwnedFd, target: &Path) -> io::Result<()> {
    if let Some(dir) = target.parent() {
        // Up to Trireme 0.3, the binds were on this level. Nothing may be created inside one of those.
        unmount(dir)?;
        fs::create_dir_all(dir)?;
    }
    unmount(target)?;
    let is_dir = SFlag::from_bits_truncate(fstat(source.as_fd())?.st_mode & SFlag::S_IFMT.bits()) == SFlag::S_IFDIR;
    if fs::symlink_metadata(target).is_ok_and(|found| found.is_dir() != is_dir) {
        mount_point::remove(target)?;
    }
    if is_dir {
        fs::create_dir_all(target)?;
    } else {
        drop(fs::File::options().create(true).append(true).open(target)?);
    }
    Ok(mount(Some(&descriptor(source)), target, None::<&str>, MsFlags::MS_BIND, None::<&str>)?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn leads_to(volume: &Path, subpath: &str) -> Result<PathBuf, SubPathError> {
        open_in_volume(volume, subpath).map(|found| fs::read_link(descriptor(&found)).unwrap())
    }

    #[test]
    fn sub_paths_stay_in_the_volume() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap();
        let volume = root.join("volume");
        fs::create_dir(&volume).unwrap();
        fs::set_permissions(&volume, fs::Permissions::from_mode(0o770)).unwrap();
        assert_eq!(leads_to(&volume, "a/b").unwrap(), volume.join("a/b"));
        assert_eq!(fs::metadata(volume.join("a/b")).unwrap().permissions().mode() & 0o777, 0o770);
        symlink("a", volume.join("inside")).unwrap();
        assert_eq!(leads_to(&volume, "inside/b").unwrap(), volume.join("a/b"));
        fs::write(volume.join("file"), "").unwrap();
        assert_eq!(leads_to(&volume, "file").unwrap(), volume.join("file"));
        for target in ["/etc", "../outside", "/proc/self/root"] {
            let link = volume.join("out");
            symlink(target, &link).unwrap();
            for subpath in ["out", "out/passwd"] {
                let refused = leads_to(&volume, subpath).unwrap_err().to_string();
                assert_eq!(refused, format!("subPath {subpath:?} points outside the volume"), "{target}");
            }
            fs::remove_file(link).unwrap();
        }
        assert!(matches!(leads_to(&volume, "../x"), Err(SubPathError::HasParentDir { .. })));
        assert!(matches!(leads_to(&volume, "/x"), Err(SubPathError::Absolute { .. })));
        assert!(!root.join("outside").exists());
    }

    #[test]
    #[ignore = "needs root to mount"]
    fn a_bind_does_not_follow_later_changes_of_the_volume() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap();
        let volume = root.join("volume");
        fs::create_dir_all(volume.join("data")).unwrap();
        fs::write(volume.join("data/own"), "mine").unwrap();
        let target = bind_path(&root, "u", "v", "c", 0);
        bind(&volume, "data", &target).unwrap();
        // The pod replaces the directory by a link to a directory of the node.
        fs::rename(volume.join("data"), volume.join("moved")).unwrap();
        symlink("/etc", volume.join("data")).unwrap();
        assert_eq!(fs::read_to_string(target.join("own")).unwrap(), "mine");
        assert!(!target.join("passwd").exists());
        assert!(matches!(bind(&volume, "data", &target), Err(SubPathError::Escapes { .. })), "the next instance is refused");
        // A file can replace a directory.
        bind(&volume, "moved/own", &target).unwrap();
        assert_eq!(fs::read_to_string(&target).unwrap(), "mine");
        crate::volume::removal::tear_down(&root, "u").unwrap();
        assert!(!root.join("pods/u").exists());
        assert_eq!(fs::read_to_string(volume.join("moved/own")).unwrap(), "mine", "only the mount is removed");
    }
}
