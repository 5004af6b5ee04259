//! The store of images on a machine. Several node agents may share one directory.
//!
//! ```text
//! index.json              the images by id, with their references
//! index.lock              held while index.json is read and rewritten
//! content.lock            shared while layers are being added, exclusive while unused ones are deleted
//! blobs/sha256/<hex>      image configurations
//! layers/<hex>            unpacked layers by diffID (its first 32 digits: overlayfs limits the length of its options)
//! layers/<hex>.size       the size of a layer's files
//! layers/<hex>.implicit   the directories that a layer has no entry for, if there are any
//! layers/t<hex>           by image id: the owners and modes of such directories, if they differ from the default
//! downloads/<hex>         locked while a process downloads the layer
//! uses/<owner>/<id>       the image of each container: its layers are not deleted
//! uses/.links/<hex>       links to such files elsewhere, for the images of volumes
//! temporary/              layers in progress
//! ```
//! A layer or a blob is renamed to its final name when it is complete and verified.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Weak, atomic::AtomicBool},
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{
    ImageError,
    progress::ProgressTracker,
    reference::{ImageReference, is_sha256},
    stream::digest_of,
};
use crate::{
    files::{remove_tree, write_atomically, write_unsynced},
    runtime::Image,
};

/// Format 1 has no `layers/t<hex>` and no `.implicit` files. It opens as it is, and the first change of the index raises it: an
/// agent that knows only format 1 would delete those layers while containers use them.
const FORMAT: u32 = 2;

/// An image: its configuration and its layers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageRecord {
    /// The digest of the image's configuration: `sha256:…`.
    pub id: String,
    /// The canonical names, by tag and by digest.
    pub references: BTreeSet<String>,
    /// The layers' diffIDs, the lowest first.
    pub layers: Vec<String>,
    pub size_bytes: u64,
    /// The user part of the image's `config.User`, if it is a number.
    pub user: Option<i64>,
    /// The same, if it is a name. It is not in the index, but read from the image's configuration.
    #[serde(skip)]
    pub user_name: Option<String>,
    /// Whether the image was loaded from a file, so that no registry may have it.
    #[serde(default)]
    pub pinned: bool,
}

/// The parts of an OCI image configuration that matter for containers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageConfiguration {
    #[serde(default)]
    pub config: Option<ProcessDefaults>,
    #[serde(default)]
    pub rootfs: RootFileSystem,
}

impl ImageConfiguration {
    /// Parses an image's configuration. Its `rootfs.diff_ids` become names of directories.
    ///
    /// # Errors
    /// If the text is not an image configuration, or a layer's name is not a sha256 digest.
    pub fn parse(bytes: &[u8]) -> Result<ImageConfiguration, ImageError> {
        let parsed: ImageConfiguration = trireme_text::go_json::from_slice(bytes)
            .map_err(|error| ImageError::Invalid(format!("failed to parse the image's configuration: {error}")))?;
        for diff_id in &parsed.rootfs.diff_ids {
            verify_diff_id(diff_id)?;
        }
        Ok(parsed)
    }

    /// The part of `config.User` before the group. `None` if it is empty.
    fn user(&self) -> Option<&str> {
        let user = self.config.as_ref()?.user.as_deref()?;
        user.split(':').next().filter(|user| !user.is_empty())
    }
}

/// `config` of the image configuration, with the specification's field names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ProcessDefaults {
    pub user: Option<String>,
    pub env: Option<Vec<String>>,
    pub entrypoint: Option<Vec<String>>,
    pub cmd: Option<Vec<String>>,
    pub working_dir: Option<String>,
    pub stop_signal: Option<String>,
    /// The keys are the directories of the image's `VOLUME` lines. The values mean nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volumes: Option<BTreeMap<String, serde_json::Value>>,
}

/// `rootfs` of the image configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootFileSystem {
    #[serde(default)]
    pub diff_ids: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Index {
    format: u32,
    pub images: BTreeMap<String, ImageRecord>,
}

/// The image store. Clones are cheap.
#[derive(Clone)]
pub struct ImageStore {
    pub(super) root: Arc<PathBuf>,
    /// The name of this agent's directory under `uses`.
    owner: Arc<str>,
    /// The pulls of this process, by their canonical references.
    pub(super) pulls: Arc<Mutex<HashMap<String, Weak<ProgressTracker>>>>,
    /// Whether an image was removed and its layers are not deleted yet.
    pub(super) has_garbage: Arc<AtomicBool>,
}

/// While this exists, no process deletes unused content.
pub(super) struct ContentGuard {
    _lock: File,
}

impl ImageStore {
    /// Opens or creates the store. `owner` is the name of this agent among those that share the store.
    pub fn open(root: &Path, owner: &str) -> Result<ImageStore, ImageError> {
        for dir in ["blobs/sha256", "downloads", "layers", "uses", "temporary"] {
            let path = root.join(dir);
            fs::create_dir_all(&path).map_err(ImageError::io_at("create", &path))?;
        }
        let uses = root.join("uses").join(owner);
        fs::create_dir_all(&uses).map_err(ImageError::io_at("create", &uses))?;
        let root = root.canonicalize().map_err(ImageError::io_at("resolve", root))?;
        let store = ImageStore { root: Arc::new(root), owner: owner.into(), pulls: Arc::default(), has_garbage: Arc::default() };
        store.read_index()?;
        store.remove_leftovers()?;
        Ok(store)
    }

