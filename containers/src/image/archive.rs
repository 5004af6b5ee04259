//! Loads images from an OCI layout directory, or from an OCI or `docker save` archive (plain, gzip or zstd).

use std::{
    collections::{BTreeMap, HashMap},
    fs::File,
    io::{self, Read},
    path::{Component, Path, PathBuf},
};

use serde::{Deserialize, de::DeserializeOwned};
use tar::{Archive, EntryType};

use super::{
    ImageError,
    manifest::{Descriptor, Document, MAX_DOCUMENT_BYTES, MAX_INDEX_DEPTH, Manifest, choose_for_this_machine, nested_too_deeply},
    reference::{ImageReference, is_sha256},
    store::{ImageConfiguration, ImageRecord, ImageStore, TemporaryDir},
    stream::{HashingReader, TarPadding, decompress, digest_of},
};

const NAME_ANNOTATIONS: [&str; 2] = ["io.containerd.image.name", "org.opencontainers.image.ref.name"];

impl ImageStore {
    /// Loads an image and names it. An archive with several images must have one with that name. Blocking.
    pub fn load(&self, file: &Path, reference: &str) -> Result<ImageRecord, ImageError> {
        let reference = ImageReference::parse(reference)?;
        self.load_from(self.open_files(file)?.as_ref(), &reference)
    }

    /// Loads every image that has a name in the archive, under its names. Blocking.
    pub fn load_all(&self, file: &Path) -> Result<Vec<ImageRecord>, ImageError> {
        let source = self.open_files(file)?;
        let mut images = BTreeMap::new();
        for reference in names_in(source.as_ref())? {
            let image = self.load_from(source.as_ref(), &reference)?;
            images.insert(image.id.clone(), image);
        }
        if images.is_empty() {
            return Err(no_name());
        }
        Ok(images.into_values().collect())
    }

    /// The names that the images in an archive have. Blocking.
    pub fn names_in(&self, file: &Path) -> Result<Vec<String>, ImageError> {
        let names = names_in(self.open_files(file)?.as_ref())?;
        if names.is_empty() { Err(no_name()) } else { Ok(names.iter().map(ToString::to_string).collect()) }
    }

    fn open_files(&self, file: &Path) -> Result<Box<dyn ImageFiles>, ImageError> {
        let files: Box<dyn ImageFiles> = if file.is_dir() {
            Box::new(Directory { root: file.to_owned() })
        } else {
            Box::new(ArchiveFiles::extract(file, self.temporary_dir()?)?)
        };
        if files.has("index.json") || files.has("manifest.json") { Ok(files) } else { Err(no_archive()) }
    }

    fn load_from(&self, source: &dyn ImageFiles, reference: &ImageReference) -> Result<ImageRecord, ImageError> {
        if source.has("index.json") { self.load_layout(source, reference) } else { self.load_docker(source, reference) }
    }

    fn load_layout(&self, source: &dyn ImageFiles, reference: &ImageReference) -> Result<ImageRecord, ImageError> {
        let entries = read_index(source)?;
        let descriptor = choose_named(&entries, reference)?;
        let (manifest, manifest_digest) = resolve(source, descriptor, 0)?;
        let config = read_blob(source, &manifest.config.digest)?;
        let configuration = ImageConfiguration::parse(&config)?;
        let diff_ids = &configuration.rootfs.diff_ids;
        if diff_ids.len() != manifest.layers.len() {
            return Err(ImageError::Invalid(format!(
                "the manifest has {} layers, the configuration {}",
                manifest.layers.len(),
                diff_ids.len()
            )));
        }
        let guard = self.content_guard()?;
        for (layer, diff_id) in manifest.layers.iter().zip(diff_ids) {
            if self.has_layer(diff_id) {
                continue;
            }
            let mut blob = HashingReader::new(source.open(&blob_name(&layer.digest)?)?);
            self.add_layer(&guard, diff_id, &mut blob)?;
            io::copy(&mut blob, &mut io::sink()).map_err(ImageError::io(format!("read {}", layer.digest)))?;
            let found = blob.digest();
            if found != layer.digest {
                return Err(ImageError::Invalid(format!("blob {} has digest {found}", layer.digest)));
            }
        }
        self.pin(self.commit(&guard, &config, &[reference.to_string(), reference.by_digest(&manifest_digest)])?)
    }

