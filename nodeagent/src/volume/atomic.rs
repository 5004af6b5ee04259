//! Writes files that all change at the same moment (`pkg/volume/util/atomic_writer.go`). The real files are in a directory with a
//! time in its name. `..data` is a symlink to that directory, replaced by a rename. What users see are symlinks through `..data`.

use std::{
    collections::BTreeSet,
    fs,
    io::{self, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt, chown, symlink},
    path::{Component, Path, PathBuf},
};

use jiff::Timestamp;

use super::payload::Payload;

const DATA: &str = "..data";
const NEW_DATA: &str = "..data_tmp";

/// Whether a write has changed anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    Written,
    Unchanged,
}

/// Replaces the files in `target` with `payload`, unless they are equal. Calls `prepare` with the directory of the new
/// files before they become visible, for example to set their group.
///
/// # Errors
/// If a path leads out of the volume, the disk fails, or `prepare` fails.
pub fn write(
    target: &Path,
    payload: &Payload,
    now: Timestamp,
    prepare: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<WriteOutcome> {
    for path in payload.keys() {
        let is_inside = path.components().all(|part| matches!(part, Component::Normal(_)));
        if !is_inside || path.as_os_str().is_empty() || path.to_string_lossy().starts_with("..") {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("invalid path {:?} in volume", path.display())));
        }
    }
    fs::create_dir_all(target)?;
    let current = fs::read_link(target.join(DATA)).ok().map(|name| target.join(name));
    if let Some(current) = &current
        && current.is_dir()
        && has_files(current, payload)?
    {
        link_names(target, payload)?;
        return Ok(WriteOutcome::Unchanged);
    }
    let name = unused_name(target, now);
    let dir = target.join(&name);
    fs::create_dir(&dir)?;
    fs::set_permissions(&dir, fs::Permissions::from_mode(0o755))?;
    for (path, file) in payload {
        let path = dir.join(path);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent)?;
        }
        // Containers see this directory, so the file must not be readable for others at any moment.
        fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(&path)?.write_all(&file.data)?;
        chown(&path, file.owner, None)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(file.mode))?;
    }
    prepare(&dir)?;
    let new_data = target.join(NEW_DATA);
    match fs::remove_file(&new_data) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    symlink(&name, &new_data)?;
    fs::rename(&new_data, target.join(DATA))?;
    link_names(target, payload)?;
    remove_stale(target, payload, &name)?;
    Ok(WriteOutcome::Written)
}

/// Whether a write has been completed.
pub fn is_written(target: &Path) -> bool {
    target.join(DATA).is_dir()
}

fn unused_name(target: &Path, now: Timestamp) -> String {
    let stamp = now.strftime("..%Y_%m_%d_%H_%M_%S.%9f").to_string();
    let mut name = stamp.clone();
    let mut number = 1;
    while target.join(&name).exists() {
        name = format!("{stamp}_{number}");
        number += 1;
    }
    name
}

