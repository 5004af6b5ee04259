//! The newest row of each object, in the order of revisions.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use trireme_transport::node_feed::Row;

#[derive(Default)]
pub struct Rows {
    by_key: HashMap<String, Arc<Row>>,
    by_revision: BTreeMap<(u64, String), Arc<Row>>,
    /// Deletions up to this revision may have no row.
    pub floor: u64,
    /// The revision of the newest change.
    pub head: u64,
}

impl Rows {
    /// For all objects that exist at a revision.
    pub fn filled(rows: Vec<Row>, revision: u64) -> Self {
        let mut filled = Self { floor: revision, head: revision, ..Self::default() };
        for row in rows {
            filled.set(row);
        }
        filled
    }

    /// Does nothing if the object has this projection already.
    pub fn set(&mut self, row: Row) {
        let key = format!("{}/{}", row.resource, row.path);
        let known = self.by_key.get(&key);
        if known.and_then(|known| known.projection.as_ref()) == row.projection.as_ref() {
            return;
        }
        if let Some(known) = known {
            self.by_revision.remove(&(known.revision, key.clone()));
        }
        self.head = self.head.max(row.revision);
        let row = Arc::new(row);
        self.by_key.insert(key.clone(), row.clone());
        self.by_revision.insert((row.revision, key), row);
    }

    pub fn after(&self, revision: u64) -> Vec<Arc<Row>> {
        self.by_revision.range((revision + 1, String::new())..).map(|(_, row)| row.clone()).collect()
    }

    /// Of the deletions up to a revision, keeps only the newest `kept`.
    pub fn forget_deletions(&mut self, up_to: u64, kept: usize) {
        let deletions = self.by_revision.range(..(up_to + 1, String::new())).filter(|(_, row)| row.projection.is_none());
        let old: Vec<_> = deletions.rev().skip(kept).map(|(position, _)| position.clone()).collect();
        for position in old {
            self.by_revision.remove(&position);
            let (revision, key) = position;
            self.by_key.remove(&key);
            self.floor = self.floor.max(revision);
        }
    }
}
