//! Registers drivers for dynamic resource allocation, follows the health of their devices, and removes the ResourceSlices of a
//! driver that has gone, so that no more pods are sent to it.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use http::uri::PathAndQuery;
use k8s_openapi::api::resource::v1::ResourceSlice;
use kube::{
    Api,
    api::{DeleteParams, ListParams},
};
use parking_lot::Mutex;
use prost::Message;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};
use tonic::{Request, Status, client::Grpc, transport::Channel};
use tonic_prost::ProstCodec;

use crate::drivers::{
    api::dra_health::{HealthStatus, NodeWatchResourcesRequest, dra_resource_health_client::DraResourceHealthClient},
    discovery::{Introduction, Registrar, Registration},
    error::{DriverError, from_api, response_of, shortened},
    host::DriverHost,
    socket,
    table::{DriverTable, Listed},
};

/// The kubelet's times.
const CALL_TIMEOUT: Duration = Duration::from_secs(45);
const WIPE_DELAY: Duration = Duration::from_secs(30);
const DEFAULT_HEALTH_LIFETIME: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The better one first.
const SERVICES: [&str; 2] = ["v1.DRAPlugin", "v1beta1.DRAPlugin"];
const HEALTH_SERVICE: &str = "v1alpha1.DRAResourceHealth";

pub struct ClaimDrivers {
    host: Arc<DriverHost>,
    table: DriverTable<ClaimDriver>,
    pub(super) health_changed: Notify,
}

pub(super) struct ClaimDriver {
    name: String,
    endpoint: PathBuf,
    channel: Channel,
    service: &'static str,
    /// The last report, by pool and device.
    health: Mutex<BTreeMap<(String, String), DeviceHealth>>,
}

#[derive(Clone)]
pub(super) struct DeviceHealth {
    pub status: HealthStatus,
    pub message: String,
    expires_at: Instant,
}

impl ClaimDriver {
    pub async fn call<Q, A>(&self, method: &'static str, request: Q) -> Result<A, DriverError>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let calling = async {
            let path = PathAndQuery::try_from(format!("/k8s.io.kubelet.pkg.apis.dra.{}/{method}", self.service));
            let path = path.map_err(|error| Status::internal(error.to_string()))?;
            let mut client = Grpc::new(socket::with_time_limit(self.channel.clone(), CALL_TIMEOUT));
            client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
            client.unary(Request::new(request), path, ProstCodec::<Q, A>::default()).await
        };
        response_of(&self.name, method, CALL_TIMEOUT, calling).await
    }
}

impl ClaimDrivers {
    pub fn new(host: &Arc<DriverHost>) -> Arc<Self> {
        Arc::new(Self { host: Arc::clone(host), table: DriverTable::default(), health_changed: Notify::new() })
    }

    /// The newest process of the driver that accepts connections. One that has crashed leaves its socket behind.
    pub(super) async fn get(&self, name: &str) -> Result<Arc<ClaimDriver>, DriverError> {
        for driver in self.table.processes(name).into_iter().rev() {
            if socket::connect(&driver.endpoint).await.is_ok() {
                return Ok(driver);
            }
        }
        Err(DriverError::Refused(format!("DRA driver {name} is not registered")))
    }

    /// `None` if it is unknown.
    pub(super) fn health(&self, driver: &str, pool: &str, device: &str) -> Option<DeviceHealth> {
        let key = (pool.to_owned(), device.to_owned());
        let mut reports =
            self.table.processes(driver).into_iter().rev().filter_map(|driver| driver.health.lock().get(&key).cloned());
        reports.find(|health| health.expires_at > Instant::now())
    }