    fn load_docker(&self, source: &dyn ImageFiles, reference: &ImageReference) -> Result<ImageRecord, ImageError> {
        let manifests: Vec<DockerManifest> = parse("manifest.json", &read_document(source, "manifest.json")?)?;
        let manifest = match (manifests.as_slice(), manifests.iter().find(|manifest| has_tag(manifest, reference))) {
            (_, Some(manifest)) | ([manifest], None) => manifest,
            ([], None) => return Err(ImageError::Invalid("the archive has no image".to_owned())),
            (several, None) => {
                return Err(ImageError::Invalid(format!("the archive has {} images, but not {reference}", several.len())));
            }
        };
        let config = read_document(source, &manifest.config)?;
        let configuration = ImageConfiguration::parse(&config)?;
        if configuration.rootfs.diff_ids.len() != manifest.layers.len() {
            return Err(ImageError::Invalid("manifest.json and the image's configuration name different layers".to_owned()));
        }
        let guard = self.content_guard()?;
        for (layer, diff_id) in manifest.layers.iter().zip(&configuration.rootfs.diff_ids) {
            if !self.has_layer(diff_id) {
                self.add_layer(&guard, diff_id, source.open(layer)?)?;
            }
        }
        self.pin(self.commit(&guard, &config, &[reference.to_string()])?)
    }
}

fn has_tag(manifest: &DockerManifest, reference: &ImageReference) -> bool {
    manifest.repo_tags.iter().flatten().any(|tag| ImageReference::parse(tag).is_ok_and(|tag| tag == *reference))
}

fn no_name() -> ImageError {
    ImageError::Invalid("no image in the archive has a name; set one with --name".to_owned())
}

fn no_archive() -> ImageError {
    ImageError::Invalid("it is not an image archive or an OCI layout; create one with `docker save` or `podman save`".to_owned())
}

fn read_index(source: &dyn ImageFiles) -> Result<Vec<Descriptor>, ImageError> {
    match Document::parse(&read_document(source, "index.json")?)? {
        Document::Index(entries) => Ok(entries),
        Document::Manifest(_) => Err(ImageError::Invalid("index.json is not an image index".to_owned())),
    }
}

fn names_in(source: &dyn ImageFiles) -> Result<Vec<ImageReference>, ImageError> {
    let names: Vec<String> = if source.has("index.json") {
        let annotations = read_index(source)?.into_iter().filter_map(|descriptor| descriptor.annotations);
        let names = annotations.filter_map(|all| NAME_ANNOTATIONS.iter().find_map(|key| all.get(*key).cloned()));
        // The OCI annotation may be a tag alone, such as `latest`.
        names.filter(|name| name.contains([':', '/'])).collect()
    } else {
        let manifests: Vec<DockerManifest> = parse("manifest.json", &read_document(source, "manifest.json")?)?;
        manifests.into_iter().flat_map(|manifest| manifest.repo_tags.unwrap_or_default()).collect()
    };
    names.iter().map(|name| Ok(ImageReference::parse(name)?)).collect()
}

/// The files of an image.
trait ImageFiles {
    fn has(&self, name: &str) -> bool;
    fn open(&self, name: &str) -> Result<File, ImageError>;
}

struct Directory {
    root: PathBuf,
}

impl ImageFiles for Directory {
    fn has(&self, name: &str) -> bool {
        self.root.join(name).is_file()
    }

    fn open(&self, name: &str) -> Result<File, ImageError> {
        let path = self.root.join(relative_path(Path::new(name))?);
        File::open(&path).map_err(ImageError::io_at("open", &path))
    }
}

/// The regular files of an archive, extracted under numbers. The names in the archive are never used as paths.
struct ArchiveFiles {
    _dir: TemporaryDir,
    files: HashMap<PathBuf, PathBuf>,
    links: HashMap<PathBuf, PathBuf>,
}

impl ArchiveFiles {
    fn extract(archive: &Path, dir: TemporaryDir) -> Result<ArchiveFiles, ImageError> {
        let read_archive = || format!("read {}", archive.display());
        let file = File::open(archive).map_err(ImageError::io_at("open", archive))?;
        let mut tar = Archive::new(TarPadding::new(decompress(file).map_err(ImageError::io(read_archive()))?));
        let mut files = HashMap::new();
        let mut links = HashMap::new();
        for (position, entry) in tar.entries().map_err(ImageError::io(read_archive()))?.enumerate() {
            // The error for the first header would quote bytes of whatever the file is.
            if position == 0 && entry.as_ref().is_err_and(|error| error.raw_os_error().is_none()) {
                return Err(no_archive());
            }
            let mut entry = entry.map_err(ImageError::io(read_archive()))?;
            let name = relative_path(&entry.path().map_err(ImageError::io(read_archive()))?)?;
            match entry.header().entry_type() {
                EntryType::Regular | EntryType::Continuous => {
                    let path = dir.path.join(files.len().to_string());
                    let mut copy = File::create(&path).map_err(ImageError::io_at("create", &path))?;
                    io::copy(&mut entry, &mut copy).map_err(ImageError::io_at("write", &path))?;
                    files.insert(name, path);
                }
                kind @ (EntryType::Symlink | EntryType::Link) => {
                    let Some(target) = entry.link_name().map_err(ImageError::io(read_archive()))? else { continue };
                    let base = if kind == EntryType::Symlink { name.parent() } else { None };
                    let target = normalize(&base.unwrap_or(Path::new("")).join(target));
                    links.insert(name, target);
                }
                _ => {}
            }
        }
        Ok(ArchiveFiles { _dir: dir, files, links })
    }

