//! Registers device plug-ins, and follows the lists of their devices.

use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::{sync::watch, time::sleep};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Response, Status};
use trireme_containers::files::write_atomically;
use trireme_controlloop::EventKind;
use trireme_placement::nodes::is_extended;
use trireme_primitives::names::is_qualified_name;

use crate::drivers::{
    api::device_plugin::{
        Device, DevicePluginOptions, Empty, RegisterRequest,
        device_plugin_client::DevicePluginClient,
        registration_server::{self, RegistrationServer},
    },
    dir::{AGENT_SOCKET, DEVICE_PLUGINS},
    discovery::{Introduction, Registrar, Registration},
    error::{DriverError, response_of, shortened},
    host::DriverHost,
    socket::{self, TimedChannel},
};

const VERSION: &str = "v1beta1";
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The devices of a plug-in that is away count for the node's capacity this long, as in the kubelet.
const RESTART_GRACE: Duration = Duration::from_secs(300);
/// Some plug-ins serve their socket only after they have registered.
const CONNECT_ATTEMPTS: u32 = 20;
const CONNECT_DELAY: Duration = Duration::from_millis(500);
const MAX_RESOURCES: usize = 256;
/// The number of devices of each resource, for the next process.
const KNOWN_FILE: &str = "device-resources.json";

pub struct DevicePlugins {
    host: Arc<DriverHost>,
    /// By name. A resource stays here after its plug-in has gone, so that its pods wait instead of starting without devices.
    pub(super) resources: watch::Sender<BTreeMap<String, Resource>>,
    /// The plug-ins that have registered on the agent's socket, by resource.
    followers: Mutex<BTreeMap<String, AbortOnDropHandle<()>>>,
}

#[derive(Clone, Default)]
pub(super) struct Resource {
    /// `None` while the plug-in is away.
    pub plugin: Option<Arc<Plugin>>,
    /// By id. Empty while the plug-in is away.
    pub devices: BTreeMap<String, Device>,
    capacity: usize,
    /// Counts the connections, so that the end of an old one changes nothing.
    connection: u64,
}

impl Resource {
    pub fn healthy(&self) -> impl Iterator<Item = &Device> {
        self.devices.values().filter(|device| device.health == "Healthy")
    }
}

pub(super) struct Plugin {
    pub client: DevicePluginClient<TimedChannel>,
    pub options: DevicePluginOptions,
}

/// The amounts of a resource in the Node's status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeviceCount {
    pub capacity: usize,
    pub healthy: usize,
}

impl DevicePlugins {
    /// Blocking.
    pub fn open(host: &Arc<DriverHost>) -> Arc<Self> {
        let bytes = fs::read(host.data_dir.join(KNOWN_FILE)).unwrap_or_default();
        let known: BTreeMap<String, usize> = serde_json::from_slice(&bytes).unwrap_or_default();
        let resources = known.into_iter().map(|(name, capacity)| (name, Resource { capacity, ..Resource::default() })).collect();
        Arc::new(Self { host: Arc::clone(host), resources: watch::Sender::new(resources), followers: Mutex::default() })
    }

    pub fn counts(&self) -> BTreeMap<String, DeviceCount> {
        let count = |resource: &Resource| DeviceCount { capacity: resource.capacity, healthy: resource.healthy().count() };
        self.resources.borrow().iter().map(|(name, resource)| (name.clone(), count(resource))).collect()
    }

    /// Serves the socket on which plug-ins register.
    ///
    /// # Errors
    /// If the socket cannot be created.
    pub async fn serve(self: &Arc<Self>) -> io::Result<()> {
        let dir = self.host.data_dir.join(DEVICE_PLUGINS);
        // A plug-in registers again when it sees that its socket is gone.
        for entry in fs::read_dir(&dir)?.flatten().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_socket())) {
            fs::remove_file(entry.path())?;
        }
        let path = dir.join(AGENT_SOCKET);
        let service = RegistrationServer::new(Desk(Arc::clone(self)));
        let forget_absent = async {
            sleep(RESTART_GRACE).await;
            self.change(|all| {
                for absent in all.values_mut().filter(|resource| resource.connection == 0) {
                    absent.capacity = 0;
                }
            });
            Ok(())
        };
        tokio::try_join!(socket::serve(&path, service), forget_absent).map(drop)
    }

    fn check(&self, resource: &str, versions: &[String]) -> Result<(), DriverError> {
        let refuse = |reason: String| {
            let reason = shortened(&reason);
            let text = shortened(&format!("Refused the device plugin for {resource:?}: {reason}"));
            self.host.recorder.node(&self.host.node_name, EventKind::Warning, "FailedRegisterDevicePlugin", text);
            Err(DriverError::Refused(reason))
        };
        if !versions.iter().any(|version| version == VERSION) {
            return refuse(format!("requested API version {versions:?} is not supported; the supported version is {VERSION:?}"));
        }
        if !is_extended(resource) || !is_qualified_name(&format!("requests.{resource}")).is_empty() {
            return refuse(format!("the ResourceName {resource:?} is invalid"));
        }
        let resources = self.resources.borrow();
        if resources.len() >= MAX_RESOURCES && !resources.contains_key(resource) {
            return refuse(format!("a node can have at most {MAX_RESOURCES} device plugin resources"));
        }
        Ok(())
    }

    /// Follows the plug-in until its stream ends.
    async fn follow(self: Arc<Self>, name: String, endpoint: PathBuf) {
        let mut connection = Connection { plugins: Arc::clone(&self), name: name.clone(), number: 0 };
        self.change(|all| {
            let resource = all.entry(name.clone()).or_default();
            resource.connection += 1;
            connection.number = resource.connection;
        });
        if let Err(error) = connection.read_lists(&endpoint).await {
            tracing::warn!(resource = name, %error, "lost a device plugin; waiting for it to register again");
        }
    }

    fn change(&self, change: impl FnOnce(&mut BTreeMap<String, Resource>)) {
        self.resources.send_modify(|all| {
            let before = capacities(all);
            change(all);
            let after = capacities(all);
            if after != before
                && let Err(error) = save(&self.host.data_dir.join(KNOWN_FILE), &after)
            {
                tracing::warn!(%error, "failed to save the node's device plugin resources");
            }
        });
        self.host.status_changed.notify_one();
    }
}