    /// The directory of all layers. The directory of one layer is [`ImageStore::layer_name`] in it.
    pub fn layers_dir(&self) -> PathBuf {
        self.root.join("layers")
    }

    /// The name of a layer's directory in [`ImageStore::layers_dir`].
    pub fn layer_name(diff_id: &str) -> String {
        hex_of(diff_id).chars().take(32).collect()
    }

    /// Finds an image by name, by digest or by id.
    pub fn find(&self, reference: &str) -> Result<Option<ImageRecord>, ImageError> {
        let index = self.read_index()?;
        if let Some(record) = index.images.get(reference) {
            return Ok(Some(self.with_user_name(record.clone())));
        }
        let parsed = ImageReference::parse(reference)?;
        Ok(find_record(&index, &parsed).map(|record| self.with_user_name(record.clone())))
    }

    pub fn list(&self) -> Result<Vec<ImageRecord>, ImageError> {
        Ok(self.read_index()?.images.into_values().map(|record| self.with_user_name(record)).collect())
    }

    /// An image that is being removed may have no configuration. It then has no user, which counts as root.
    pub(super) fn with_user_name(&self, mut record: ImageRecord) -> ImageRecord {
        if record.user.is_none()
            && let Ok(configuration) = self.configuration(&record.id)
        {
            record.user_name = configuration.user().map(str::to_owned);
        }
        record
    }

    pub fn configuration(&self, id: &str) -> Result<ImageConfiguration, ImageError> {
        let path = self.blob_path(id);
        let bytes = fs::read(&path).map_err(ImageError::io_at("read", &path))?;
        ImageConfiguration::parse(&bytes)
    }

    /// Records that a container uses the image. Its layers stay until [`ImageStore::remove_use`].
    pub fn add_use(&self, container: &str, image_id: &str) -> Result<(), ImageError> {
        let _guard = self.content_guard()?;
        let path = self.use_path(container);
        write_unsynced(&path, image_id.as_bytes()).map_err(ImageError::io_at("write", &path))?;
        if self.read_index()?.images.contains_key(image_id) {
            return Ok(());
        }
        self.remove_use(container)?;
        Err(ImageError::Invalid(format!("image {image_id} was removed")))
    }

    /// Creates `file`, and keeps the layers of the image as long as it exists.
    pub(super) fn add_use_by_file(&self, file: &Path, image_id: &str) -> Result<(), ImageError> {
        let _guard = self.content_guard()?;
        let links = self.root.join("uses/.links");
        fs::create_dir_all(&links).map_err(ImageError::io_at("create", &links))?;
        for ended in entries(&links)?.iter().filter(|link| link.try_exists().is_ok_and(|exists| !exists)) {
            remove_tree(ended).map_err(ImageError::io_at("remove", ended))?;
        }
        fs::write(file, image_id).map_err(ImageError::io_at("write", file))?;
        let link = links.join(hex_of(&digest_of(file.as_os_str().as_encoded_bytes())));
        remove_tree(&link).and_then(|()| std::os::unix::fs::symlink(file, &link)).map_err(ImageError::io_at("create", &link))
    }