    fn find(&self, name: &str) -> Option<&PathBuf> {
        let name = normalize(Path::new(name));
        self.files.get(&name).or_else(|| self.files.get(self.links.get(&name)?))
    }
}

impl ImageFiles for ArchiveFiles {
    fn has(&self, name: &str) -> bool {
        self.find(name).is_some()
    }

    fn open(&self, name: &str) -> Result<File, ImageError> {
        let path = self.find(name).ok_or_else(|| ImageError::Invalid(format!("{name} is missing from the archive")))?;
        File::open(path).map_err(ImageError::io_at("open", path))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerManifest {
    config: String,
    repo_tags: Option<Vec<String>>,
    layers: Vec<String>,
}

fn choose_named<'a>(manifests: &'a [Descriptor], reference: &ImageReference) -> Result<&'a Descriptor, ImageError> {
    match (manifests, manifests.iter().find(|descriptor| has_name(descriptor, reference))) {
        (_, Some(descriptor)) => Ok(descriptor),
        ([], None) => Err(ImageError::Invalid("the layout's index is empty".to_owned())),
        ([descriptor], None) => Ok(descriptor),
        (several, None) => match choose_for_this_machine(several) {
            Ok(descriptor) if descriptor.platform.is_some() => Ok(descriptor),
            _ => Err(ImageError::Invalid(format!("the layout has {} images, but not {reference}", several.len()))),
        },
    }
}

fn has_name(descriptor: &Descriptor, reference: &ImageReference) -> bool {
    NAME_ANNOTATIONS
        .iter()
        .filter_map(|key| descriptor.annotations.as_ref()?.get(*key))
        .any(|name| Some(name) == reference.tag.as_ref() || ImageReference::parse(name).is_ok_and(|name| name == *reference))
}

fn resolve(source: &dyn ImageFiles, descriptor: &Descriptor, depth: u32) -> Result<(Manifest, String), ImageError> {
    match Document::parse(&read_blob(source, &descriptor.digest)?)? {
        Document::Manifest(manifest) => Ok((manifest, descriptor.digest.clone())),
        Document::Index(_) if depth >= MAX_INDEX_DEPTH => Err(nested_too_deeply()),
        Document::Index(entries) => match entries.as_slice() {
            [only] => resolve(source, only, depth + 1),
            several => resolve(source, choose_for_this_machine(several)?, depth + 1),
        },
    }
}

fn read_blob(source: &dyn ImageFiles, digest: &str) -> Result<Vec<u8>, ImageError> {
    let bytes = read_document(source, &blob_name(digest)?)?;
    let found = digest_of(&bytes);
    if found != digest {
        return Err(ImageError::Invalid(format!("blob {digest} has digest {found}")));
    }
    Ok(bytes)
}

fn blob_name(digest: &str) -> Result<String, ImageError> {
    if !is_sha256(digest) {
        return Err(ImageError::Invalid(format!("{digest:?} is not a sha256 digest")));
    }
    Ok(format!("blobs/{}", digest.replacen(':', "/", 1)))
}

fn read_document(source: &dyn ImageFiles, name: &str) -> Result<Vec<u8>, ImageError> {
    let mut bytes = Vec::new();
    let read = source.open(name)?.take(MAX_DOCUMENT_BYTES + 1).read_to_end(&mut bytes);
    let count = read.map_err(ImageError::io(format!("read {name}")))?;
    if count as u64 > MAX_DOCUMENT_BYTES {
        return Err(ImageError::Invalid(format!("{name} is larger than {MAX_DOCUMENT_BYTES} bytes")));
    }
    Ok(bytes)
}

fn parse<T: DeserializeOwned>(what: &str, bytes: &[u8]) -> Result<T, ImageError> {
    trireme_text::go_json::from_slice(bytes).map_err(|error| ImageError::Invalid(format!("failed to parse {what}: {error}")))
}

/// Returns the name without `.` components. Refuses an absolute name and one with `..`.
fn relative_path(name: &Path) -> Result<PathBuf, ImageError> {
    if name.components().any(|component| !matches!(component, Component::Normal(_) | Component::CurDir)) {
        return Err(ImageError::Invalid(format!("the name {name:?} points outside the archive")));
    }
    Ok(normalize(name))
}

/// Resolves `.` and `..` without looking at the disk.
fn normalize(name: &Path) -> PathBuf {
    let mut normalized = PathBuf::new();
    for component in name.components() {
        match component {
            Component::Normal(part) => normalized.push(part),
            Component::ParentDir => {
                normalized.pop();
            }
            _ => {}
        }
    }
    normalized
}
