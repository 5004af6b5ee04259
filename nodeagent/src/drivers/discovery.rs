//! Finds the sockets in `plugins_registry`, asks each who it is, and keeps its driver registered while the socket exists.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use futures::future::BoxFuture;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::{
    api::registration::{InfoRequest, PluginInfo, RegistrationStatus, registration_client::RegistrationClient},
    dir::{self, DriverView},
    error::{DriverError, response_of, shortened},
    socket,
};

const SCAN_INTERVAL: Duration = Duration::from_millis(500);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
/// Of each directory, only this many entries are looked at.
const MAX_ENTRIES: usize = 256;
const MAX_DEPTH: usize = 2;

/// How a driver has introduced itself.
pub struct Introduction {
    pub name: String,
    /// The socket of its services, on the machine.
    pub endpoint: PathBuf,
    pub view: DriverView,
    pub versions: Vec<String>,
}

/// Follows a registered driver. Dropping it ends the registration.
pub type Registration = BoxFuture<'static, ()>;

#[async_trait]
pub trait Registrar: Send + Sync {
    /// The `type` of its drivers, such as `CSIPlugin`.
    fn driver_type(&self) -> &'static str;

    async fn register(self: Arc<Self>, driver: Introduction) -> Result<Registration, DriverError>;
}

/// A restarted driver makes a new socket at the same path, and may get the same inode for it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct SocketFile {
    path: PathBuf,
    inode: u64,
    created_at: (i64, i64),
}

/// Never returns.
pub async fn run(data_dir: &Path, registrars: Arc<[Arc<dyn Registrar>]>) {
    let mut tasks: BTreeMap<SocketFile, AbortOnDropHandle<()>> = BTreeMap::new();
    loop {
        let sockets = sockets_in(&data_dir.join(dir::REGISTRY), MAX_DEPTH);
        tasks.retain(|known, _| sockets.contains(known));
        for socket in sockets {
            tasks.entry(socket).or_insert_with_key(|socket| {
                let registering = keep_registered(data_dir.to_owned(), socket.path.clone(), Arc::clone(&registrars));
                AbortOnDropHandle::new(tokio::spawn(registering))
            });
        }
        sleep(SCAN_INTERVAL).await;
    }
}

fn sockets_in(dir: &Path, depth: usize) -> Vec<SocketFile> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten().take(MAX_ENTRIES) {
        let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
        match entry.metadata() {
            _ if is_hidden => {}
            Ok(file) if file.file_type().is_socket() => {
                found.push(SocketFile { path: entry.path(), inode: file.ino(), created_at: (file.mtime(), file.mtime_nsec()) });
            }
            Ok(file) if file.is_dir() && depth > 0 => found.extend(sockets_in(&entry.path(), depth - 1)),
            _ => {}
        }
    }
    found.truncate(MAX_ENTRIES);
    found
}

async fn keep_registered(data_dir: PathBuf, socket: PathBuf, registrars: Arc<[Arc<dyn Registrar>]>) {
    let mut delay = SCAN_INTERVAL;
    loop {
        match register(&data_dir, &socket, &registrars).await {
            Ok(registration) => {
                tracing::info!(socket = %socket.display(), "registered a driver");
                delay = SCAN_INTERVAL;
                registration.await;
            }
            Err(error) => tracing::warn!(socket = %socket.display(), %error, "failed to register a driver; retrying"),
        }
        sleep(delay).await;
        delay = (delay * 2).min(MAX_RETRY_DELAY);
    }
}

async fn register(data_dir: &Path, socket: &Path, registrars: &[Arc<dyn Registrar>]) -> Result<Registration, DriverError> {
    let mut client = RegistrationClient::new(socket::with_time_limit(socket::channel(socket), CALL_TIMEOUT));
    let file_name = socket.file_name().unwrap_or_default().to_string_lossy();
    let info = response_of(&file_name, "GetInfo", CALL_TIMEOUT, client.get_info(InfoRequest {})).await?;
    let registered = match registrars.iter().find(|registrar| registrar.driver_type() == info.r#type) {
        Some(registrar) => Arc::clone(registrar).register(introduction(data_dir, socket, info)).await,
        None => Err(DriverError::Refused(format!("there are no drivers of type {:?}", shortened(&info.r#type)))),
    };
    let error = registered.as_ref().err().map(ToString::to_string).unwrap_or_default();
    let status = RegistrationStatus { plugin_registered: registered.is_ok(), error };
    let notified =
        response_of(&file_name, "NotifyRegistrationStatus", CALL_TIMEOUT, client.notify_registration_status(status)).await;
    registered.and_then(|registration| notified.map(|_| registration))
}

fn introduction(data_dir: &Path, socket: &Path, info: PluginInfo) -> Introduction {
    let endpoint = info.endpoint.strip_prefix("unix://").unwrap_or(&info.endpoint);
    let endpoint = if endpoint.is_empty() { socket } else { Path::new(endpoint) };
    Introduction {
        endpoint: dir::host_path(data_dir, endpoint),
        view: DriverView::new(data_dir, endpoint),
        name: shortened(&info.name),
        versions: info.supported_versions,
    }
}
