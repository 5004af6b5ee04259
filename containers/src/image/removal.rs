//! Removes images from the store, and deletes the layers that nothing uses.

use std::{collections::BTreeSet, fs, sync::atomic::Ordering};

use super::{
    ImageError,
    reference::ImageReference,
    store::{ImageRecord, ImageStore, entries, find_record, open_lock},
};

impl ImageStore {
    /// The images that are not pinned and that no container of any agent uses.
    pub fn removable(&self) -> Result<Vec<ImageRecord>, ImageError> {
        let used = self.used_ids()?;
        Ok(self.list()?.into_iter().filter(|image| !image.pinned && !used.contains(&image.id)).collect())
    }

    pub(super) fn pin(&self, image: ImageRecord) -> Result<ImageRecord, ImageError> {
        self.change_index(|index| {
            let record = index.images.entry(image.id.clone()).or_insert(image);
            record.pinned = true;
            Ok(self.with_user_name(record.clone()))
        })
    }

    /// Removes a name of an image. Then deletes images without names, and layers that nothing uses. An image id removes the image
    /// with all its names.
    pub fn remove(&self, reference: &str) -> Result<(), ImageError> {
        self.change_index(|index| {
            if index.images.remove(reference).is_some() {
                return Ok(());
            }
            let parsed = ImageReference::parse(reference)?;
            let Some(id) = find_record(index, &parsed).map(|record| record.id.clone()) else { return Ok(()) };
            if let Some(record) = index.images.get_mut(&id) {
                record.references.remove(&parsed.to_string());
                if parsed.digest.is_none() {
                    let repository = format!("{}@", parsed.name());
                    let tagged = format!("{}:", parsed.name());
                    if !record.references.iter().any(|other| other.starts_with(&tagged)) {
                        record.references.retain(|other| !other.starts_with(&repository));
                    }
                }
                if record.references.is_empty() {
                    index.images.remove(&id);
                }
            }
            Ok(())
        })?;
        self.has_garbage.store(true, Ordering::Relaxed);
        self.finish_removals()
    }

    /// After a removal, deletes the layers and blobs that no image and no container uses. Does nothing while content is being
    /// added, so it must be called regularly.
    pub(crate) fn finish_removals(&self) -> Result<(), ImageError> {
        if !self.has_garbage.load(Ordering::Relaxed) {
            return Ok(());
        }
        let lock = open_lock(&self.root.join("content.lock"))?;
        if lock.try_lock().is_err() {
            return Ok(());
        }
        let listed = self.list()?;
        let mut images = self.used_ids()?;
        let used_layers = images.iter().filter_map(|id| self.configuration(id).ok()).flat_map(|image| image.rootfs.diff_ids);
        let layers = listed.iter().flat_map(|record| record.layers.clone()).chain(used_layers);
        let mut needed: BTreeSet<String> = layers.map(|layer| Self::layer_name(&layer)).collect();
        images.extend(listed.into_iter().map(|record| record.id));
        needed.extend(images.iter().map(|id| Self::top_layer_name(id)));
        // A layer is moved away first. After a crash, half of a layer under its own name would count as complete.
        let garbage = self.temporary_dir()?;
        for (number, layer) in entries(&self.layers_dir())?.iter().enumerate() {
            if !needed.contains(&*layer.file_stem().unwrap_or_default().to_string_lossy()) {
                fs::rename(layer, garbage.path.join(number.to_string())).map_err(ImageError::io_at("remove", layer))?;
            }
        }
        for blob in entries(&self.root.join("blobs/sha256"))? {
            if !images.contains(&format!("sha256:{}", blob.file_name().unwrap_or_default().to_string_lossy())) {
                fs::remove_file(&blob).map_err(ImageError::io_at("remove", &blob))?;
            }
        }
        self.has_garbage.store(false, Ordering::Relaxed);
        // New containers wait for the lock, so it is released before the slow deletion.
        drop(lock);
        drop(garbage);
        Ok(())
    }

    fn used_ids(&self) -> Result<BTreeSet<String>, ImageError> {
        let mut ids = BTreeSet::new();
        for owner in entries(&self.root.join("uses"))? {
            for path in entries(&owner)? {
                match fs::read_to_string(&path) {
                    Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                    id => drop(ids.insert(id.map_err(ImageError::io_at("read", &path))?)),
                }
            }
        }
        Ok(ids)
    }
}
