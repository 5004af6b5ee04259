//! Registers CSI drivers, and keeps what each says about this node.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use k8s_openapi::api::{
    core::v1::Node,
    storage::v1::{CSIDriver, CSIDriverSpec},
};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::sleep;
use tonic::{Response, Status};
use trireme_primitives::names::is_dns1123_subdomain;

use crate::drivers::{
    api::csi::{
        NodeGetCapabilitiesRequest, NodeGetInfoRequest, NodeGetInfoResponse, node_client::NodeClient,
        node_service_capability::rpc::Type as Capability,
    },
    dir::DriverView,
    discovery::{Introduction, Registrar, Registration},
    error::{DriverError, from_api, response_of, shortened},
    host::DriverHost,
    socket::{self, TimedChannel},
    table::{DriverTable, Listed},
};

/// The kubelet's.
const CALL_TIMEOUT: Duration = Duration::from_secs(120);
/// The limits of a CSINode. One driver that breaks them would keep all others out of the object.
const MAX_NODE_ID_BYTES: usize = 256;
const MAX_NAME_BYTES: usize = 63;
/// How soon a new `nodeAllocatableUpdatePeriodSeconds` is noticed.
const SETTINGS_CHECK_INTERVAL: Duration = Duration::from_secs(60);

pub struct CsiDrivers {
    pub(super) host: Arc<DriverHost>,
    pub(super) table: DriverTable<CsiDriver>,
}

pub struct CsiDriver {
    pub name: String,
    pub view: DriverView,
    channel: TimedChannel,
    pub info: Mutex<NodeGetInfoResponse>,
    capabilities: Vec<Capability>,
    /// The size that this process has expanded each published path to.
    pub expanded_to: Mutex<BTreeMap<PathBuf, i64>>,
}

impl CsiDriver {
    pub fn client(&self) -> NodeClient<TimedChannel> {
        NodeClient::new(self.channel.clone())
    }

    pub async fn call<T>(
        &self,
        call: &'static str,
        response: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, DriverError> {
        response_of(&self.name, call, CALL_TIMEOUT, response).await
    }

    pub fn can(&self, capability: Capability) -> bool {
        self.capabilities.contains(&capability)
    }

    pub fn topology(&self) -> BTreeMap<String, String> {
        self.info.lock().accessible_topology.clone().unwrap_or_default().segments
    }

    async fn update_info(&self) -> Result<(), DriverError> {
        let info = self.call("NodeGetInfo", self.client().node_get_info(NodeGetInfoRequest {})).await?;
        if info.node_id.is_empty() || info.node_id.len() > MAX_NODE_ID_BYTES {
            let text = format!("the node id of driver {} must have 1 to {MAX_NODE_ID_BYTES} bytes", self.name);
            return Err(DriverError::Refused(text));
        }
        *self.info.lock() = info;
        Ok(())
    }
}

impl CsiDrivers {
    pub fn new(host: &Arc<DriverHost>) -> Arc<Self> {
        Arc::new(Self { host: Arc::clone(host), table: DriverTable::default() })
    }

    pub(super) fn get(&self, name: &str) -> Result<Arc<CsiDriver>, DriverError> {
        self.table
            .get(name)
            .ok_or_else(|| DriverError::Refused(format!("driver name {name} not found in the list of registered CSI drivers")))
    }

    /// The spec of the CSIDriver object. A driver need not have one.
    pub(super) async fn settings(&self, name: &str) -> Result<Option<CSIDriverSpec>, DriverError> {
        let objects: Api<CSIDriver> = Api::all(self.host.client.clone());
        Ok(from_api(&format!("get CSIDriver {name}"), objects.get_opt(name)).await?.map(|object| object.spec))
    }

    /// Asks the driver again how many volumes the node can have.
    pub(super) async fn update_limit(&self, driver: &CsiDriver) {
        let before = driver.info.lock().clone();
        if let Err(error) = driver.update_info().await {
            tracing::warn!(%error, "failed to update the node's limit of volumes; retrying later");
        }
        if before != *driver.info.lock() {
            self.table.announce_change();
        }
    }

    /// Gives the Node the driver's topology as labels. A driver may not move the node to another zone.
    pub(super) async fn label_node(&self, driver: &CsiDriver) -> Result<(), DriverError> {
        let nodes: Api<Node> = Api::all(self.host.client.clone());
        let name = &self.host.node_name;
        let node = from_api("get the Node", nodes.get_metadata(name)).await?;
        let mut missing = driver.topology();
        for (key, value) in &missing {
            if let Some(label) = node.labels().get(key).filter(|label| *label != value) {
                let text = format!("driver {} reports the topology {key}={value}, but the node's label is {label}", driver.name);
                return Err(DriverError::Refused(shortened(&text)));
            }
        }
        missing.retain(|key, _| !node.labels().contains_key(key));
        if !missing.is_empty() {
            let patch = Patch::Merge(json!({ "metadata": { "labels": missing } }));
            from_api("give the Node the driver's topology", nodes.patch(name, &PatchParams::default(), &patch)).await?;
        }
        Ok(())
    }

    async fn follow(self: Arc<Self>, listed: Listed<CsiDriver>) {
        loop {
            let settings = self.settings(&listed.driver.name).await.ok().flatten();
            match settings.and_then(|settings| settings.node_allocatable_update_period_seconds) {
                Some(seconds) => {
                    sleep(Duration::from_secs(seconds.unsigned_abs())).await;
                    self.update_limit(&listed.driver).await;
                }
                None => sleep(SETTINGS_CHECK_INTERVAL).await,
            }
        }
    }
}

#[async_trait]
impl Registrar for CsiDrivers {
    fn driver_type(&self) -> &'static str {
        "CSIPlugin"
    }

    async fn register(self: Arc<Self>, introduction: Introduction) -> Result<Registration, DriverError> {
        let Introduction { name, endpoint, view, versions } = introduction;
        if !versions.iter().any(|version| version.trim_start_matches('v').split('.').next() == Some("1")) {
            return Err(DriverError::Refused(format!("driver {name} does not support version 1 of CSI")));
        }
        if name.len() > MAX_NAME_BYTES || !is_dns1123_subdomain(&name.to_lowercase()).is_empty() {
            return Err(DriverError::Refused(format!("{name:?} is not a domain name of at most {MAX_NAME_BYTES} characters")));
        }
        let mut driver = CsiDriver {
            name,
            view,
            channel: socket::with_time_limit(socket::channel(&endpoint), CALL_TIMEOUT),
            info: Mutex::default(),
            capabilities: Vec::new(),
            expanded_to: Mutex::default(),
        };
        driver.update_info().await?;
        let request = NodeGetCapabilitiesRequest {};
        let response = driver.call("NodeGetCapabilities", driver.client().node_get_capabilities(request)).await?;
        driver.capabilities = response.capabilities.iter().filter_map(|one| Some(one.rpc?.r#type())).collect();
        self.label_node(&driver).await?;
        let listed = self.table.add(&driver.name.clone(), driver);
        Ok(Box::pin(self.follow(listed)))
    }
}
