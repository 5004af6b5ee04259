//! Pulls an image into the store. Layers are unpacked while they arrive, several at a time, and never stored as archives.

use std::{
    collections::HashSet,
    fs, io,
    path::PathBuf,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use tokio::sync::mpsc;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::{
    ImageError,
    download_lock::DownloadLock,
    manifest::{Descriptor, Document, MAX_INDEX_DEPTH, Manifest, choose_for_this_machine, nested_too_deeply},
    progress::{LayerProgress, ProgressTracker},
    pull_thread::on_own_thread,
    reference::{ImageReference, is_loopback},
    registry::{Download, RegistryOptions, Repository},
    store::{ContentGuard, ImageConfiguration, ImageRecord, ImageStore},
};
use crate::runtime::{PullProgress, RegistryCredentials};

/// Of one image, as in containerd.
const CONCURRENT_LAYERS: usize = 3;
/// Between the download of a layer and its unpacking. A chunk has at most 400 KiB.
const QUEUED_CHUNKS: usize = 8;

impl ImageStore {
    /// Pulls an image. Layers that are on disk are not downloaded again. The registry is always asked, as only the registry knows
    /// who may use the image.
    ///
    /// Tries the credentials in their order, then anonymous access. If all are refused, returns the first error.
    pub async fn pull(
        &self,
        options: &RegistryOptions,
        reference: &str,
        credentials: &[RegistryCredentials],
    ) -> Result<ImageRecord, ImageError> {
        let reference = ImageReference::parse(reference)?;
        let progress = self.progress_of(&reference);
        let _lock = progress.pull_lock.lock().await;
        let pull_in = async |namespace: Option<PathBuf>| {
            let pull = Pull { store: self.clone(), reference: reference.clone(), progress: progress.clone() };
            let options = options.clone();
            let credentials = credentials.to_vec();
            on_own_thread(namespace, async move || pull.try_logins(&options, &credentials).await).await
        };
        // A pod may serve a registry on the node's own loopback interface, with a host port.
        if options.network_namespace.is_some() && is_loopback(&reference.registry) {
            match pull_in(None).await {
                Err(ImageError::Unreachable(_)) => {}
                result => return result,
            }
        }
        pull_in(options.network_namespace.clone()).await
    }

    /// How much of an image's missing layers has arrived. `None` unless this process waits for them.
    pub fn pull_progress(&self, reference: &str) -> Option<PullProgress> {
        let reference = ImageReference::parse(reference).ok()?;
        self.pulls.lock().get(&reference.to_string())?.upgrade()?.get()
    }

    fn progress_of(&self, reference: &ImageReference) -> Arc<ProgressTracker> {
        let mut pulls = self.pulls.lock();
        pulls.retain(|_, progress| progress.strong_count() > 0);
        let progress = pulls.get(&reference.to_string()).and_then(Weak::upgrade).unwrap_or_default();
        pulls.insert(reference.to_string(), Arc::downgrade(&progress));
        progress
    }
}

/// Runs on its own thread, where short blocking calls delay nothing else.
struct Pull {
    store: ImageStore,
    reference: ImageReference,
    progress: Arc<ProgressTracker>,
}

impl Pull {
    async fn try_logins(
        &self,
        options: &RegistryOptions,
        credentials: &[RegistryCredentials],
    ) -> Result<ImageRecord, ImageError> {
        let mut first_refusal = None;
        for login in credentials {
            match self.run(&Repository::open(options, &self.reference, Some(login))?).await {
                Err(refusal @ ImageError::Refused(_)) => first_refusal = first_refusal.or(Some(refusal)),
                result => return result,
            }
        }
        let anonymous = self.run(&Repository::open(options, &self.reference, None)?).await;
        anonymous.map_err(|error| first_refusal.unwrap_or(error))
    }

    async fn run(&self, repository: &Repository) -> Result<ImageRecord, ImageError> {
        let resolved = repository.resolve().await?;
        let mut names = vec![self.reference.by_digest(&resolved.digest)];
        if self.reference.digest.is_none() {
            names.push(self.reference.to_string());
        }
        let guard = Arc::new(self.store.content_guard()?);
        if let Some(known) = self.store.find(&names[0])? {
            return self.add_names(&guard, known, &names);
        }
        let document = match resolved.document {
            Some(document) => document,
            None => repository.manifest(&resolved.digest).await?,
        };
        let (manifest, digest) = descend(repository, document, resolved.digest).await?;
        names.push(self.reference.by_digest(&digest));

        let configuration = repository.small_blob(&manifest.config).await?;
        let diff_ids = ImageConfiguration::parse(&configuration)?.rootfs.diff_ids;
        if diff_ids.len() != manifest.layers.len() {
            let counts = format!("its manifest names {} layers and its configuration {}", manifest.layers.len(), diff_ids.len());
            return Err(ImageError::Invalid(format!("{} is not a container image: {counts}", self.reference)));
        }
        let mut seen = HashSet::new();
        let mut missing: Vec<_> = manifest.layers.iter().zip(&diff_ids).collect();
        missing.retain(|(_, diff_id)| seen.insert(*diff_id) && !self.store.has_layer(diff_id));
        // The largest layer takes longest, so it must not wait for the others.
        missing.sort_by_key(|(layer, _)| std::cmp::Reverse(layer.size));
        let counters = self.progress.start(missing.iter().map(|(layer, _)| layer.size));
        let layers = futures::stream::iter(missing.into_iter().zip(&counters));
        let adding = layers.map(|((layer, diff_id), progress)| self.add_layer(repository, &guard, layer, diff_id, progress));
        adding.buffer_unordered(CONCURRENT_LAYERS).try_collect::<()>().await?;
        self.store.commit(&guard, &configuration, &names)
    }

    fn add_names(&self, guard: &ContentGuard, known: ImageRecord, names: &[String]) -> Result<ImageRecord, ImageError> {
        if names.iter().all(|name| known.references.contains(name)) {
            return Ok(known);
        }
        let path = self.store.blob_path(&known.id);
        self.store.commit(guard, &fs::read(&path).map_err(ImageError::io_at("read", &path))?, names)
    }

    async fn add_layer(
        &self,
        repository: &Repository,
        guard: &Arc<ContentGuard>,
        layer: &Descriptor,
        diff_id: &str,
        progress: &LayerProgress,
    ) -> Result<(), ImageError> {
        let lock_path = self.store.root.join("downloads").join(ImageStore::layer_name(diff_id));
        let lock = DownloadLock::acquire(&lock_path, progress).await.map_err(ImageError::io_at("lock", &lock_path))?;
        if self.store.has_layer(diff_id) {
            progress.set(layer.size);
            return Ok(());
        }
        let mut download = Download::new(repository, layer)?;
        let (sender, receiver) = mpsc::channel(QUEUED_CHUNKS);
        let downloading = async move {
            while let Some(chunk) = download.next_chunk().await? {
                progress.set(download.done_bytes());
                lock.report(download.done_bytes()).map_err(ImageError::io_at("write", &lock_path))?;
                if sender.send(Some(chunk)).await.is_err() {
                    return Ok(lock);
                }
            }
            // If the unpacking has ended, its result says why.
            drop(sender.send(None).await);
            Ok::<_, ImageError>(lock)
        };
        let content = SyncIoBridge::new(StreamReader::new(Box::pin(until_end_mark(receiver))));
        let guard = guard.clone();
        let diff_id = diff_id.to_owned();
        let unpacking = self.store.blocking(move |store| store.add_layer(&guard, &diff_id, content));
        // A failed download also fails the unpacking, and has the better message.
        let (downloaded, unpacked) = tokio::join!(downloading, unpacking);
        let _lock = downloaded?;
        unpacked
    }
}

/// The chunks of a download. Only `None` ends them without an error, so a layer is not added before its blob is verified.
fn until_end_mark(receiver: mpsc::Receiver<Option<Bytes>>) -> impl futures::Stream<Item = io::Result<Bytes>> {
    let chunks = futures::stream::unfold(receiver, |mut receiver| async {
        let chunk = receiver.recv().await.ok_or_else(|| io::Error::other("the download ended early"));
        chunk.transpose().map(|chunk| (chunk, receiver))
    });
    chunks.fuse()
}

/// Follows indexes down to the manifest for this machine. Returns it with its digest.
async fn descend(repository: &Repository, mut document: Vec<u8>, mut digest: String) -> Result<(Manifest, String), ImageError> {
    for _ in 0..=MAX_INDEX_DEPTH {
        match Document::parse(&document)? {
            Document::Manifest(manifest) => return Ok((manifest, digest)),
            Document::Index(entries) => digest.clone_from(&choose_for_this_machine(&entries)?.digest),
        }
        document = repository.manifest(&digest).await?;
    }
    Err(nested_too_deeply())
}
