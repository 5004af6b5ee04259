//! Looks up the endpoints of Services, and so the addresses of the masters.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use serde_json::Value;
use trireme_kinds::{names::BuiltIn, status::Status};
use trireme_primitives::selector::Labels;

use super::{Objects, cache::CachedObject};

const SERVICE_LABEL: &str = "kubernetes.io/service-name";

impl Objects {
    /// The addresses of all API servers, except those that only this machine can reach.
    pub fn masters(&self) -> Vec<SocketAddr> {
        let endpoints = self.cached(BuiltIn::Endpoints, "default/kubernetes").map(|endpoints| endpoints.value());
        let subsets = endpoints.as_ref().and_then(|endpoints| endpoints["subsets"].as_array()).into_iter().flatten();
        let addresses = subsets.flat_map(|subset| {
            let port = subset.pointer("/ports/0/port").and_then(Value::as_u64).and_then(|port| u16::try_from(port).ok());
            let addresses = subset["addresses"].as_array().into_iter().flatten();
            addresses.filter_map(move |address| Some(SocketAddr::new(parse_address(&address["ip"])?, port?)))
        });
        addresses.collect()
    }

    pub fn slices_of(&self, namespace: &str, service: &str) -> Result<Vec<Arc<CachedObject>>, Status> {
        let resource = self.resource(BuiltIn::EndpointSlices).ok_or_else(Status::unknown_path)?;
        let snapshot = self.cache(resource)?.snapshot(self.caches().applied());
        let slices = snapshot.iter(Some(namespace), None).filter(|slice| slice.label(SERVICE_LABEL) == Some(service));
        Ok(slices.cloned().collect())
    }
}

/// Every address has one form here, so that `::ffff:192.0.2.1` does not pass for another server than `192.0.2.1`.
pub fn parse_address(text: &Value) -> Option<IpAddr> {
    text.as_str()?.parse().ok().map(|address: IpAddr| address.to_canonical())
}
