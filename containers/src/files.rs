//! Writes files atomically, and removes directories that pods and images have written to.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::fd::{AsRawFd, OwnedFd},
    path::{Path, PathBuf},
};

use nix::{
    errno::Errno,
    fcntl::{OFlag, OpenHow, ResolveFlag, open, openat2, renameat},
    sys::stat::Mode,
    unistd::{UnlinkatFlags, unlinkat},
};

const DIR: OFlag = OFlag::O_DIRECTORY.union(OFlag::O_NOFOLLOW).union(OFlag::O_CLOEXEC);
/// Directories are emptied recursively down to this depth, with one open descriptor for each level. Pods may have created deeper
/// ones.
const MAX_DEPTH: usize = 32;

/// Runs work on a thread that may block.
///
/// # Errors
/// If the work fails or panics.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    trireme_system::spawn_blocking(work).await?
}

/// Replaces a file atomically: after a crash it has the old content or the new, never a part.
///
/// # Errors
/// If the disk fails. The old content stays.
pub fn write_atomically(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace(path, |file| file.write_all(bytes).and_then(|()| file.sync_data()))
}

/// Like [`write_atomically`], but does not wait for the disk: after a crash of the machine, the file may be empty. For facts
/// about running processes, which such a crash ends too.
///
/// # Errors
/// If the disk fails. The old content stays.
pub fn write_unsynced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace(path, |file| file.write_all(bytes))
}

fn replace(path: &Path, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let temporary = path.with_file_name(format!(
        ".{}.{}",
        path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default(),
        uuid::Uuid::new_v4()
    ));
    fill_and_rename(&temporary, path, fill).inspect_err(|_| drop(fs::remove_file(&temporary)))
}

fn fill_and_rename(temporary: &Path, path: &Path, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    fill(&mut File::create(temporary)?)?;
    fs::rename(temporary, path)
}

/// Removes a file, or a directory with everything in it. Succeeds if nothing is there. Never enters a mount inside the directory,
/// not even a bind mount of the same disk: it may hold somebody's data.
///
/// # Errors
/// If something is mounted inside, or the disk fails. What was removed until then stays removed.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("{} is not a path that can be removed", path.display())));
    };
    let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
    let parent = match open(parent, DIR.difference(OFlag::O_NOFOLLOW), Mode::empty()) {
        Err(Errno::ENOENT) => return Ok(()),
        opened => opened?,
    };
    let name = Path::new(name);
    match unlinkat(&parent, name, UnlinkatFlags::NoRemoveDir) {
        Ok(()) | Err(Errno::ENOENT) => return Ok(()),
        Err(Errno::EISDIR) => {}
        Err(error) => return Err(error.into()),
    }
    let dir = enter(&parent, name)?;
    // Each pass moves the directories that are too deep up into this one, for the next pass.
    while empty(&dir, &dir, 0)? > 0 {}
    Ok(unlinkat(&parent, name, UnlinkatFlags::RemoveDir)?)
}

/// Empties a directory. Moves the directories that are too deep into `top` and returns their number.
fn empty(dir: &OwnedFd, top: &OwnedFd, depth: usize) -> io::Result<usize> {
    let mut moved = 0;
    for entry in fs::read_dir(descriptor(dir))? {
        let name = PathBuf::from(entry?.file_name());
        match unlinkat(dir, &name, UnlinkatFlags::NoRemoveDir) {
            Ok(()) | Err(Errno::ENOENT) => continue,
            Err(Errno::EISDIR) => {}
            Err(error) => return Err(error.into()),
        }
        if depth == MAX_DEPTH {
            renameat(dir, &name, top, uuid::Uuid::new_v4().to_string().as_str())?;
            moved += 1;
            continue;
        }
        moved += empty(&enter(dir, &name)?, top, depth + 1)?;
        unlinkat(dir, &name, UnlinkatFlags::RemoveDir)?;
    }
    Ok(moved)
}

pub(crate) fn enter(parent: &OwnedFd, name: &Path) -> io::Result<OwnedFd> {
    openat2(parent, name, OpenHow::new().flags(DIR).resolve(ResolveFlag::RESOLVE_NO_XDEV)).map_err(|error| match error {
        Errno::EXDEV => {
            let path = fs::read_link(descriptor(parent)).unwrap_or_default().join(name);
            io::Error::new(io::ErrorKind::ResourceBusy, format!("{} was not removed because it is a mount", path.display()))
        }
        error => error.into(),
    })
}

/// A path that leads exactly to the file of the descriptor.
pub fn descriptor(descriptor: &impl AsRawFd) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", descriptor.as_raw_fd()))
}

/// Like [`descriptor`], for other processes.
pub fn descriptor_for_others(descriptor: &impl AsRawFd) -> PathBuf {
    PathBuf::from(format!("/proc/{}/fd/{}", std::process::id(), descriptor.as_raw_fd()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use nix::{
        mount::{MntFlags, MsFlags, mount, umount2},
        sys::{
            resource::{Resource, getrlimit, setrlimit},
            stat::mkdirat,
        },
    };

    use super::*;

    #[test]
    fn a_tree_is_removed_without_following_links() {
        let temporary = tempfile::tempdir().unwrap();
        let kept = temporary.path().join("kept");
        let tree = temporary.path().join("tree");
        fs::create_dir_all(kept.join("data")).unwrap();
        fs::create_dir_all(tree.join("a/b")).unwrap();
        fs::write(tree.join("a/file"), "x").unwrap();
        symlink(&kept, tree.join("a/b/link")).unwrap();
        symlink(&kept, temporary.path().join("link")).unwrap();
        for removed in [&tree, &tree, &temporary.path().join("link"), &temporary.path().join("never/was")] {
            remove_tree(removed).unwrap();
        }
        assert!(!tree.exists());
        assert!(kept.join("data").exists());
        assert_eq!(fs::read_dir(temporary.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_tree_deeper_than_the_limit_of_descriptors_is_removed() {
        let temporary = tempfile::tempdir().unwrap();
        let tree = temporary.path().join("tree");
        fs::create_dir(&tree).unwrap();
        let mut dir = open(&tree, DIR, Mode::empty()).unwrap();
        for _ in 0..2_000 {
            mkdirat(&dir, "down", Mode::S_IRWXU).unwrap();
            dir = enter(&dir, Path::new("down")).unwrap();
        }
        let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
        setrlimit(Resource::RLIMIT_NOFILE, soft.min(1024), hard).unwrap();
        remove_tree(&tree).unwrap();
        assert!(!tree.exists());
    }

    #[test]
    #[ignore = "needs root to mount"]
    fn mounted_data_is_not_removed() {
        let temporary = tempfile::tempdir().unwrap();
        let data = temporary.path().join("data");
        let tree = temporary.path().join("tree");
        fs::create_dir_all(data.join("photos")).unwrap();
        fs::create_dir_all(tree.join("volumes/photos")).unwrap();
        mount(Some(&data), &tree.join("volumes/photos"), None::<&str>, MsFlags::MS_BIND, None::<&str>).unwrap();
        let refused = remove_tree(&tree).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ResourceBusy);
        assert!(refused.to_string().ends_with("tree/volumes/photos was not removed because it is a mount"), "{refused}");
        assert!(data.join("photos").exists());
        umount2(&tree.join("volumes/photos"), MntFlags::MNT_DETACH).unwrap();
        remove_tree(&tree).unwrap();
        assert!(data.join("photos").exists() && !tree.exists());
    }
}
