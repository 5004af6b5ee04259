//! The threads and the disk of a master. The simulator brings its own.

use std::{path::Path, sync::Arc};

use anyhow::{Context, Result};
use trireme_consensus::Threads;
use trireme_storage::{
    engine::{
        Engine, EngineError,
        rocks::{RocksEngine, RocksOptions},
        segments::{self, SegmentEngine},
    },
    format::Purpose,
};

use crate::threads::MasterThreads;

/// Opens the engine in a directory. It may block.
pub type OpenEngine = Arc<dyn Fn(&Path, Purpose) -> Result<Arc<dyn Engine>, EngineError> + Send + Sync>;

pub struct Resources {
    pub threads: MasterThreads,
    pub member: MemberResources,
}

/// What the master's member of the Raft group uses.
pub struct MemberResources {
    pub threads: Threads,
    pub open_engine: OpenEngine,
}

impl Resources {
    /// Real threads, and engines on the real disk.
    ///
    /// # Errors
    /// When the process cannot start threads.
    pub fn of_this_machine() -> Result<Self> {
        let threads = MasterThreads::start().context("cannot start threads")?;
        let member_threads = Threads::for_member().context("cannot start threads")?;
        Ok(Self { threads, member: MemberResources { threads: member_threads, open_engine: Arc::new(open_on_disk) } })
    }
}

fn open_on_disk(dir: &Path, purpose: Purpose) -> Result<Arc<dyn Engine>, EngineError> {
    match purpose {
        Purpose::State => Ok(Arc::new(RocksEngine::open(dir, RocksOptions::for_state())?)),
        // If this master does not become ready, the former binary takes its place again, and must be able to open the log.
        Purpose::Log if trireme_machine::is_upgrade_pending() && segments::is_in_rocksdb(dir)? => {
            Ok(Arc::new(RocksEngine::open(dir, RocksOptions::for_log())?))
        }
        Purpose::Log => Ok(Arc::new(SegmentEngine::open(dir)?.with_room()?)),
    }
}
