//! The agent's part of the gateway. It runs a proxy while the table has a listener, and keeps it up to date.

mod child;
mod protected;
mod table;

use std::{
    collections::BTreeSet,
    ffi::OsString,
    io,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures::future::OptionFuture;
use k8s_openapi::api::core::v1::Node;
use tokio::{
    sync::{Notify, mpsc, oneshot},
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::{CancellationToken, DropGuard};
use trireme_containers::{files::write_unsynced, network::NetworkError};
use trireme_controlloop::{EventKind, Informer, Informers, ObjectKey, Recorder, meta::name};
use trireme_network::{AvoidedReceiver, gateway_address, services::ThisNode};
use trireme_placement::traffic::{gateway_addresses, has_own_gateway_addresses};
use trireme_transport::certificates::create_private_dir;

use self::{child::Child, table::Table};
use crate::messages::{Settings, current_proxy_file};

/// How often ports that are in use are tried again, and the addresses are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Changes that come faster share one update.
const MIN_UPDATE_INTERVAL: Duration = Duration::from_millis(10);
const METRICS_TIMEOUT: Duration = Duration::from_secs(5);

pub struct GatewayConfig {
    pub node_name: String,
    /// Only for the gateway.
    pub dir: PathBuf,
    /// Runs [`crate::proxy::Proxy`]. The directory is added.
    pub command: Vec<OsString>,
    pub writes_access_log: bool,
    pub avoided: AvoidedReceiver,
    pub metrics: MetricsRequests,
}

pub struct MetricsRequests(mpsc::Receiver<oneshot::Sender<String>>);

#[derive(Clone, Debug)]
pub struct MetricsReader(mpsc::Sender<oneshot::Sender<String>>);

pub fn metrics_channel() -> (MetricsReader, MetricsRequests) {
    let (sender, receiver) = mpsc::channel(1);
    (MetricsReader(sender), MetricsRequests(receiver))
}

impl MetricsReader {
    /// OpenMetrics text without its last line. Empty while no proxy runs.
    pub async fn read(&self) -> String {
        let (sender, receiver) = oneshot::channel();
        if self.0.try_send(sender).is_err() {
            return String::new();
        }
        timeout(METRICS_TIMEOUT, receiver).await.ok().and_then(Result::ok).unwrap_or_default()
    }
}

/// Runs until it is dropped. The proxy goes on after that. One of an earlier agent stays in charge until all objects are known.
pub async fn run(informers: &Informers, config: GatewayConfig, recorder: Recorder) {
    let changed = Arc::new(Notify::new());
    let nodes: Arc<Informer<Node>> = informers.get();
    let own_name = config.node_name.clone();
    let notified = changed.clone();
    nodes.on_later_change(move |change| {
        if name(&change.object().metadata) == own_name {
            notified.notify_one();
        }
    });
    let node = ThisNode { name: config.node_name.clone(), ..ThisNode::default() };
    let mut gateway = Gateway {
        config,
        informers: informers.clone(),
        recorder,
        nodes,
        changed,
        node,
        table: None,
        child: None,
        addresses: None,
        failures: BTreeSet::new(),
    };
    loop {
        if let Err(error) = gateway.update().await {
            tracing::warn!(%error, "failed to update the gateway; retrying");
            gateway.child = None;
            sleep(RETRY_DELAY).await;
            continue;
        }
        sleep(MIN_UPDATE_INTERVAL).await;
        gateway.wait().await;
    }
}

/// Ends every proxy of this node at once, and removes the gateway's addresses.
///
/// # Errors
/// When the kernel refuses it.
pub async fn remove(dir: &Path) -> Result<(), NetworkError> {
    match std::fs::remove_file(current_proxy_file(dir)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(NetworkError::io("cannot stop the gateway")(error)),
        Ok(()) => gateway_address::set_addresses(&[]).await,
    }
}

struct Gateway {
    config: GatewayConfig,
    informers: Informers,
    recorder: Recorder,
    nodes: Arc<Informer<Node>>,
    changed: Arc<Notify>,
    node: ThisNode,
    /// `None` while this node is to run no gateway. It may not read the table then.
    table: Option<(Table, DropGuard)>,
    child: Option<Child>,
    /// Those that the kernel has got, and when.
    addresses: Option<(Vec<IpAddr>, Instant)>,
    failures: BTreeSet<String>,
}

impl Gateway {
    async fn wait(&mut self) {
        let mut check = std::pin::pin!(sleep(CHECK_INTERVAL));
        loop {
            let Gateway { config, child, changed, .. } = self;
            let request = tokio::select! {
                () = changed.notified() => return,
                Ok(()) = config.avoided.changed() => return,
                () = &mut check => return,
                Some(_) = OptionFuture::from(child.as_mut().map(Child::ended)) => return,
                Some(request) = config.metrics.0.recv() => request,
            };
            let Some(running) = child else { continue };
            match running.metrics().await {
                Ok(text) => drop(request.send(text)),
                Err(_) => {
                    *child = None;
                    return;
                }
            }
        }
    }

    async fn update(&mut self) -> io::Result<()> {
        let object = self.nodes.get(&ObjectKey::new("", &self.config.node_name));
        let Some(object) = object else { return Ok(()) };
        let addresses = gateway_addresses(&object);
        if addresses.is_empty() {
            self.table = None;
            return self.stop();
        }
        let (table, _) = self.table.get_or_insert_with(|| {
            let stop = CancellationToken::new();
            (Table::watch(&self.informers, stop.clone(), self.changed.clone()), stop.drop_guard())
        });
        let avoided = self.config.avoided.borrow_and_update().clone();
        if self.node.update(&object) || !Arc::ptr_eq(&avoided, &self.node.avoided) {
            self.node.avoided = avoided;
            table.choose_endpoints_again();
        }
        if self.child.is_none() {
            table.send_everything_again();
        }
        let Some(mut update) = table.take_update(&self.node) else { return Ok(()) };
        if table.is_empty() {
            return self.stop();
        }
        let sources = if has_own_gateway_addresses(&object) { addresses.clone() } else { Vec::new() };
        self.set_addresses(&sources).await?;
        update.settings = Settings { addresses, sources, writes_access_log: self.config.writes_access_log };
        let child = match &mut self.child {
            Some(child) => child,
            none => none.insert(start(&self.config)?),
        };
        let failures: BTreeSet<String> = child.update(update).await?.into_iter().collect();
        for failure in failures.difference(&self.failures) {
            tracing::warn!(failure, "failed to open a port of the gateway; retrying");
            self.recorder.event(&*object, EventKind::Warning, "GatewayPortUnavailable", format!("The gateway {failure}"));
        }
        self.failures = failures;
        Ok(())
    }

    async fn set_addresses(&mut self, wanted: &[IpAddr]) -> io::Result<()> {
        if self.addresses.as_ref().is_none_or(|(set, when)| set != wanted || when.elapsed() >= CHECK_INTERVAL * 3) {
            gateway_address::set_addresses(wanted).await.map_err(io::Error::other)?;
            self.addresses = Some((wanted.to_vec(), Instant::now()));
        }
        Ok(())
    }

    /// The addresses stay for the connections that are still open.
    fn stop(&mut self) -> io::Result<()> {
        self.child = None;
        let file = current_proxy_file(&self.config.dir);
        if std::fs::read(&file).is_ok_and(|current| !current.is_empty()) {
            write_unsynced(&file, b"")?;
        }
        Ok(())
    }
}

fn start(config: &GatewayConfig) -> io::Result<Child> {
    create_private_dir(&config.dir).map_err(io::Error::other)?;
    if let Err(error) = gateway_address::pass_on_waiting_connections() {
        tracing::info!(%error, "the kernel is older than Linux 5.14; a restart of the agent may reset a few new connections");
    }
    Child::start(&config.command, &config.dir)
}