    pub fn remove_use(&self, container: &str) -> Result<(), ImageError> {
        let path = self.use_path(container);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(ImageError::io_at("remove", &path)(error)),
            _ => Ok(()),
        }
    }

    /// Removes the uses of this agent's containers that are not in the set. For the start after a crash.
    pub fn retain_uses(&self, containers: &BTreeSet<String>) -> Result<(), ImageError> {
        let dir = self.root.join("uses").join(&*self.owner);
        for entry in fs::read_dir(&dir).map_err(ImageError::io_at("list", &dir))? {
            let name = entry.map_err(ImageError::io_at("list", &dir))?.file_name();
            let name = name.to_string_lossy();
            if !containers.contains(&*name) {
                self.remove_use(&name)?;
            }
        }
        Ok(())
    }

    /// Prevents every process from deleting unused content, such as new layers that are not in the index yet.
    pub(super) fn content_guard(&self) -> Result<ContentGuard, ImageError> {
        let path = self.root.join("content.lock");
        let lock = open_lock(&path)?;
        lock.lock_shared().map_err(ImageError::io_at("lock", &path))?;
        Ok(ContentGuard { _lock: lock })
    }

    /// Creates an empty directory for work in progress on the store's file system. The directory is deleted when the result is
    /// dropped.
    pub(super) fn temporary_dir(&self) -> Result<TemporaryDir, ImageError> {
        let path = self.root.join("temporary").join(format!("{}-{}", std::process::id(), uuid::Uuid::new_v4()));
        fs::create_dir_all(&path).map_err(ImageError::io_at("create", &path))?;
        Ok(TemporaryDir { path })
    }

    /// Adds an image to the index under the given names. Other images lose these names.
    pub(super) fn add_record(
        &self,
        _guard: &ContentGuard,
        configuration: &[u8],
        size_bytes: u64,
        references: &[String],
    ) -> Result<ImageRecord, ImageError> {
        let parsed = ImageConfiguration::parse(configuration)?;
        let id = digest_of(configuration);
        let blob = self.blob_path(&id);
        write_atomically(&blob, configuration).map_err(ImageError::io_at("write", &blob))?;
        let user = parsed.user().and_then(|user| user.parse().ok());
        self.change_index(|index| {
            for record in index.images.values_mut() {
                record.references.retain(|reference| !references.contains(reference));
            }
            let record = index.images.entry(id.clone()).or_insert_with(|| ImageRecord {
                id: id.clone(),
                references: BTreeSet::new(),
                layers: parsed.rootfs.diff_ids.clone(),
                size_bytes,
                user,
                user_name: None,
                pinned: false,
            });
            record.references.extend(references.iter().cloned());
            Ok(self.with_user_name(record.clone()))
        })
    }

    /// Runs work with the store on a thread that may block.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&ImageStore) -> Result<T, ImageError> + Send + 'static,
    ) -> Result<T, ImageError> {
        let store = self.clone();
        match trireme_system::spawn_blocking(move || work(&store)).await {
            Ok(result) => result,
            Err(error) => Err(ImageError::Io { context: "image store".to_owned(), cause: io::Error::other(error) }),
        }
    }

    /// Deletes the temporary directories of processes that have exited.
    fn remove_leftovers(&self) -> Result<(), ImageError> {
        for path in entries(&self.root.join("temporary"))? {
            let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
            let process = name.split('-').next().unwrap_or_default();
            if process != std::process::id().to_string() && !Path::new("/proc").join(process).exists() {
                remove_tree(&path).map_err(ImageError::io_at("remove", &path))?;
            }
        }
        Ok(())
    }

    fn read_index(&self) -> Result<Index, ImageError> {
        let path = self.root.join("index.json");
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Index { format: FORMAT, images: BTreeMap::new() });
            }
            Err(error) => return Err(ImageError::io_at("read", &path)(error)),
        };
        let index: Index = serde_json::from_slice(&bytes)
            .map_err(|error| ImageError::Invalid(format!("failed to parse {}: {error}", path.display())))?;
        if index.format > FORMAT {
            return Err(ImageError::Format { path: self.root.display().to_string(), found: index.format, known: FORMAT });
        }
        Ok(index)
    }

    pub(super) fn change_index<T>(&self, change: impl FnOnce(&mut Index) -> Result<T, ImageError>) -> Result<T, ImageError> {
        let lock_path = self.root.join("index.lock");
        let lock = open_lock(&lock_path)?;
        lock.lock().map_err(ImageError::io_at("lock", &lock_path))?;
        let mut index = self.read_index()?;
        let result = change(&mut index)?;
        index.format = FORMAT;
        index.images.retain(|_, record| !record.references.is_empty());
        let bytes = serde_json::to_vec_pretty(&index).map_err(|error| ImageError::Invalid(format!("image index: {error}")))?;
        let path = self.root.join("index.json");
        write_atomically(&path, &bytes).map_err(ImageError::io_at("write", &path))?;
        Ok(result)
    }

    pub(super) fn blob_path(&self, digest: &str) -> PathBuf {
        self.root.join("blobs/sha256").join(hex_of(digest))
    }

    fn use_path(&self, container: &str) -> PathBuf {
        self.root.join("uses").join(&*self.owner).join(container)
    }
}

impl From<ImageRecord> for Image {
    fn from(record: ImageRecord) -> Image {
        Image {
            id: record.id,
            references: record.references.into_iter().collect(),
            size_bytes: record.size_bytes,
            user: record.user,
            user_name: record.user_name,
        }
    }
}

pub(super) struct TemporaryDir {
    pub path: PathBuf,
}

impl Drop for TemporaryDir {
    fn drop(&mut self) {
        if let Err(error) = remove_tree(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "failed to remove a temporary directory");
        }
    }
}

pub(super) fn find_record<'a>(index: &'a Index, reference: &ImageReference) -> Option<&'a ImageRecord> {
    let name = match &reference.digest {
        Some(digest) => reference.by_digest(digest),
        None => reference.to_string(),
    };
    index.images.values().find(|record| record.references.contains(&name))
}

/// The image chooses these names, so only a digest may become part of a path.
pub(super) fn verify_diff_id(diff_id: &str) -> Result<(), ImageError> {
    if is_sha256(diff_id) { Ok(()) } else { Err(ImageError::Invalid(format!("{diff_id:?} is not a layer digest"))) }
}

fn hex_of(digest: &str) -> &str {
    digest.strip_prefix("sha256:").unwrap_or(digest)
}

pub(super) fn open_lock(path: &Path) -> Result<File, ImageError> {
    File::options().create(true).truncate(false).write(true).open(path).map_err(ImageError::io_at("open", path))
}

pub(super) fn entries(dir: &Path) -> Result<Vec<PathBuf>, ImageError> {
    list_paths(dir).map_err(ImageError::io_at("list", dir))
}

fn list_paths(dir: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()
}
