//! The owner, mode, time and extended attributes of a file in a layer.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs::File,
    io,
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
};

use nix::{
    errno::Errno,
    sys::{
        stat::{Mode, fchmod},
        time::TimeSpec,
    },
    unistd::{Gid, Uid, fchown},
};
use xattr::FileExt;

/// With the value `y`, a directory hides what lower layers have in it.
pub(super) const OPAQUE_ATTRIBUTE: &str = "trusted.overlay.opaque";

#[derive(Clone)]
pub(super) struct Attributes {
    pub owner: Uid,
    pub group: Gid,
    pub mode: Mode,
    pub modified: TimeSpec,
    pub extended: BTreeMap<OsString, Vec<u8>>,
}

impl Attributes {
    pub fn of(file: &File) -> io::Result<Attributes> {
        let names = match file.list_xattr() {
            Err(error) if is_unsupported(&error) => Vec::new(),
            names => names?.filter(|name| is_allowed_attribute(name.as_bytes())).collect(),
        };
        let mut extended = BTreeMap::new();
        for name in names {
            let value = file.get_xattr(&name)?.unwrap_or_default();
            extended.insert(name, value);
        }
        let metadata = file.metadata()?;
        Ok(Attributes {
            owner: Uid::from_raw(metadata.uid()),
            group: Gid::from_raw(metadata.gid()),
            mode: Mode::from_bits_truncate(metadata.mode() & 0o7777),
            modified: TimeSpec::new(metadata.mtime(), 0),
            extended,
        })
    }

    /// Whether both are equal except for the time.
    pub fn gives_same_access(&self, other: &Attributes) -> bool {
        self.owner == other.owner && self.group == other.group && self.mode == other.mode && self.extended == other.extended
    }

    /// Sets all but the time, the owner first: a change of the owner clears set-user-id bits and capabilities.
    pub fn apply(&self, file: &File) -> io::Result<()> {
        fchown(file, Some(self.owner), Some(self.group))?;
        fchmod(file, self.mode)?;
        for (name, value) in &self.extended {
            match file.set_xattr(name, value) {
                Err(error) if is_unsupported(&error) => {}
                result => result?,
            }
        }
        Ok(())
    }
}

/// The extended attributes that an image may set. `trusted.overlay.*` is refused, as it would control overlayfs.
pub(super) fn is_allowed_attribute(name: &[u8]) -> bool {
    name == b"security.capability"
        || name.starts_with(b"user.") && !name.starts_with(b"user.overlay.")
        || name.starts_with(b"system.posix_acl_")
}

fn is_unsupported(error: &io::Error) -> bool {
    error.raw_os_error() == Some(Errno::ENOTSUP as i32)
}
