//! Opens and creates paths inside a container's root. The image's links are followed as if that root were `/`.

use std::{os::fd::OwnedFd, path::Path};

use nix::{
    errno::Errno,
    fcntl::{OFlag, OpenHow, ResolveFlag, openat, openat2, readlinkat},
    sys::stat::{Mode, mkdirat},
};

/// As many as the kernel follows in one path.
const MAX_LINKS: u32 = 40;
/// The kernel asks for another attempt if a mount or a rename anywhere on the machine coincides with a `..` in the path.
const OPEN_ATTEMPTS: usize = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    Directory,
    File,
}

impl FileKind {
    pub fn of(file: &OwnedFd) -> nix::Result<FileKind> {
        let is_dir = nix::sys::stat::fstat(file)?.st_mode & libc::S_IFMT == libc::S_IFDIR;
        Ok(if is_dir { FileKind::Directory } else { FileKind::File })
    }
}

pub struct Root(pub OwnedFd);

impl Root {
    pub fn new(dir: &Path) -> nix::Result<Root> {
        nix::fcntl::open(dir, OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty()).map(Root)
    }

    /// A descriptor that only stands for the path.
    pub fn find(&self, path: &Path) -> nix::Result<OwnedFd> {
        self.open(path, OFlag::O_PATH)
    }

    pub fn open(&self, path: &Path, flags: OFlag) -> nix::Result<OwnedFd> {
        let resolve = ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS;
        let how = OpenHow::new().flags(flags | OFlag::O_CLOEXEC).resolve(resolve);
        let path = Path::new("/").join(path);
        let mut attempts = (0..OPEN_ATTEMPTS).map(|_| openat2(&self.0, &path, how));
        attempts.find(|opened| !matches!(opened, Err(Errno::EAGAIN))).unwrap_or(Err(Errno::EAGAIN))
    }

    /// Finds the path, and creates what is missing of it. If it ends in a dangling link, creates the link's target.
    pub fn create(&self, path: &Path, kind: FileKind) -> nix::Result<OwnedFd> {
        let mut links_left = MAX_LINKS;
        self.create_within(&Path::new("/").join(path), kind, &mut links_left)
    }

    fn create_within(&self, path: &Path, kind: FileKind, links_left: &mut u32) -> nix::Result<OwnedFd> {
        match self.find(path) {
            Err(Errno::ENOENT) => {}
            found => return found,
        }
        let parent = path.parent().ok_or(Errno::ENOENT)?;
        let dir = self.create_within(parent, FileKind::Directory, links_left)?;
        let Some(name) = path.file_name() else { return self.find(path) };
        let created = match (readlinkat(&dir, name), kind) {
            (Ok(target), _) => {
                *links_left = links_left.checked_sub(1).ok_or(Errno::ELOOP)?;
                self.create_within(&parent.join(target), kind, links_left).map(drop)
            }
            (Err(_), FileKind::Directory) => mkdirat(&dir, name, Mode::from_bits_truncate(0o755)),
            (Err(_), FileKind::File) => {
                let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_RDONLY | OFlag::O_CLOEXEC;
                openat(&dir, name, flags, Mode::from_bits_truncate(0o644)).map(drop)
            }
        };
        match created {
            // Another container may have created it in a volume that they share.
            Ok(()) | Err(Errno::EEXIST) => self.find(path),
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use super::*;

    #[test]
    fn the_targets_of_dangling_links_are_created_inside_the_root() {
        let outside = tempfile::tempdir().unwrap();
        let dir = outside.path().join("root");
        fs::create_dir_all(dir.join("etc")).unwrap();
        symlink("../run/resolve/stub.conf", dir.join("etc/resolv.conf")).unwrap();
        symlink("../../../escaped", dir.join("up")).unwrap();
        symlink("/var/lib", dir.join("absolute")).unwrap();
        symlink("circle", dir.join("circle")).unwrap();
        let root = Root::new(&dir).unwrap();
        for (path, kind, created) in [
            ("/etc/resolv.conf", FileKind::File, "run/resolve/stub.conf"),
            ("/up/data", FileKind::Directory, "escaped/data"),
            ("absolute/app", FileKind::Directory, "var/lib/app"),
            ("/a/b/../c", FileKind::Directory, "a/c"),
        ] {
            assert_eq!(FileKind::of(&root.create(Path::new(path), kind).unwrap()), Ok(kind), "{path}");
            assert!(dir.join(created).exists(), "{path}");
        }
        assert_eq!(root.create(Path::new("/circle/x"), FileKind::Directory).err(), Some(Errno::ELOOP));
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 1);
    }
}
