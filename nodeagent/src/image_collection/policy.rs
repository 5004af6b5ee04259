//! When an unused image is removed (`pkg/kubelet/images/image_gc_manager.go`). No I/O.

use std::time::Duration;

use trireme_containers::usage::FileSystem;

#[derive(Clone, Copy, Debug)]
pub struct ImagePolicy {
    /// Removal starts when the disk is this full. 100 turns it off.
    pub high_percent: u8,
    /// Removal ends when the disk is only this full.
    pub low_percent: u8,
    /// No image is removed sooner after its pull.
    pub minimum_age: Duration,
    /// An image that was unused for longer is removed even if the disk has room.
    pub maximum_age: Option<Duration>,
}

impl Default for ImagePolicy {
    fn default() -> Self {
        Self { high_percent: 85, low_percent: 80, minimum_age: Duration::from_secs(120), maximum_age: None }
    }
}

#[derive(Clone, Debug)]
pub struct UnusedImage {
    pub id: String,
    pub size_bytes: u64,
    pub age: Duration,
    pub unused_for: Duration,
}

impl ImagePolicy {
    pub fn bytes_to_free(&self, disk: FileSystem) -> u64 {
        let used = disk.capacity_bytes.saturating_sub(disk.available_bytes);
        let share = |percent: u8| (disk.capacity_bytes / 100).saturating_mul(percent.into());
        if self.high_percent < 100 && used >= share(self.high_percent) { used.saturating_sub(share(self.low_percent)) } else { 0 }
    }

    /// The images to remove, the least recently used first.
    pub fn choose(&self, mut images: Vec<UnusedImage>, mut bytes_to_free: u64) -> Vec<UnusedImage> {
        images.retain(|image| image.age >= self.minimum_age);
        images.sort_by_key(|image| std::cmp::Reverse((image.unused_for, image.age)));
        images.retain(|image| {
            let is_chosen = bytes_to_free > 0 || self.maximum_age.is_some_and(|maximum| image.unused_for > maximum);
            bytes_to_free = bytes_to_free.saturating_sub(image.size_bytes);
            is_chosen
        });
        images
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_go_when_the_disk_is_full_or_they_are_too_old() {
        let minutes = |count: u64| Duration::from_secs(count * 60);
        let images = [("recent", 90, 0), ("young", 1, 1), ("oldest", 70, 60), ("old", 80, 30)].map(|(id, age, unused)| {
            UnusedImage { id: id.to_owned(), size_bytes: 30, age: minutes(age), unused_for: minutes(unused) }
        });
        for (available_bytes, high_percent, maximum_age, expected) in [
            (151, 85, None, ""),
            (150, 85, None, "oldest old"),
            (0, 85, None, "oldest old recent"),
            (0, 100, None, ""),
            (900, 85, Some(minutes(45)), "oldest"),
        ] {
            let policy = ImagePolicy { high_percent, maximum_age, ..ImagePolicy::default() };
            let bytes = policy.bytes_to_free(FileSystem { capacity_bytes: 1000, available_bytes, ..FileSystem::default() });
            let chosen: Vec<String> = policy.choose(images.to_vec(), bytes).into_iter().map(|image| image.id).collect();
            assert_eq!(chosen.join(" "), expected);
        }
    }
}
