//! Keeps the deletion of a sent snapshot off a member's threads. It can take longer than the followers wait for a heartbeat.

use std::{ops::Deref, sync::Arc};

use tokio::runtime::Handle;
use trireme_storage::snapshot::SnapshotSource;

/// A snapshot that a task may drop. A thread for blocking work then deletes its files.
pub struct OutgoingSnapshot {
    /// `None` only during the drop.
    source: Option<SnapshotSource>,
    runtime: Handle,
}

impl OutgoingSnapshot {
    pub fn new(source: SnapshotSource) -> Arc<Self> {
        Arc::new(Self { source: Some(source), runtime: Handle::current() })
    }
}

impl Deref for OutgoingSnapshot {
    type Target = SnapshotSource;

    fn deref(&self) -> &SnapshotSource {
        self.source.as_ref().expect("only the drop takes it")
    }
}

impl Drop for OutgoingSnapshot {
    fn drop(&mut self) {
        let source = self.source.take();
        let _entered = self.runtime.enter();
        trireme_system::spawn_blocking(move || drop(source));
    }
}
