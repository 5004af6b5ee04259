//! The audit policy and the backends of a server.

use std::{io, path::Path, sync::Arc, thread, time::Duration};

use prometheus_client::{
    metrics::{counter::Counter, family::Family},
    registry::Registry,
};
use trireme_primitives::clock::Clock;

use super::{
    event::Event,
    log_file::{AuditLogSettings, LogFile},
    policy::Policy,
    queue::{Events, Queue},
    webhook,
};
use crate::{
    outbound::webhook::kubeconfig::KubeconfigWebhook,
    watched_file::{FileError, WatchedFile, WatchedFiles},
};

/// How long a server that stops waits for its backends.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// `--audit-policy-file`, and where the events go.
pub struct Auditor {
    pub(super) policy: WatchedFile<Policy>,
    queues: Vec<Queue>,
    recorded: Counter,
    lost: Family<[(&'static str, &'static str); 1], Counter>,
}

impl Auditor {
    /// Reads a policy, now and after each change.
    ///
    /// # Errors
    /// When the file cannot be read, or is invalid.
    pub fn load(files: &WatchedFiles, policy: &Path) -> Result<Self, FileError> {
        Ok(Self {
            policy: files.load(policy, Policy::parse)?,
            queues: Vec::new(),
            recorded: Counter::default(),
            lost: Family::default(),
        })
    }

    /// Writes the events to a file.
    ///
    /// # Errors
    /// When the file cannot be opened.
    pub fn start_log(&mut self, settings: AuditLogSettings, clock: Arc<dyn Clock>) -> io::Result<()> {
        let log = LogFile::open(settings, clock)?;
        let (events, lost) = self.add_queue("log");
        thread::Builder::new().name("audit-log".to_owned()).spawn(move || log.run(events, &lost)).map(drop)
    }

    /// Sends the events to a webhook.
    pub fn start_webhook(&mut self, webhook: KubeconfigWebhook) {
        let (events, lost) = self.add_queue("webhook");
        tokio::spawn(webhook::run(webhook, events, lost));
    }

    fn add_queue(&mut self, backend: &'static str) -> (Events, Counter) {
        let lost = self.lost.get_or_create_owned(&[("plugin", backend)]);
        let (queue, events) = Queue::new(lost.clone());
        self.queues.push(queue);
        (events, lost)
    }

    pub(super) fn record(&self, event: &Event) {
        let line = event.line();
        for queue in self.queues.iter() {
            queue.push(&line, || event.shortened_line());
        }
        self.recorded.inc();
    }

    pub(crate) async fn flush(&self) {
        let emptied = futures::future::join_all(self.queues.iter().map(Queue::wait_until_empty));
        if tokio::time::timeout(FLUSH_TIMEOUT, emptied).await.is_err() {
            tracing::error!("failed to deliver the last audit events in time");
        }
    }

    pub(crate) fn register_metrics(&self, registry: &mut Registry) {
        registry.register("apiserver_audit_event", "Audit events given to the backends", self.recorded.clone());
        registry.register("apiserver_audit_error", "Audit events that a backend has lost", self.lost.clone());
    }
}
