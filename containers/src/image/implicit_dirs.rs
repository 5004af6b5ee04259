//! Directories that a layer has files in, but no entry for. They keep the owner and mode that they have in the layers below, as
//! in containerd (`mkparent` in `pkg/archive/tar.go`).
//!
//! Images share a layer whatever is below it, so the layer cannot have these attributes itself. An image that needs them gets one
//! more layer on top, with nothing but directories: overlayfs shows the attributes of the topmost directory of each name.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsStr,
    fs::{self, File},
    io,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use nix::{errno::Errno, fcntl::OFlag, sys::stat::futimens};

use super::{
    attributes::{Attributes, OPAQUE_ATTRIBUTE},
    unpack::open_dir_in_root,
};

/// An unpacked layer.
pub(super) struct Layer {
    pub root: PathBuf,
    /// Relative to the root, and without symbolic links.
    pub implicit_dirs: BTreeSet<PathBuf>,
}

/// The stored form of a layer's implicit directories: each path ends with a zero.
pub(super) fn encode(dirs: &BTreeSet<PathBuf>) -> Vec<u8> {
    dirs.iter().flat_map(|dir| [dir.as_os_str().as_bytes(), b"\0"].concat()).collect()
}

pub(super) fn decode(bytes: &[u8]) -> BTreeSet<PathBuf> {
    bytes.split(|byte| *byte == 0).filter(|path| !path.is_empty()).map(|path| OsStr::from_bytes(path).into()).collect()
}

/// The directories of the additional layer, with all directories above them. Empty if the image needs none. `layers` start with
/// the topmost.
pub(super) fn plan_top_layer(layers: &[Layer]) -> io::Result<BTreeMap<PathBuf, Attributes>> {
    let implicit = layers.iter().flat_map(|layer| &layer.implicit_dirs);
    let candidates: BTreeSet<&Path> = implicit.flat_map(|dir| dir.ancestors()).collect();
    let all_layers: Vec<usize> = (0..layers.len()).collect();
    let mut merged: BTreeMap<&Path, Vec<usize>> = BTreeMap::new();
    let mut shown: BTreeMap<&Path, Attributes> = BTreeMap::new();
    let mut planned = BTreeMap::new();
    // A directory comes before those in it.
    for path in candidates {
        let sources = match path.parent() {
            Some(parent) => merged_layers(layers, &merged[parent], path)?,
            None => all_layers.clone(),
        };
        let topmost = sources.first().copied();
        merged.insert(path, sources);
        let Some(topmost) = topmost else { continue };
        let own = Attributes::of(&File::open(layers[topmost].root.join(path))?)?;
        match listed_attributes(&layers[topmost..], path)? {
            Some(listed) if !listed.gives_same_access(&own) => {
                shown.insert(path, listed);
                planned.extend(path.ancestors().map(|dir| (dir.to_owned(), shown[dir].clone())));
            }
            _ => drop(shown.insert(path, own)),
        }
    }
    Ok(planned)
}

/// Creates the planned directories in `root`, which is empty.
pub(super) fn write_top_layer(planned: &BTreeMap<PathBuf, Attributes>, root: &Path) -> io::Result<()> {
    for path in planned.keys() {
        fs::create_dir_all(root.join(path))?;
    }
    for (path, attributes) in planned {
        let dir = File::open(root.join(path))?;
        attributes.apply(&dir)?;
        futimens(&dir, &attributes.modified, &attributes.modified)?;
    }
    Ok(())
}

/// The layers whose directories overlayfs merges at `path`. In `parent_layers`, everything above the path is a real
/// directory.
fn merged_layers(layers: &[Layer], parent_layers: &[usize], path: &Path) -> io::Result<Vec<usize>> {
    let mut merged = Vec::new();
    for &number in parent_layers {
        let dir = layers[number].root.join(path);
        match dir.symlink_metadata() {
            Ok(found) if found.is_dir() => merged.push(number),
            Ok(_) => break,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        }
        if xattr::get(&dir, OPAQUE_ATTRIBUTE).is_ok_and(|value| value.is_some()) {
            break;
        }
    }
    Ok(merged)
}

/// The attributes in the topmost layer that has an entry for the directory. `None` if there is none, or the entry is no
/// directory.
fn listed_attributes(layers: &[Layer], path: &Path) -> io::Result<Option<Attributes>> {
    for layer in layers.iter().filter(|layer| !layer.implicit_dirs.contains(path)) {
        match open_dir_in_root(File::open(&layer.root)?, path, OFlag::O_RDONLY) {
            Ok(dir) => return Attributes::of(&dir.into()).map(Some),
            Err(Errno::ENOENT) => {}
            Err(Errno::ENOTDIR | Errno::ELOOP) => break,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(None)
}
