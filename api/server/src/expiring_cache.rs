//! A cache of limited size for verified tokens and the responses of webhooks. Its keys are hashes, so it holds no credentials.

use std::collections::HashMap;

use jiff::Timestamp;
use parking_lot::Mutex;

const GENERATION_LIMIT_BYTES: usize = 4 << 20;
/// The memory of an entry besides the texts of its value.
const ENTRY_BYTES: usize = 256;

pub type Digest = [u8; 32];

/// SHA-256.
pub fn digest(bytes: &[u8]) -> Digest {
    let mut digest = Digest::default();
    digest.copy_from_slice(ring::digest::digest(&ring::digest::SHA256, bytes).as_ref());
    digest
}

/// Entries that are added or used go into the young generation. When that is full, it replaces the old one.
pub struct ExpiringCache<V>(Mutex<Generations<V>>);

struct Generations<V> {
    young: HashMap<Digest, Entry<V>>,
    young_bytes: usize,
    old: HashMap<Digest, Entry<V>>,
}

struct Entry<V> {
    value: V,
    bytes: usize,
    expires_at: Timestamp,
}

impl<V> Default for ExpiringCache<V> {
    fn default() -> Self {
        Self(Mutex::new(Generations { young: HashMap::new(), young_bytes: 0, old: HashMap::new() }))
    }
}

impl<V: Clone> ExpiringCache<V> {
    pub fn get(&self, key: &Digest, now: Timestamp) -> Option<V> {
        let mut generations = self.0.lock();
        if let Some(entry) = generations.young.get(key) {
            return (now < entry.expires_at).then(|| entry.value.clone());
        }
        let entry = generations.old.remove(key).filter(|entry| now < entry.expires_at)?;
        let value = entry.value.clone();
        generations.insert(*key, entry);
        Some(value)
    }

    /// `bytes` is an estimate of the value's size.
    pub fn insert(&self, key: Digest, value: V, bytes: usize, expires_at: Timestamp) {
        self.0.lock().insert(key, Entry { value, bytes: ENTRY_BYTES + bytes, expires_at });
    }
}

impl<V> Generations<V> {
    fn insert(&mut self, key: Digest, entry: Entry<V>) {
        if self.young_bytes + entry.bytes > GENERATION_LIMIT_BYTES {
            (self.old, self.young_bytes) = (std::mem::take(&mut self.young), 0);
        }
        self.young_bytes += entry.bytes;
        self.young.insert(key, entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_takes_limited_memory_and_keeps_the_entries_in_use() {
        let cache = ExpiringCache::default();
        let used = digest(b"used");
        cache.insert(used, (), 0, Timestamp::MAX);
        for number in 0..20_000_u32 {
            cache.insert(digest(&number.to_le_bytes()), (), 4096, Timestamp::MAX);
            assert!(number % 500 != 0 || cache.get(&used, Timestamp::MIN).is_some());
        }
        assert_eq!(cache.get(&used, Timestamp::MAX), None, "it has expired");
        let generations = cache.0.lock();
        assert!(generations.young.len() + generations.old.len() < 2048);
    }
}
