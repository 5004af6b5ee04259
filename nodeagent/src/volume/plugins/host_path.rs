//! `hostPath`, in a pod or in a PersistentVolume: containers mount a path of the machine.

use std::{
    fs, io,
    os::unix::fs::{FileTypeExt, PermissionsExt},
    path::{Path, PathBuf},
};

use k8s_openapi::api::core::v1::HostPathVolumeSource;

use crate::{
    drivers::dir,
    log::dirs::LogDirs,
    volume::{
        plugin::{VolumeContext, VolumePlugin, VolumeSource},
        record::{Location, VolumeRecord},
    },
};

pub struct HostPath;

fn host_path(source: VolumeSource<'_>) -> Option<&HostPathVolumeSource> {
    source.persistent().map_or(&source.volume.host_path, |spec| &spec.host_path).as_ref()
}

impl VolumePlugin for HostPath {
    fn name(&self) -> &'static str {
        "host-path"
    }

    fn locate(&self, context: &VolumeContext<'_>, source: VolumeSource<'_>) -> Option<Location> {
        let path = Path::new(&host_path(source)?.path);
        let path = match source.claim {
            Some(_) => path.to_owned(),
            None => LogDirs::new(context.data_dir, context.machine).host_path(&dir::host_path(context.data_dir, path)),
        };
        Some(Location { path, read_only: source.is_read_only_claim(), medium: None })
    }

    fn set_up(&self, context: &VolumeContext<'_>, source: VolumeSource<'_>, record: &VolumeRecord) -> io::Result<()> {
        if source.claim.is_some_and(|claim| claim.is_raw_block() || claim.spec.mount_options.iter().flatten().next().is_some()) {
            return Err(io::Error::other("hostPath volumes support neither mount options nor volumeMode Block"));
        }
        if !context.is_real() {
            return Ok(());
        }
        let kind = host_path(source).and_then(|source| source.type_.as_deref());
        prepare(&record.location.path, kind.unwrap_or_default()).map_err(io::Error::other)
    }

    /// The path belongs to the machine.
    fn tear_down(&self, _: &Path, _: &str, _: &VolumeRecord) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Debug, thiserror::Error)]
enum HostPathError {
    #[error("{kind} is an invalid volume type")]
    InvalidType { kind: String },
    #[error("hostPath type check failed: {} is not a {expected}", .path.display())]
    TypeMismatch { path: PathBuf, expected: &'static str },
    #[error("hostPath {}: {cause}", .path.display())]
    Create { path: PathBuf, cause: io::Error },
}

/// Creates or checks the path as the volume's type says.
fn prepare(path: &Path, kind: &str) -> Result<(), HostPathError> {
    let failed = |cause| HostPathError::Create { path: path.to_owned(), cause };
    let found = fs::metadata(path).ok().map(|metadata| metadata.file_type());
    let (has_expected_type, expected) = match kind {
        // Without a type nothing is checked, but a missing directory is created, as in the container runtimes.
        "" if found.is_some() => return Ok(()),
        "" | "DirectoryOrCreate" => {
            if found.is_none() {
                fs::create_dir_all(path).map_err(failed)?;
                fs::set_permissions(path, fs::Permissions::from_mode(0o755)).map_err(failed)?;
            }
            (path.is_dir(), "directory")
        }
        "FileOrCreate" => {
            if found.is_none() {
                fs::File::create(path).map_err(failed)?;
                fs::set_permissions(path, fs::Permissions::from_mode(0o644)).map_err(failed)?;
            }
            (path.is_file(), "file")
        }
        "Directory" => (found.is_some_and(|kind| kind.is_dir()), "directory"),
        "File" => (found.is_some_and(|kind| kind.is_file()), "file"),
        "Socket" => (found.is_some_and(|kind| kind.is_socket()), "socket file"),
        "CharDevice" => (found.is_some_and(|kind| kind.is_char_device()), "character device"),
        "BlockDevice" => (found.is_some_and(|kind| kind.is_block_device()), "block device"),
        other => return Err(HostPathError::InvalidType { kind: other.to_owned() }),
    };
    if has_expected_type { Ok(()) } else { Err(HostPathError::TypeMismatch { path: path.to_owned(), expected }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_created_or_checked_by_type() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        prepare(&path("new/folder"), "DirectoryOrCreate").unwrap();
        prepare(&path("new/file"), "FileOrCreate").unwrap();
        prepare(&path("new/folder"), "Directory").unwrap();
        prepare(&path("new/file"), "File").unwrap();
        prepare(&path("new/file"), "").unwrap();
        assert!(!path("made").exists());
        prepare(&path("made"), "").unwrap();
        assert!(path("made").is_dir());
        prepare(Path::new("/dev/null"), "CharDevice").unwrap();
        for (name, kind, message) in [
            ("new/file", "Directory", "is not a directory"),
            ("new/folder", "FileOrCreate", "is not a file"),
            ("absent", "Socket", "is not a socket file"),
            ("absent", "Nonsense", "Nonsense is an invalid volume type"),
        ] {
            let error = prepare(&path(name), kind).unwrap_err().to_string();
            assert!(error.ends_with(message), "{error}");
        }
    }
}