fn capacities(all: &BTreeMap<String, Resource>) -> BTreeMap<String, usize> {
    all.iter().map(|(name, resource)| (name.clone(), resource.capacity)).collect()
}

fn save(path: &Path, capacities: &BTreeMap<String, usize>) -> io::Result<()> {
    write_atomically(path, &serde_json::to_vec(capacities)?)
}

/// One connection to a plug-in. When it is dropped, the plug-in counts as away.
struct Connection {
    plugins: Arc<DevicePlugins>,
    name: String,
    number: u64,
}

impl Connection {
    async fn read_lists(&self, endpoint: &Path) -> Result<(), DriverError> {
        for _ in 0..CONNECT_ATTEMPTS {
            if socket::connect(endpoint).await.is_ok() {
                break;
            }
            sleep(CONNECT_DELAY).await;
        }
        let name = &self.name;
        let channel = socket::channel(endpoint);
        let mut client = DevicePluginClient::new(socket::with_time_limit(channel.clone(), CALL_TIMEOUT));
        let options =
            response_of(name, "GetDevicePluginOptions", CALL_TIMEOUT, client.get_device_plugin_options(Empty {})).await?;
        let plugin = Arc::new(Plugin { client, options });
        tracing::info!(resource = name, socket = %endpoint.display(), "connected to a device plugin");
        // A server may hold back its headers until it has a list.
        let mut lists = DevicePluginClient::new(channel).list_and_watch(Empty {}).await.map_err(broken_stream)?.into_inner();
        while let Some(list) = lists.message().await.map_err(broken_stream)? {
            change_if_current(&self.plugins, name, self.number, |resource| {
                resource.devices = list.devices.into_iter().map(|device| (device.id.clone(), device)).collect();
                resource.capacity = resource.devices.len();
                resource.plugin = Some(Arc::clone(&plugin));
            });
        }
        Ok(())
    }
}

fn broken_stream(status: Status) -> DriverError {
    DriverError::Uncertain(format!("ListAndWatch failed: {}", shortened(status.message())))
}

impl Drop for Connection {
    fn drop(&mut self) {
        let Self { plugins, name, number } = self;
        change_if_current(plugins, name, *number, |resource| (resource.plugin, resource.devices) = Default::default());
        let later = (Arc::clone(plugins), name.clone(), *number);
        drop(plugins.host.run_to_the_end(async move {
            sleep(RESTART_GRACE).await;
            change_if_current(&later.0, &later.1, later.2, |resource| resource.capacity = 0);
            Ok(())
        }));
    }
}

fn change_if_current(plugins: &DevicePlugins, name: &str, connection: u64, change: impl FnOnce(&mut Resource)) {
    plugins.change(|all| all.get_mut(name).filter(|resource| resource.connection == connection).map_or((), change));
}

/// Takes the registrations on the agent's socket.
struct Desk(Arc<DevicePlugins>);

#[async_trait]
impl registration_server::Registration for Desk {
    async fn register(&self, request: Request<RegisterRequest>) -> Result<Response<Empty>, Status> {
        let RegisterRequest { version, endpoint, resource_name, .. } = request.into_inner();
        let plugins = &self.0;
        plugins.check(&resource_name, &[version]).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let endpoint = plugins.host.data_dir.join(DEVICE_PLUGINS).join(endpoint.trim_start_matches('/'));
        let following =
            plugins.host.shutdown.clone().run_until_cancelled_owned(Arc::clone(plugins).follow(resource_name.clone(), endpoint));
        let task = tokio::spawn(async { following.await.unwrap_or_default() });
        plugins.followers.lock().insert(resource_name, AbortOnDropHandle::new(task));
        Ok(Response::new(Empty {}))
    }
}

/// A plug-in can also put its socket into `plugins_registry`.
#[async_trait]
impl Registrar for DevicePlugins {
    fn driver_type(&self) -> &'static str {
        "DevicePlugin"
    }

    async fn register(self: Arc<Self>, driver: Introduction) -> Result<Registration, DriverError> {
        self.check(&driver.name, &driver.versions)?;
        Ok(Box::pin(self.follow(driver.name, driver.endpoint)))
    }
}
