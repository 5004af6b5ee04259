//! Keeps Services from taking other people's traffic with `externalIPs` (CVE-2020-8554). With the feature gate off, this is
//! Kubernetes' DenyServiceExternalIPs admission plugin.

use std::{collections::HashSet, net::IpAddr};

use async_trait::async_trait;
use trireme_kinds::{registry::Resource, status::Status};
use trireme_schema::json::Json;

use super::plugin::{Draft, Plugin};
use crate::write::{TransactionExtras, Write};

pub struct ExternalIps;

#[async_trait]
impl Plugin for ExternalIps {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is_core("services")
    }

    async fn validate(&self, Write { server, target, .. }: &Write<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        let stored: HashSet<&str> = draft.old.iter().flat_map(|old| old.at("spec.externalIPs").texts()).collect();
        let added: Vec<&str> = draft.object.at("spec.externalIPs").texts().filter(|text| !stored.contains(text)).collect();
        if added.is_empty() {
            return Ok(TransactionExtras::default());
        }
        if !server.feature_gates.is_on("AllowServiceExternalIPs") {
            return Err(target.forbidden("Use of external IPs is denied by admission control"));
        }
        let mut masters = HashSet::new();
        for slice in server.slices_of("default", "kubernetes")? {
            let slice = slice.value();
            let addresses = slice["endpoints"].items().iter().flat_map(|endpoint| endpoint["addresses"].texts());
            masters.extend(addresses.filter_map(|text| text.parse::<IpAddr>().ok()));
        }
        for address in added.iter().filter_map(|text| text.parse::<IpAddr>().ok()) {
            if let Some(range) = server.pod_cidrs.iter().find(|range| range.contains(address)) {
                return Err(target.forbidden(&format!("the external IP {address} is in the range of pods, {range}")));
            }
            if masters.contains(&address) {
                return Err(target.forbidden(&format!("the external IP {address} is the address of a master; use a NodePort")));
            }
        }
        Ok(TransactionExtras::default())
    }
}