    /// Never returns.
    pub async fn wipe_slices_of_absent_drivers(&self) {
        sleep(WIPE_DELAY).await;
        // When each driver that may have slices last responded. Drivers known from an earlier process have had their time.
        let mut last_seen: BTreeMap<String, Option<Instant>> = loop {
            match self.drivers_with_slices().await {
                Ok(names) => break names.into_iter().map(|name| (name, None)).collect(),
                Err(error) => tracing::debug!(%error, "failed to find old ResourceSlices; retrying"),
            }
            sleep(WIPE_DELAY).await;
        };
        let mut table = self.table.changes();
        loop {
            for driver in self.table.all() {
                last_seen.entry(driver.name.clone()).or_insert(Some(Instant::now()));
            }
            for (name, seen) in last_seen.clone() {
                if self.get(&name).await.is_ok() {
                    last_seen.insert(name, Some(Instant::now()));
                } else if seen.is_none_or(|seen| seen.elapsed() >= WIPE_DELAY) {
                    match self.wipe(&name).await {
                        Ok(()) => drop(last_seen.remove(&name)),
                        Err(error) => tracing::warn!(driver = name, %error, "failed to remove ResourceSlices; retrying"),
                    }
                }
            }
            let is_idle = last_seen.is_empty() && self.table.all().is_empty();
            tokio::select! {
                _ = table.changed() => {}
                () = sleep(CHECK_INTERVAL), if !is_idle => {}
            }
        }
    }

    async fn drivers_with_slices(&self) -> Result<BTreeSet<String>, DriverError> {
        let slices: Api<ResourceSlice> = Api::all(self.host.client.clone());
        let own = ListParams::default().fields(&format!("spec.nodeName={}", self.host.node_name));
        Ok(from_api("list ResourceSlices", slices.list(&own)).await?.into_iter().map(|slice| slice.spec.driver).collect())
    }

    async fn wipe(&self, driver: &str) -> Result<(), DriverError> {
        let slices: Api<ResourceSlice> = Api::all(self.host.client.clone());
        let own = ListParams::default().fields(&format!("spec.nodeName={},spec.driver={driver}", self.host.node_name));
        from_api("delete ResourceSlices", slices.delete_collection(&DeleteParams::default(), &own)).await.map(drop)
    }

    async fn follow_health(self: Arc<Self>, listed: Listed<ClaimDriver>) {
        loop {
            if let Err(status) = self.read_health(&listed.driver).await {
                tracing::debug!(driver = listed.driver.name, %status, "failed to read the health of devices; retrying");
            }
            listed.driver.health.lock().clear();
            self.health_changed.notify_one();
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn read_health(&self, driver: &ClaimDriver) -> Result<(), Status> {
        let mut client = DraResourceHealthClient::new(driver.channel.clone());
        let mut reports = client.node_watch_resources(NodeWatchResourcesRequest {}).await?.into_inner();
        while let Some(report) = reports.message().await? {
            let mut all = BTreeMap::new();
            for device in report.devices {
                let seconds = u32::try_from(device.health_check_timeout_seconds).ok().filter(|seconds| *seconds > 0);
                let lifetime = seconds.map_or(DEFAULT_HEALTH_LIFETIME, |seconds| Duration::from_secs(seconds.into()));
                let health = DeviceHealth {
                    status: device.health(),
                    message: shortened(&device.message),
                    expires_at: Instant::now() + lifetime,
                };
                all.extend(device.device.map(|name| ((name.pool_name, name.device_name), health)));
            }
            *driver.health.lock() = all;
            self.health_changed.notify_one();
        }
        Ok(())
    }
}

#[async_trait]
impl Registrar for ClaimDrivers {
    fn driver_type(&self) -> &'static str {
        "DRAPlugin"
    }

    async fn register(self: Arc<Self>, introduction: Introduction) -> Result<Registration, DriverError> {
        let Introduction { name, endpoint, versions, .. } = introduction;
        let offers = |service: &str| versions.iter().any(|version| version == service);
        let unsupported = || DriverError::Refused(format!("DRA driver {name} offers none of the services {SERVICES:?}"));
        let service = SERVICES.into_iter().find(|service| offers(service)).ok_or_else(unsupported)?;
        let driver =
            ClaimDriver { name: name.clone(), channel: socket::channel(&endpoint), endpoint, service, health: Mutex::default() };
        let listed = self.table.add(&name, driver);
        if offers(HEALTH_SERVICE) {
            return Ok(Box::pin(self.follow_health(listed)));
        }
        Ok(Box::pin(async move {
            let _listed = listed;
            std::future::pending().await
        }))
    }
}
