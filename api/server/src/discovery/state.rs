//! The documents that a server has made about itself.

use std::sync::Arc;

use parking_lot::Mutex;
use trireme_kinds::registry::Resource;

use super::{aggregated::AggregatedDiscovery, openapi::documents::Documents, version::VersionInfo};
use crate::{aggregation::ApiServices, objects::Objects};

pub struct Discovery {
    pub(super) objects: Arc<Objects>,
    pub(super) api_services: Arc<ApiServices>,
    pub(super) version: VersionInfo,
    /// Empty if the server has no metrics APIs.
    pub(super) custom_metrics: Vec<Resource>,
    pub(super) aggregated: Mutex<AggregatedDiscovery>,
    pub(super) openapi: Mutex<Documents>,
}

impl Discovery {
    pub fn new(
        objects: Arc<Objects>,
        api_services: Arc<ApiServices>,
        version: VersionInfo,
        custom_metrics: Vec<Resource>,
    ) -> Self {
        Self { objects, api_services, version, custom_metrics, aggregated: Mutex::default(), openapi: Mutex::default() }
    }
}
