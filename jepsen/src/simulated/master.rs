//! Runs a master on a simulated machine.

use std::{fs, path::Path, sync::Arc};

use anyhow::Result;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use trireme::{
    master::{self, MasterThreads, MemberResources, Resources},
    settings::MasterSettings,
};
use trireme_storage::{
    engine::{Engine, EngineError, memory::MemoryEngine},
    format::Purpose,
};

/// What a master has stored.
#[derive(Clone, Default)]
pub struct Engines {
    pub log: MemoryEngine,
    pub state: MemoryEngine,
}

impl Engines {
    pub fn both(&self) -> [&MemoryEngine; 2] {
        [&self.log, &self.state]
    }

    pub fn map(&self, each: impl Fn(&MemoryEngine) -> MemoryEngine) -> Self {
        Self { log: each(&self.log), state: each(&self.state) }
    }

    fn open(&self, dir: &Path, purpose: Purpose) -> Result<Arc<dyn Engine>, EngineError> {
        // A master looks for files to tell a new disk from one that has lost its data.
        let marked = fs::create_dir_all(dir).and_then(|()| fs::write(dir.join("in-memory"), ""));
        marked.map_err(|error| EngineError::io(dir.display().to_string(), &error))?;
        Ok(Arc::new(match purpose {
            Purpose::Log => self.log.clone(),
            Purpose::State => self.state.clone(),
        }))
    }
}

/// The watch cache has a thread of its own, so that a fault can make it lag. Everything else shares the caller's.
pub async fn run(mut settings: MasterSettings, engines: Engines, watch_cache: Handle) -> Result<()> {
    // The default depends on the memory of the real machine.
    settings.store_size_limit = "2Gi".parse().ok();
    let shared = || Handle::current().into();
    let resources = Resources {
        threads: MasterThreads { watch_cache: watch_cache.into(), control_loops: shared(), node_api: shared() },
        member: MemberResources { threads: shared(), open_engine: Arc::new(move |dir, purpose| engines.open(dir, purpose)) },
    };
    master::run(settings, resources, CancellationToken::new()).await
}