/// Whether the directory has exactly these files, with this content and these modes.
fn has_files(dir: &Path, payload: &Payload) -> io::Result<bool> {
    if !files_under(dir, Path::new(""))?.iter().filter(|path| !is_nested_mount_point(dir, payload, path)).eq(payload.keys()) {
        return Ok(false);
    }
    for (path, file) in payload {
        let path = dir.join(path);
        if fs::metadata(&path)?.permissions().mode() & 0o777 != file.mode || fs::read(&path)? != file.data {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Empty files without permissions are the mount points that `nested` creates.
fn is_nested_mount_point(dir: &Path, payload: &Payload, path: &Path) -> bool {
    let metadata = fs::metadata(dir.join(path));
    !payload.contains_key(path) && metadata.is_ok_and(|file| file.len() == 0 && file.permissions().mode() & 0o777 == 0)
}

fn files_under(dir: &Path, relative: &Path) -> io::Result<BTreeSet<PathBuf>> {
    let mut files = BTreeSet::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let path = relative.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            files.extend(files_under(&entry.path(), &path)?);
        } else {
            files.insert(path);
        }
    }
    Ok(files)
}

/// The first parts of the files' paths, which are visible in the volume's root.
fn top_names(payload: &Payload) -> BTreeSet<PathBuf> {
    payload.keys().filter_map(|path| path.components().next()).map(|part| PathBuf::from(part.as_os_str())).collect()
}

fn link_names(target: &Path, payload: &Payload) -> io::Result<()> {
    for name in top_names(payload) {
        let link = target.join(&name);
        if fs::symlink_metadata(&link).is_err() {
            symlink(Path::new(DATA).join(&name), link)?;
        }
    }
    Ok(())
}

fn remove_stale(target: &Path, payload: &Payload, current: &str) -> io::Result<()> {
    let names = top_names(payload);
    for entry in fs::read_dir(target)? {
        let entry = entry?;
        let name = entry.file_name();
        let text = name.to_string_lossy();
        if text == DATA || text == current {
            continue;
        }
        if text.starts_with("..") && entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else if entry.file_type()?.is_symlink() && !names.contains(Path::new(&name)) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volume::payload::File;

    fn payload(files: &[(&str, &str)]) -> Payload {
        files
            .iter()
            .map(|(path, data)| (PathBuf::from(path), File { data: data.as_bytes().to_vec(), mode: 0o640, owner: None }))
            .collect()
    }

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn visible(dir: &Path) -> Vec<String> {
        let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<String> = names.filter(|name| !name.starts_with("..")).collect();
        names.sort();
        names
    }

    #[test]
    fn all_files_change_together() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("volume");
        assert_eq!(write(&target, &payload(&[("a", "1"), ("sub/b", "2")]), at(1), |_| Ok(())).unwrap(), WriteOutcome::Written);
        assert_eq!(fs::read_to_string(target.join("a")).unwrap(), "1");
        assert_eq!(fs::read_to_string(target.join("sub/b")).unwrap(), "2");
        assert_eq!(fs::metadata(target.join("a")).unwrap().permissions().mode() & 0o777, 0o640);
        let first = fs::read_link(target.join(DATA)).unwrap();
        assert_eq!(write(&target, &payload(&[("a", "1"), ("sub/b", "2")]), at(2), |_| Ok(())).unwrap(), WriteOutcome::Unchanged);
        assert_eq!(fs::read_link(target.join(DATA)).unwrap(), first);
        assert_eq!(write(&target, &payload(&[("a", "9"), ("c", "3")]), at(3), |_| Ok(())).unwrap(), WriteOutcome::Written);
        assert_eq!(fs::read_to_string(target.join("a")).unwrap(), "9");
        assert_eq!(visible(&target), ["a", "c"]);
        assert!(!target.join(first).exists(), "the old files are gone");
    }

    #[test]
    fn new_files_are_prepared_before_they_are_visible() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("volume");
        for content in ["1", "2"] {
            let before = fs::read_to_string(target.join("a")).ok();
            let prepare = |made: &Path| {
                assert_eq!(fs::read_to_string(made.join("a"))?, content);
                assert_eq!(fs::read_to_string(target.join("a")).ok(), before);
                fs::set_permissions(made.join("a"), fs::Permissions::from_mode(0o600))
            };
            write(&target, &payload(&[("a", content)]), at(1), prepare).unwrap();
            assert_eq!(fs::metadata(target.join("a")).unwrap().permissions().mode() & 0o777, 0o600);
        }
    }

    #[test]
    fn a_path_cannot_leave_the_volume() {
        let dir = tempfile::tempdir().unwrap();
        for path in ["../x", "/etc/passwd", "..data", "a/../../b", ""] {
            let refused = write(dir.path(), &payload(&[(path, "")]), at(1), |_| Ok(())).unwrap_err();
            assert_eq!(refused.kind(), io::ErrorKind::InvalidInput, "{path}");
        }
        assert!(visible(dir.path()).is_empty());
    }
}
