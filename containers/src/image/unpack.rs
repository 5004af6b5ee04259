//! Unpacks one layer's tar stream into a directory, in the form that overlayfs needs: whiteouts become 0/0 character devices, and
//! opaque directories get an extended attribute.
//!
//! The archive is not trusted. The kernel resolves every path inside the layer's directory (`openat2` with `RESOLVE_IN_ROOT`), so
//! that no symbolic link, absolute name or `..` leads out of it.

use std::{
    collections::{BTreeSet, HashMap},
    ffi::{OsStr, OsString},
    fs::{self, File},
    io::{self, Read, Write},
    os::{
        fd::{AsFd, OwnedFd},
        unix::ffi::OsStrExt,
    },
    path::{Component, Path, PathBuf},
};

use nix::{
    errno::Errno,
    fcntl::{AtFlags, OFlag, OpenHow, ResolveFlag, open, openat, openat2},
    sys::{
        stat::{FileStat, Mode, SFlag, UtimensatFlags, fchmod, fstatat, futimens, makedev, mkdirat, mknodat, utimensat},
        time::TimeSpec,
    },
    unistd::{LinkatFlags, UnlinkatFlags, fchownat, linkat, symlinkat, unlinkat},
};
use tar::EntryType;
use xattr::FileExt;

use super::{
    attributes::{Attributes, OPAQUE_ATTRIBUTE},
    tar_entry::{EntryHeader, for_each_entry},
};
use crate::files::{descriptor, remove_tree};

