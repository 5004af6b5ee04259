//! Removes the path at which a volume was mounted, and never its content.
//!
//! A mount can fail to reach the node or the container runtime without any error, for example if a driver's chart names the wrong
//! kubelet directory. The pod then writes into the mount point itself, and those files are the only copy. So the kubelet only
//! calls rmdir(2) on such a path (`pkg/kubelet/kubelet_volumes.go`), and so does this module.

use std::{fs, io, path::Path};

use trireme_containers::{files::remove_tree, mounts::is_mount_point};

use super::{CSI_DATA_FILE, names_in};

/// Removes an empty directory, an empty file, a link or a device. Succeeds if the path does not exist.
///
/// # Errors
/// `ResourceBusy` if something is mounted on the path, and `DirectoryNotEmpty` if it has content.
pub fn remove(path: &Path) -> io::Result<()> {
    // This comes first, because looking into the mount of a dead server would hang.
    if is_mount_point(path)? {
        return Err(io::Error::new(io::ErrorKind::ResourceBusy, format!("{} is still mounted", path.display())));
    }
    let removed = match path.symlink_metadata() {
        Ok(found) if found.is_dir() => fs::remove_dir(path),
        Ok(found) if found.is_file() && found.len() > 0 => Err(io::ErrorKind::DirectoryNotEmpty.into()),
        Ok(_) => fs::remove_file(path),
        Err(error) => Err(error),
    };
    let Err(error) = removed else { return Ok(()) };
    let cause = match error.kind() {
        io::ErrorKind::NotFound => return Ok(()),
        io::ErrorKind::DirectoryNotEmpty => {
            "it is not empty although no volume is mounted there; its data may be the only copy, so move or delete it".to_owned()
        }
        _ => error.to_string(),
    };
    Err(io::Error::new(error.kind(), format!("failed to remove {}: {cause}", path.display())))
}

/// Removes a mount point, and its parent unless that has other entries.
///
/// # Errors
/// As [`remove`].
pub fn remove_with_parent(path: &Path) -> io::Result<()> {
    remove(path)?;
    drop(path.parent().map(fs::remove_dir));
    Ok(())
}

/// Removes the mount point of a CSI volume like [`remove_with_parent`], and the agent's description beside it.
///
/// # Errors
/// As [`remove`]. The description then stays, and tells whose files were found.
pub fn remove_with_csi_data(path: &Path) -> io::Result<()> {
    remove(path)?;
    remove_tree(&path.with_file_name(CSI_DATA_FILE))?;
    remove_with_parent(path)
}

/// Removes the mount points directly inside a directory, and then the directory.
///
/// # Errors
/// As [`remove`].
pub fn remove_with_entries(directory: &Path) -> io::Result<()> {
    for name in names_in(directory)? {
        remove(&directory.join(name))?;
    }
    remove(directory)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_a_mount_point_without_content_is_removed() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        fs::create_dir_all(path("empty")).unwrap();
        fs::create_dir_all(path("written/tables")).unwrap();
        fs::write(path("empty-file"), "").unwrap();
        fs::write(path("written-file"), "rows").unwrap();
        symlink(path("written"), path("link")).unwrap();

        for name in ["empty", "empty-file", "link", "absent", "absent/too"] {
            remove(&path(name)).unwrap();
        }
        for name in ["written", "written-file"] {
            assert_eq!(remove(&path(name)).unwrap_err().kind(), io::ErrorKind::DirectoryNotEmpty, "{name}");
        }
        assert_eq!(names_in(root.path()).unwrap().len(), 2);

        assert_eq!(remove_with_entries(root.path()).unwrap_err().kind(), io::ErrorKind::DirectoryNotEmpty);
        assert!(path("written/tables").exists() && path("written-file").exists());
    }
}
