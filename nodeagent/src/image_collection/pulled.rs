//! The record of the images that this agent has pulled. If it is lost, images stay on the disk, and nothing worse happens.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    path::{Path, PathBuf},
    sync::Arc,
};

use jiff::Timestamp;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use trireme_containers::{files::write_atomically, runtime::Image};

use super::policy::UnusedImage;

#[derive(Default)]
pub struct PulledImages {
    /// Without a file, nothing is recorded. The lock keeps the writes in order.
    file: Option<Arc<tokio::sync::Mutex<PathBuf>>>,
    /// By id.
    images: Mutex<BTreeMap<String, PulledImage>>,
}

#[derive(Default, Serialize, Deserialize)]
struct PulledImage {
    /// The names that this agent's pulls have added.
    references: BTreeSet<String>,
    pulled_at: Timestamp,
    /// `None` while it is in use, and after a restart.
    #[serde(skip)]
    unused_since: Option<Timestamp>,
}

impl PulledImages {
    pub fn open(data_dir: &Path) -> Self {
        let file = data_dir.join("pulled-images.json");
        let images = std::fs::read(&file).ok().and_then(|text| serde_json::from_slice(&text).ok());
        Self { file: Some(Arc::new(file.into())), images: Mutex::new(images.unwrap_or_default()) }
    }

    /// Records a pull. `before` are the images that the runtime had before it.
    pub async fn add(&self, image: &Image, before: &[Image], now: Timestamp) {
        let known: HashSet<&String> =
            before.iter().filter(|other| other.id == image.id).flat_map(|same| &same.references).collect();
        let added: Vec<String> = image.references.iter().filter(|name| !known.contains(name)).cloned().collect();
        if self.file.is_none() || added.is_empty() {
            return;
        }
        {
            let mut images = self.images.lock();
            let record = images.entry(image.id.clone()).or_default();
            record.references.extend(added);
            record.pulled_at = now;
            record.unused_since = None;
        }
        self.save().await;
    }

    async fn save(&self) {
        let Some(file) = self.file.clone() else { return };
        let file = file.lock_owned().await;
        let text = serde_json::to_vec(&*self.images.lock()).unwrap_or_default();
        if let Ok(Err(error)) = trireme_system::spawn_blocking(move || write_atomically(&file, &text)).await {
            tracing::warn!(%error, "failed to record the pulled images");
        }
    }

    /// A container may come and go between two collections.
    pub fn mark_used(&self, id: &str) {
        if let Some(record) = self.images.lock().get_mut(id) {
            record.unused_since = None;
        }
    }

    /// Forgets the images that were missing from the runtime's list at `listed_at`.
    pub async fn forget_missing(&self, present: &[Image], listed_at: Timestamp) {
        let present: HashSet<&String> = present.iter().map(|image| &image.id).collect();
        self.images.lock().retain(|id, record| present.contains(id) || record.pulled_at >= listed_at);
        self.save().await;
    }

    /// Notes which images are unused now. Returns the unused images whose names all come from this agent.
    pub fn own_among(&self, unused: &[Image], now: Timestamp) -> Vec<UnusedImage> {
        let unused: HashMap<&String, &Image> = unused.iter().map(|image| (&image.id, image)).collect();
        let since = |time| now.duration_since(time).try_into().unwrap_or_default();
        let mut images = self.images.lock();
        let own = images.iter_mut().filter_map(|(id, record)| {
            let image = unused.get(id).filter(|image| image.references.iter().all(|name| record.references.contains(name)));
            record.unused_since = image.and(record.unused_since.or(Some(now)));
            let age = since(record.pulled_at);
            let unused_for = since(record.unused_since?);
            Some(UnusedImage { id: id.clone(), size_bytes: image?.size_bytes, age, unused_for })
        });
        own.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn images_of_others_are_never_offered_for_removal() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let image = |id: &str, names: &str| Image {
            id: id.to_owned(),
            references: names.split(' ').map(str::to_owned).collect(),
            size_bytes: 1,
            user: None,
            user_name: None,
        };
        let dir = tempfile::tempdir().unwrap();
        let before = [image("foreign", "a"), image("pulled-again", "b"), image("imported", "c")];
        let pulled = PulledImages::open(dir.path());
        let mut all = vec![image("own", "d"), image("pulled-again", "b"), image("imported", "c e"), image("tagged-later", "f")];
        for image in &all {
            pulled.add(image, &before, at(0)).await;
        }
        all[3] = image("tagged-later", "f g");
        all.push(before[0].clone());

        let restarted = PulledImages::open(dir.path());
        let offered = |unused: &[Image], second| -> String {
            let own = restarted.own_among(unused, at(second));
            own.iter().map(|image| format!("{} {:?}", image.id, image.unused_for)).collect::<Vec<_>>().join(",")
        };
        assert_eq!(
            [offered(&all, 10), offered(&all, 15), offered(&[], 20), offered(&all, 25)],
            ["own 0ns", "own 5s", "", "own 0ns"]
        );
        restarted.forget_missing(&before, at(30)).await;
        assert_eq!(offered(&all, 40), "", "somebody else has brought the image back");
    }
}
