//! A proxy with its table and its ports.

use std::{
    io,
    path::Path,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tokio::{sync::Semaphore, time::Instant};
use trireme_primitives::clock::Clock;

use super::{
    access_log::AccessLog,
    context::{Limits, ProxyContext},
    exchange,
    sockets::{Reserved, Sockets},
};
use crate::{messages::Update, routes::Tables};

/// Further requests are not mirrored.
const RUNNING_MIRRORS: usize = 1000;
const CLEAN_UP_INTERVAL: Duration = Duration::from_secs(5);

pub struct Server {
    context: Arc<ProxyContext>,
    tables: Tables,
    sockets: Sockets,
    last_clean_up: Instant,
}

impl Server {
    /// The access log and the buffered bodies are in `dir`.
    ///
    /// # Errors
    /// If the log's thread cannot be started.
    pub fn new(dir: &Path, limits: Limits, clock: Arc<dyn Clock>) -> io::Result<Server> {
        let mut tables = Tables::default();
        let context = ProxyContext {
            limits,
            router: Default::default(),
            route_own: exchange::respond_to_own,
            clock: clock.clone(),
            dir: dir.to_owned(),
            metrics: tables.metrics(),
            unrouted: tables.unrouted(),
            log: AccessLog::start(dir, clock, tables.metrics())?,
            free_connections: Arc::new(Semaphore::new(limits.connections)),
            free_mirrors: Arc::new(Semaphore::new(RUNNING_MIRRORS)),
            free_buffer_memory: Arc::new(Semaphore::new(limits.buffer_memory_bytes)),
            free_buffer_disk: Arc::new(Semaphore::new(limits.buffer_disk_bytes)),
            tasks: Default::default(),
            draining: Default::default(),
            is_draining: false.into(),
        };
        Ok(Server { context: Arc::new(context), tables, sockets: Sockets::default(), last_clean_up: Instant::now() })
    }

    /// The next update listens on these sockets, instead of opening its own.
    pub(super) fn use_reserved(&mut self, reserved: Reserved) {
        self.sockets.reserved = reserved;
    }

    /// Returns the ports that cannot be opened, and why. Each update tries them again.
    pub fn update(&mut self, update: Update) -> Vec<String> {
        let addresses = update.settings.addresses.clone();
        self.context.log.set_enabled(update.settings.writes_access_log);
        if let Some(router) = self.tables.update(update) {
            // The old one is freed without the lock.
            let old = std::mem::replace(&mut *self.context.router.write(), Arc::new(router));
            drop(old);
        }
        if self.context.draining.is_cancelled() {
            return Vec::new();
        }
        self.sockets.update(&self.context, &self.context.router(), &addresses)
    }

    pub fn metrics(&self) -> String {
        self.context.metrics.encode()
    }

    /// Waits for the access log to be written. Blocks, for a limited time.
    pub fn flush_log(&self) {
        self.context.log.flush();
    }

    /// Now and then forgets what is unused.
    pub fn maintain(&mut self) {
        if self.last_clean_up.elapsed() >= CLEAN_UP_INTERVAL {
            self.last_clean_up = Instant::now();
            self.tables.clean_up();
        }
    }

    /// Closes the ports. Each connection ends when its client can go elsewhere without losing a request.
    pub fn drain(&mut self) {
        self.sockets = Sockets::default();
        self.context.is_draining.store(true, Ordering::Relaxed);
        self.context.draining.cancel();
    }

    pub fn has_connections(&self) -> bool {
        !self.context.tasks.is_empty()
    }
}
