//! Mounts the files of an image read-only, for volumes.

use std::{fs, io, path::Path};

use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
    unistd::chdir,
};

use super::{ImageError, store::ImageStore};

/// overlayfs needs two layers if none is writable, and an image may have none. Relative to the folder of all layers.
const EMPTY_LAYERS: [&str; 2] = ["../empty/1", "../empty/2"];

impl ImageStore {
    /// Mounts an image on `target`. Its layers stay until the folder that contains `target` is removed. Blocking.
    pub fn mount(&self, id: &str, target: &Path) -> Result<(), ImageError> {
        self.add_use_by_file(&target.with_extension("image"), id)?;
        let mut layers = self.layer_names(id, &self.configuration(id)?.rootfs.diff_ids);
        layers.extend(EMPTY_LAYERS.map(str::to_owned));
        let options = format!("lowerdir={}", layers.join(":"));
        // The options must fit into one page, so the names are relative. A thread can have a current folder of its own.
        let attach = || {
            unshare(CloneFlags::CLONE_FS)?;
            chdir(&self.layers_folder())?;
            EMPTY_LAYERS.iter().try_for_each(fs::create_dir_all)?;
            let flags = MsFlags::MS_RDONLY | MsFlags::MS_NODEV | MsFlags::MS_NOSUID;
            Ok(mount(Some("overlay"), target, Some("overlay"), flags, Some(options.as_str()))?)
        };
        let mounted = std::thread::scope(|scope| scope.spawn(attach).join());
        mounted.unwrap_or_else(|_| Err(io::ErrorKind::Other.into())).map_err(ImageError::io(format!("mount image {id}")))
    }
}
