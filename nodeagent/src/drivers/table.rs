//! The registered drivers of one sort. During a rolling update a driver runs twice, and its newer process gets the calls.

use std::{collections::BTreeMap, sync::Arc};

use tokio::sync::watch;

type Processes<T> = BTreeMap<String, Vec<Arc<T>>>;

pub struct DriverTable<T>(watch::Sender<Processes<T>>);

impl<T> Default for DriverTable<T> {
    fn default() -> Self {
        Self(watch::Sender::new(BTreeMap::new()))
    }
}

/// Removes its driver from the table when it is dropped.
pub struct Listed<T> {
    table: watch::Sender<Processes<T>>,
    name: String,
    pub driver: Arc<T>,
}

impl<T> DriverTable<T> {
    pub fn add(&self, name: &str, driver: T) -> Listed<T> {
        let driver = Arc::new(driver);
        self.0.send_modify(|table| table.entry(name.to_owned()).or_default().push(Arc::clone(&driver)));
        Listed { table: self.0.clone(), name: name.to_owned(), driver }
    }

    /// The oldest first.
    pub fn processes(&self, name: &str) -> Vec<Arc<T>> {
        self.0.borrow().get(name).cloned().unwrap_or_default()
    }

    /// The newest process.
    pub fn get(&self, name: &str) -> Option<Arc<T>> {
        self.processes(name).pop()
    }

    /// The newest process of each driver, by name.
    pub fn all(&self) -> Vec<Arc<T>> {
        self.0.borrow().values().filter_map(|processes| processes.last().cloned()).collect()
    }

    pub fn changes(&self) -> watch::Receiver<Processes<T>> {
        self.0.subscribe()
    }

    /// Wakes those who follow the table, after the state of a driver has changed.
    pub fn announce_change(&self) {
        self.0.send_modify(|_| {});
    }
}

impl<T> Drop for Listed<T> {
    fn drop(&mut self) {
        self.table.send_modify(|table| {
            table.entry(self.name.clone()).or_default().retain(|other| !Arc::ptr_eq(other, &self.driver));
            table.retain(|_, processes| !processes.is_empty());
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_an_old_process_leaves_the_new_one_registered() {
        let table = DriverTable::default();
        let old = table.add("disks", 1);
        let new = table.add("disks", 2);
        assert_eq!(table.get("disks").as_deref(), Some(&2));
        drop(old);
        assert_eq!(table.get("disks").as_deref(), Some(&2));
        drop(new);
        assert!(table.all().is_empty());
    }
}
