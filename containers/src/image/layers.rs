//! Adds layers to the store, and names the directories that make up an image.

use std::{
    collections::HashSet,
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use super::{
    ImageError,
    implicit_dirs::{self, Layer},
    store::{ContentGuard, ImageConfiguration, ImageRecord, ImageStore, TemporaryDir, verify_diff_id},
    stream::{HashingReader, decompress, digest_of},
    unpack::unpack_layer,
};
use crate::files::write_atomically;

// The extensions of the files beside a layer's directory.
const SIZE: &str = "size";
const IMPLICIT_DIRS: &str = "implicit";

impl ImageStore {
    /// The names of an image's directories in [`ImageStore::layers_dir`], the topmost first, as overlayfs expects them. A layer
    /// that the image has several times is named once: overlayfs refuses a repeat, and only the topmost use has an effect.
    pub fn layer_names(&self, image_id: &str, diff_ids: &[String]) -> Vec<String> {
        let top = Some(Self::top_layer_name(image_id)).filter(|name| self.layers_dir().join(name).is_dir());
        let mut names: Vec<String> = top.into_iter().chain(diff_ids.iter().rev().map(|layer| Self::layer_name(layer))).collect();
        let mut seen = HashSet::new();
        names.retain(|name| seen.insert(name.clone()));
        names
    }

    /// The name of the layer that corrects an image's [implicit directories](implicit_dirs). No diffID has this name.
    pub(super) fn top_layer_name(image_id: &str) -> String {
        format!("t{}", Self::layer_name(image_id))
    }

    /// Whether the layer is in the store. False for a name that is not a digest.
    pub(super) fn has_layer(&self, diff_id: &str) -> bool {
        self.layer_path(diff_id).is_ok_and(|path| path.is_dir())
    }

    /// Unpacks a layer, compressed or not, verifies its diffID and adds it to the store. Blocking.
    pub(super) fn add_layer(&self, _guard: &ContentGuard, diff_id: &str, layer: impl Read) -> Result<(), ImageError> {
        let path = self.layer_path(diff_id)?;
        if self.has_layer(diff_id) {
            return Ok(());
        }
        let (_dir, root) = self.empty_layer()?;
        let mut reader = HashingReader::new(decompress(layer).map_err(ImageError::io(format!("read layer {diff_id}")))?);
        let unpacked =
            unpack_layer(&mut reader, &root).map_err(|cause| ImageError::Layer { layer: diff_id.to_owned(), cause })?;
        io::copy(&mut reader, &mut io::sink()).map_err(ImageError::io(format!("read layer {diff_id}")))?;
        let found = reader.digest();
        if found != diff_id {
            return Err(ImageError::Invalid(format!("a layer has digest {found}, but the image expects {diff_id}")));
        }
        write_beside(&path, SIZE, unpacked.content_bytes.to_string().as_bytes())?;
        if !unpacked.implicit_dirs.is_empty() {
            write_beside(&path, IMPLICIT_DIRS, &implicit_dirs::encode(&unpacked.implicit_dirs))?;
        }
        put_into_place(&root, &path)
    }

    /// Adds an image to the store under the given names. Its layers must be there. Other images lose these names.
    pub(super) fn commit(
        &self,
        guard: &ContentGuard,
        configuration: &[u8],
        references: &[String],
    ) -> Result<ImageRecord, ImageError> {
        let id = digest_of(configuration);
        let parsed = ImageConfiguration::parse(configuration)?;
        let mut size_bytes = configuration.len() as u64;
        let mut layers = Vec::new();
        for diff_id in parsed.rootfs.diff_ids.iter().rev() {
            let root = self.layer_path(diff_id)?;
            if !root.is_dir() {
                return Err(ImageError::Invalid(format!("layer {diff_id} of image {id} is missing")));
            }
            size_bytes += String::from_utf8_lossy(&read_beside(&root, SIZE)?).parse::<u64>().unwrap_or(0);
            let implicit_dirs = implicit_dirs::decode(&read_beside(&root, IMPLICIT_DIRS)?);
            layers.push(Layer { root, implicit_dirs });
        }
        self.add_top_layer(&id, &layers)?;
        self.add_record(guard, configuration, size_bytes, references)
    }

    fn add_top_layer(&self, image_id: &str, layers: &[Layer]) -> Result<(), ImageError> {
        let path = self.layers_dir().join(Self::top_layer_name(image_id));
        if path.is_dir() {
            return Ok(());
        }
        let planned =
            implicit_dirs::plan_top_layer(layers).map_err(ImageError::io(format!("read the directories of {image_id}")))?;
        if planned.is_empty() {
            return Ok(());
        }
        let (_dir, root) = self.empty_layer()?;
        implicit_dirs::write_top_layer(&planned, &root).map_err(ImageError::io_at("create directories in", &root))?;
        put_into_place(&root, &path)
    }

    /// The root of a new layer, in a temporary directory.
    fn empty_layer(&self) -> Result<(TemporaryDir, PathBuf), ImageError> {
        let dir = self.temporary_dir()?;
        let root = dir.path.join("layer");
        fs::create_dir(&root).map_err(ImageError::io_at("create", &root))?;
        fs::set_permissions(&root, PermissionsExt::from_mode(0o755)).map_err(ImageError::io_at("set the mode of", &root))?;
        Ok((dir, root))
    }

    fn layer_path(&self, diff_id: &str) -> Result<PathBuf, ImageError> {
        verify_diff_id(diff_id)?;
        Ok(self.layers_dir().join(Self::layer_name(diff_id)))
    }
}

/// Gives a complete layer its name, unless another process was faster.
fn put_into_place(root: &Path, path: &Path) -> Result<(), ImageError> {
    // The directory's name promises this content, also after a power failure.
    File::open(root).and_then(|dir| Ok(nix::unistd::syncfs(dir)?)).map_err(ImageError::io_at("flush to disk", root))?;
    match fs::rename(root, path) {
        Err(_) if path.is_dir() => Ok(()),
        result => result.map_err(ImageError::io_at("put into place", path)),
    }
}

fn write_beside(layer: &Path, extension: &str, bytes: &[u8]) -> Result<(), ImageError> {
    let path = layer.with_extension(extension);
    write_atomically(&path, bytes).map_err(ImageError::io_at("write", &path))
}

/// A missing file counts as empty.
fn read_beside(layer: &Path, extension: &str) -> Result<Vec<u8>, ImageError> {
    let path = layer.with_extension(extension);
    match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        result => result.map_err(ImageError::io_at("read", &path)),
    }
}
