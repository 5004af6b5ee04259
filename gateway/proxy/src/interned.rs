//! Lets the many rules and listeners with equal settings share one compiled form of them.

use std::{
    collections::HashMap,
    hash::Hash,
    sync::{Arc, Weak},
};

/// Each value lives as long as somebody uses it.
pub struct Interned<K, V>(HashMap<K, Weak<V>>);

impl<K, V> Default for Interned<K, V> {
    fn default() -> Self {
        Interned(HashMap::new())
    }
}

impl<K: Clone + Eq + Hash, V> Interned<K, V> {
    pub fn get(&mut self, key: &K, make: impl FnOnce() -> V) -> Arc<V> {
        self.known(key).unwrap_or_else(|| self.insert(key, make()))
    }

    pub fn try_get(&mut self, key: &K, make: impl FnOnce() -> Option<V>) -> Option<Arc<V>> {
        self.known(key).or_else(|| Some(self.insert(key, make()?)))
    }

    /// Forgets the unused values, and visits the others.
    pub fn clean_up(&mut self, mut visit: impl FnMut(&V)) {
        self.0.retain(|_, value| value.upgrade().inspect(|value| visit(value)).is_some());
    }

    fn known(&self, key: &K) -> Option<Arc<V>> {
        self.0.get(key)?.upgrade()
    }

    fn insert(&mut self, key: &K, value: V) -> Arc<V> {
        let value = Arc::new(value);
        self.0.insert(key.clone(), Arc::downgrade(&value));
        value
    }
}