#[derive(Debug, thiserror::Error)]
pub enum UnpackError {
    #[error("failed to read the archive: {0}")]
    Archive(io::Error),
    #[error("entry {path:?} is refused: {problem}")]
    Refused { path: PathBuf, problem: &'static str },
    #[error("failed to {action} {path:?}: {cause}")]
    Entry { action: &'static str, path: PathBuf, cause: io::Error },
}

const WHITEOUT_PREFIX: &[u8] = b".wh.";
const WHITEOUT_META_PREFIX: &[u8] = b".wh..wh.";
const OPAQUE_MARKER: &[u8] = b".wh..wh..opq";
const MAX_OPEN_ATTEMPTS: usize = 128;
const COPY_BUFFER_BYTES: usize = 256 << 10;
/// Of a directory that has no entry in any layer.
const IMPLICIT_DIR_MODE: Mode = Mode::from_bits_truncate(0o755);

pub(super) struct UnpackedLayer {
    /// The size of all files' content.
    pub content_bytes: u64,
    /// The directories that the archive has no entry for, by their paths without symbolic links.
    pub implicit_dirs: BTreeSet<PathBuf>,
}

/// Unpacks an uncompressed tar stream into `destination`, which must exist and be empty. Needs root, for owners and device nodes.
pub(super) fn unpack_layer(reader: impl Read, destination: &Path) -> Result<UnpackedLayer, UnpackError> {
    let root = open(destination, OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty())
        .map_err(entry_error("open", destination))?;
    let mut unpacker = Unpacker {
        root,
        parent: None,
        dir_times: HashMap::new(),
        buffer: vec![0; COPY_BUFFER_BYTES],
        layer: UnpackedLayer { content_bytes: 0, implicit_dirs: BTreeSet::new() },
    };
    for_each_entry(reader, UnpackError::Archive, |header, content| unpacker.entry(header, content))?;
    unpacker.set_dir_times()?;
    Ok(unpacker.layer)
}

struct Unpacker {
    root: OwnedFd,
    /// The directory of the previous entry. Most entries are in the same directory as the one before.
    parent: Option<(PathBuf, OwnedFd)>,
    /// Applied at the end, since adding a file changes its directory's time.
    dir_times: HashMap<PathBuf, TimeSpec>,
    buffer: Vec<u8>,
    layer: UnpackedLayer,
}

impl Unpacker {
    fn entry(&mut self, header: EntryHeader, content: &mut dyn Read) -> Result<(), UnpackError> {
        let EntryHeader { kind, path: raw, link_target, device, attributes } = header;
        let path = relative(&raw)?;
        let Some(name) = path.file_name().map(OsStr::to_owned) else {
            return self.root_dir(attributes, kind, &raw);
        };
        let parent_path = path.parent().map(Path::to_owned).unwrap_or_default();
        self.open_parent(&parent_path)?;

        if name.as_bytes() == OPAQUE_MARKER {
            let dir = self.reopen_dir(&parent_path)?;
            return dir.set_xattr(OPAQUE_ATTRIBUTE, b"y").map_err(io_entry_error("mark as opaque", &parent_path));
        }
        if name.as_bytes().starts_with(WHITEOUT_META_PREFIX) {
            return Ok(());
        }
        if let Some(hidden) = name.as_bytes().strip_prefix(WHITEOUT_PREFIX) {
            return self.whiteout(&path, OsStr::from_bytes(hidden));
        }
        match kind {
            EntryType::Directory => self.dir(&path, &name, attributes),
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => self.file(&path, &name, content, attributes),
            EntryType::Symlink => {
                let target = non_empty(link_target, &path)?;
                self.remove_existing(&path, &name)?;
                let parent = self.parent_fd();
                symlinkat(target.as_os_str(), parent, name.as_os_str()).map_err(entry_error("link", &path))?;
                self.attributes_of_link(&path, &name, &attributes)
            }
            EntryType::Link => {
                let target = relative(&PathBuf::from(non_empty(link_target, &path)?))?;
                self.hard_link(&path, &name, &target)
            }
            EntryType::Char | EntryType::Block | EntryType::Fifo => self.device(&path, &name, kind, device, attributes),
            _ => Err(UnpackError::Refused { path, problem: "its type is not supported" }),
        }
    }

    fn root_dir(&mut self, attributes: Attributes, kind: EntryType, raw: &Path) -> Result<(), UnpackError> {
        if kind != EntryType::Directory {
            return Err(UnpackError::Refused { path: raw.to_owned(), problem: "the root must be a directory" });
        }
        let dir = self.reopen_dir(Path::new(""))?;
        attributes.apply(&dir).map_err(io_entry_error("set the attributes of", raw))?;
        self.dir_times.insert(PathBuf::new(), attributes.modified);
        Ok(())
    }

    fn dir(&mut self, path: &Path, name: &OsStr, attributes: Attributes) -> Result<(), UnpackError> {
        let there = self.stat(name).map_err(entry_error("stat", path))?;
        if !there.is_some_and(|stat| is_dir(&stat)) {
            self.remove_existing(path, name)?;
            mkdirat(self.parent_fd(), name, Mode::S_IRWXU).map_err(entry_error("create", path))?;
        }
        let flags = OFlag::O_RDONLY | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let dir = File::from(openat(self.parent_fd(), name, flags, Mode::empty()).map_err(entry_error("open", path))?);
        attributes.apply(&dir).map_err(io_entry_error("set the attributes of", path))?;
        self.dir_times.insert(path.to_owned(), attributes.modified);
        if !self.layer.implicit_dirs.is_empty() {
            let real = self.real_path(&dir).map_err(io_entry_error("resolve", path))?;
            self.layer.implicit_dirs.remove(&real);
        }
        Ok(())
    }

    fn file(&mut self, path: &Path, name: &OsStr, content: &mut dyn Read, attributes: Attributes) -> Result<(), UnpackError> {
        self.remove_existing(path, name)?;
        let flags = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let created =
            openat(self.parent_fd(), name, flags, Mode::S_IRUSR | Mode::S_IWUSR).map_err(entry_error("create", path))?;
        let mut file = File::from(created);
        loop {
            let count = content.read(&mut self.buffer).map_err(UnpackError::Archive)?;
            if count == 0 {
                break;
            }
            file.write_all(&self.buffer[..count]).map_err(io_entry_error("write", path))?;
            self.layer.content_bytes += count as u64;
        }
        attributes.apply(&file).map_err(io_entry_error("set the attributes of", path))?;
        futimens(&file, &attributes.modified, &attributes.modified).map_err(entry_error("set the time of", path))
    }

    fn hard_link(&mut self, path: &Path, name: &OsStr, target: &Path) -> Result<(), UnpackError> {
        let Some(target_name) = target.file_name() else {
            return Err(UnpackError::Refused { path: path.to_owned(), problem: "a hard link to the root" });
        };
        // As in containerd, the target must be in this layer.
        let missing = |errno| match errno {
            Errno::ENOENT => {
                UnpackError::Refused { path: path.to_owned(), problem: "a hard link to a file that is not in its layer" }
            }
            errno => entry_error("link", path)(errno),
        };
        let target_parent = self.open_in_root(target.parent().unwrap_or(Path::new("")), OFlag::O_PATH).map_err(missing)?;
        if target == path {
            return Ok(());
        }
        self.remove_existing(path, name)?;
        linkat(&target_parent, target_name, self.parent_fd(), name, LinkatFlags::empty()).map_err(missing)
    }

    fn device(
        &mut self,
        path: &Path,
        name: &OsStr,
        kind: EntryType,
        device: u64,
        attributes: Attributes,
    ) -> Result<(), UnpackError> {
        let flag = match kind {
            EntryType::Char => SFlag::S_IFCHR,
            EntryType::Block => SFlag::S_IFBLK,
            _ => SFlag::S_IFIFO,
        };
        if flag == SFlag::S_IFCHR && device == 0 {
            return Err(UnpackError::Refused { path: path.to_owned(), problem: "a 0/0 device is an overlay's whiteout" });
        }
        self.remove_existing(path, name)?;
        mknodat(self.parent_fd(), name, flag, attributes.mode, device).map_err(entry_error("create", path))?;
        self.attributes_of_link(path, name, &attributes)?;
        nix::sys::stat::fchmodat(self.parent_fd(), name, attributes.mode, nix::sys::stat::FchmodatFlags::FollowSymlink)
            .map_err(entry_error("set the mode of", path))
    }

    fn whiteout(&mut self, path: &Path, hidden: &OsStr) -> Result<(), UnpackError> {
        if matches!(hidden.as_bytes(), b"" | b"." | b"..") {
            return Err(UnpackError::Refused { path: path.to_owned(), problem: "a whiteout without a valid file name" });
        }
        self.remove_existing(path, hidden)?;
        mknodat(self.parent_fd(), hidden, SFlag::S_IFCHR, Mode::empty(), makedev(0, 0)).map_err(entry_error("white out", path))
    }

    fn attributes_of_link(&self, path: &Path, name: &OsStr, attributes: &Attributes) -> Result<(), UnpackError> {
        let parent = self.parent_fd();
        fchownat(parent, name, Some(attributes.owner), Some(attributes.group), AtFlags::AT_SYMLINK_NOFOLLOW)
            .map_err(entry_error("set the owner of", path))?;
        utimensat(parent, name, &attributes.modified, &attributes.modified, UtimensatFlags::NoFollowSymlink)
            .map_err(entry_error("set the time of", path))
    }

    /// Opens the entry's directory, and creates missing parts of its path.
    fn open_parent(&mut self, path: &Path) -> Result<(), UnpackError> {
        if self.parent.as_ref().is_some_and(|(known, _)| known == path) {
            return Ok(());
        }
        let dir = match self.open_in_root(path, OFlag::O_PATH) {
            Err(Errno::ENOENT) => self.create_implicit_dirs(path)?,
            found => found.map_err(entry_error("open", path))?,
        };
        self.parent = Some((path.to_owned(), dir));
        Ok(())
    }

    fn create_implicit_dirs(&mut self, path: &Path) -> Result<OwnedFd, UnpackError> {
        let mut walked = PathBuf::new();
        let mut dir = self.open_in_root(&walked, OFlag::O_PATH).map_err(entry_error("open", path))?;
        for component in path.components() {
            walked.push(component);
            dir = match self.open_in_root(&walked, OFlag::O_PATH) {
                Err(Errno::ENOENT) => {
                    mkdirat(&dir, component.as_os_str(), Mode::S_IRWXU).map_err(entry_error("create", &walked))?;
                    let created = self.reopen_dir(&walked)?;
                    fchmod(&created, IMPLICIT_DIR_MODE).map_err(entry_error("set the mode of", &walked))?;
                    let real = self.real_path(&created).map_err(io_entry_error("resolve", &walked))?;
                    self.layer.implicit_dirs.insert(real);
                    created.into()
                }
                found => found.map_err(entry_error("open", &walked))?,
            };
        }
        Ok(dir)
    }

    /// Where an open directory is in the layer. Its entry may name it through a symbolic link.
    fn real_path(&self, dir: &File) -> io::Result<PathBuf> {
        let root = fs::read_link(descriptor(&self.root))?;
        Ok(fs::read_link(descriptor(dir))?.strip_prefix(root).map_err(io::Error::other)?.to_owned())
    }

    fn open_in_root(&self, path: &Path, flags: OFlag) -> Result<OwnedFd, Errno> {
        open_dir_in_root(&self.root, path, flags)
    }

    fn reopen_dir(&self, path: &Path) -> Result<File, UnpackError> {
        self.open_in_root(path, OFlag::O_RDONLY).map(File::from).map_err(entry_error("open", path))
    }

    fn parent_fd(&self) -> std::os::fd::BorrowedFd<'_> {
        self.parent.as_ref().map_or(self.root.as_fd(), |(_, dir)| dir.as_fd())
    }

    fn stat(&self, name: &OsStr) -> Result<Option<FileStat>, Errno> {
        match fstatat(self.parent_fd(), name, AtFlags::AT_SYMLINK_NOFOLLOW) {
            Ok(stat) => Ok(Some(stat)),
            Err(Errno::ENOENT) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Removes what is at the entry's path: the last entry with a name wins.
    fn remove_existing(&mut self, path: &Path, name: &OsStr) -> Result<(), UnpackError> {
        let Some(stat) = self.stat(name).map_err(entry_error("stat", path))? else { return Ok(()) };
        if is_dir(&stat) {
            let existing = descriptor(&self.parent_fd()).join(name);
            remove_tree(&existing).map_err(io_entry_error("replace", path))?;
            self.dir_times.retain(|dir, _| !dir.starts_with(path));
            return Ok(());
        }
        unlinkat(self.parent_fd(), name, UnlinkatFlags::NoRemoveDir).map_err(entry_error("replace", path))
    }

    fn set_dir_times(&mut self) -> Result<(), UnpackError> {
        for (path, time) in &self.dir_times {
            match self.reopen_dir(path) {
                Ok(dir) => futimens(&dir, time, time).map_err(entry_error("set the time of", path))?,
                Err(UnpackError::Entry { cause, .. })
                    if matches!(cause.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Opens a directory as if `root` were the root of the file system. An empty path names the root.
pub(super) fn open_dir_in_root(root: impl AsFd, path: &Path, flags: OFlag) -> Result<OwnedFd, Errno> {
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    let resolve = ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS;
    let how = OpenHow::new().flags(flags | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC).resolve(resolve);
    // The kernel gives up on a link with `..` if anything on the machine is renamed or mounted meanwhile (openat2(2)).
    let mut attempts = (0..MAX_OPEN_ATTEMPTS).map(|_| openat2(&root, path, how));
    attempts.find(|opened| !matches!(opened, Err(Errno::EAGAIN))).unwrap_or(Err(Errno::EAGAIN))
}

fn is_dir(stat: &FileStat) -> bool {
    SFlag::from_bits_truncate(stat.st_mode & SFlag::S_IFMT.bits()) == SFlag::S_IFDIR
}

/// Returns the entry's path relative to the layer's root. Refuses `..`.
fn relative(raw: &Path) -> Result<PathBuf, UnpackError> {
    let mut path = PathBuf::new();
    for component in raw.components() {
        match component {
            Component::Normal(part) => path.push(part),
            Component::RootDir | Component::CurDir => {}
            Component::ParentDir | Component::Prefix(_) => {
                return Err(UnpackError::Refused { path: raw.to_owned(), problem: "its path points outside the layer" });
            }
        }
    }
    Ok(path)
}

fn non_empty(link_target: OsString, path: &Path) -> Result<OsString, UnpackError> {
    if link_target.is_empty() {
        return Err(UnpackError::Refused { path: path.to_owned(), problem: "a link without a target" });
    }
    Ok(link_target)
}

fn entry_error(action: &'static str, path: &Path) -> impl FnOnce(Errno) -> UnpackError {
    let path = path.to_owned();
    move |errno| UnpackError::Entry { action, path, cause: errno.into() }
}

fn io_entry_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> UnpackError {
    let path = path.to_owned();
    move |cause| UnpackError::Entry { action, path, cause }
}
