//! Keeps Services from taking other people's traffic with `externalIPs` (CVE-2020-8554). With the feature gate off, or with
//! Kubernetes' DenyServiceExternalIPs admission plugin, no Service gets a new one.

use std::{collections::HashSet, net::IpAddr};

use async_trait::async_trait;
use trireme_kinds::{features::Gate, names::BuiltIn, registry::Resource, status::Status};
use trireme_primitives::ip_cidr::IpCidr;
use trireme_schema::json::Json;

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::target::TransactionExtras;

pub struct ExternalIps {
    pub pod_cidrs: Vec<IpCidr>,
    pub denies_all: bool,
}

#[async_trait]
impl Plugin for ExternalIps {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Services)
    }

    async fn validate(
        &self,
        WriteRequest { objects, target, .. }: &WriteRequest<'_>,
        draft: &Draft<'_>,
    ) -> Result<TransactionExtras, Status> {
        let stored: HashSet<&str> = draft.old.iter().flat_map(|old| old.at("spec.externalIPs").texts()).collect();
        let added: Vec<&str> = draft.object.at("spec.externalIPs").texts().filter(|text| !stored.contains(text)).collect();
        if added.is_empty() {
            return Ok(TransactionExtras::default());
        }
        if self.denies_all || !objects.feature_gates().is_on(Gate::AllowServiceExternalIPs) {
            return Err(target.forbidden("Use of external IPs is denied by admission control"));
        }
        let mut masters = HashSet::new();
        for slice in objects.slices_of("default", "kubernetes")? {
            let slice = slice.value();
            let addresses = slice["endpoints"].items().iter().flat_map(|endpoint| endpoint["addresses"].texts());
            masters.extend(addresses.filter_map(|text| text.parse::<IpAddr>().ok()));
        }
        for address in added.iter().filter_map(|text| text.parse::<IpAddr>().ok()) {
            if let Some(range) = self.pod_cidrs.iter().find(|range| range.contains(address)) {
                return Err(target.forbidden(&format!("the external IP {address} is in the range of pods, {range}")));
            }
            if masters.contains(&address) {
                return Err(target.forbidden(&format!("the external IP {address} is the address of a master; use a NodePort")));
            }
        }
        Ok(TransactionExtras::default())
    }
}
