//! The data of the cluster's zone: immutable snapshots that share what did not change. So one Service among 10,000 is changed in
//! microseconds, while queries read the previous snapshot. No I/O.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use serde::{Deserialize, Serialize};
use trireme_primitives::dns_settings::{DnsSettings, SERVICE_NAME, SERVICE_NAMESPACE};

use super::source::{Endpoint, NameTarget, ServiceSource, SliceSource};
use crate::avoided::Avoided;

/// The name of a Service as the queries contain it: `name.namespace`.
pub fn service_key(namespace: &str, name: &str) -> String {
    format!("{name}.{namespace}")
}

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct Zone {
    /// The serial number of the zone's SOA record: the time of the last change, in seconds since 1970, as in CoreDNS.
    pub serial: u32,
    /// The names of headless Services avoid the pods of these machines.
    pub avoided: Arc<Avoided>,
    pub settings: Arc<DnsSettings>,
    namespaces: imbl::HashSet<String>,
    services: imbl::HashMap<String, Arc<ServiceSource>>,
    /// The slices of each Service, by the slices' names.
    slices: imbl::HashMap<String, BTreeMap<String, Arc<SliceSource>>>,
    /// The Services with these cluster IPs.
    services_by_address: imbl::HashMap<IpAddr, String>,
    /// The names (`hostname.service.namespace`) of the endpoints that have a reverse name. A name can be in two slices for a
    /// moment.
    endpoints_by_address: imbl::HashMap<IpAddr, Vec<String>>,
}

/// Whether a change affects the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Effect {
    Changed,
    Unchanged,
}

impl Zone {
    pub fn has_namespace(&self, name: &str) -> bool {
        self.namespaces.contains(name)
    }

    pub fn service(&self, key: &str) -> Option<&ServiceSource> {
        self.services.get(key).map(Arc::as_ref)
    }

    pub fn slices(&self, key: &str) -> impl Iterator<Item = &SliceSource> {
        self.slices.get(key).into_iter().flat_map(BTreeMap::values).map(Arc::as_ref)
    }

    /// The addresses of the cluster's DNS server.
    pub fn server_addresses(&self) -> &[IpAddr] {
        self.service(&service_key(SERVICE_NAMESPACE, SERVICE_NAME)).map_or(&[], cluster_ips)
    }

    /// The Service with this cluster IP.
    pub fn service_at(&self, address: IpAddr) -> Option<&str> {
        self.services_by_address.get(&address).map(String::as_str)
    }

    /// The endpoints with a reverse name at this address, as `hostname.service.namespace`.
    pub fn endpoints_at(&self, address: IpAddr) -> &[String] {
        self.endpoints_by_address.get(&address).map_or(&[], Vec::as_slice)
    }

    pub fn set_settings(&mut self, settings: DnsSettings) -> Effect {
        effect(std::mem::replace(&mut self.settings, Arc::new(settings)) != self.settings)
    }

    pub fn add_namespace(&mut self, name: &str) -> Effect {
        effect(self.namespaces.insert(name.to_owned()).is_none())
    }

    pub fn remove_namespace(&mut self, name: &str) -> Effect {
        effect(self.namespaces.remove(name).is_some())
    }

    /// Adds, replaces or (with `None`) removes a Service.
    pub fn set_service(&mut self, key: &str, service: Option<ServiceSource>) -> Effect {
        let old = self.services.get(key).cloned();
        if old.as_deref() == service.as_ref() {
            return Effect::Unchanged;
        }
        for address in old.iter().flat_map(|old| cluster_ips(old)) {
            // A new Service may have got the address before the deletion of the old one is seen.
            if self.service_at(*address) == Some(key) {
                self.services_by_address.remove(address);
            }
        }
        match service {
            None => drop(self.services.remove(key)),
            Some(service) => {
                for address in cluster_ips(&service) {
                    self.services_by_address.insert(*address, key.to_owned());
                }
                self.services.insert(key.to_owned(), Arc::new(service));
            }
        }
        Effect::Changed
    }

    /// Adds, replaces or (with `None`) removes an EndpointSlice of a Service.
    pub fn set_slice(&mut self, service: &str, name: &str, slice: Option<SliceSource>) -> Effect {
        let old = self.slices.get(service).and_then(|slices| slices.get(name)).cloned();
        if old.as_deref() == slice.as_ref() {
            return Effect::Unchanged;
        }
        for endpoint in old.iter().flat_map(|old| with_reverse_name(old)) {
            self.remove_endpoint_name(endpoint.address, &format!("{}.{service}", endpoint.name));
        }
        match slice {
            None => {
                if let Some(slices) = self.slices.get_mut(service) {
                    slices.remove(name);
                    if slices.is_empty() {
                        self.slices.remove(service);
                    }
                }
            }
            Some(slice) => {
                for endpoint in with_reverse_name(&slice) {
                    let names = self.endpoints_by_address.entry(endpoint.address).or_default();
                    names.push(format!("{}.{service}", endpoint.name));
                }
                self.slices.entry(service.to_owned()).or_default().insert(name.to_owned(), Arc::new(slice));
            }
        }
        Effect::Changed
    }

    fn remove_endpoint_name(&mut self, address: IpAddr, name: &str) {
        let Some(names) = self.endpoints_by_address.get_mut(&address) else { return };
        if let Some(position) = names.iter().position(|known| known == name) {
            names.swap_remove(position);
        }
        if names.is_empty() {
            self.endpoints_by_address.remove(&address);
        }
    }
}

fn effect(is_changed: bool) -> Effect {
    if is_changed { Effect::Changed } else { Effect::Unchanged }
}

fn cluster_ips(service: &ServiceSource) -> &[IpAddr] {
    if let NameTarget::Addresses(addresses) = &service.target { addresses } else { &[] }
}

fn with_reverse_name(slice: &SliceSource) -> impl Iterator<Item = &Endpoint> {
    slice.endpoints.iter().filter(|endpoint| endpoint.has_hostname || slice.is_headless)
}

/// The content of a zone in the form that is kept on disk.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZoneContent {
    #[serde(default)]
    settings: Arc<DnsSettings>,
    namespaces: Vec<String>,
    services: BTreeMap<String, Arc<ServiceSource>>,
    slices: BTreeMap<String, BTreeMap<String, Arc<SliceSource>>>,
}

impl From<&Zone> for ZoneContent {
    fn from(zone: &Zone) -> ZoneContent {
        let mut namespaces: Vec<String> = zone.namespaces.iter().cloned().collect();
        namespaces.sort();
        let services = zone.services.iter().map(|(key, service)| (key.clone(), service.clone())).collect();
        let slices = zone.slices.iter().map(|(service, slices)| (service.clone(), slices.clone())).collect();
        ZoneContent { settings: zone.settings.clone(), namespaces, services, slices }
    }
}

impl From<ZoneContent> for Zone {
    fn from(content: ZoneContent) -> Zone {
        let mut zone =
            Zone { settings: content.settings, namespaces: content.namespaces.into_iter().collect(), ..Zone::default() };
        for (key, service) in content.services {
            let _ = zone.set_service(&key, Some(Arc::unwrap_or_clone(service)));
        }
        for (service, slices) in content.slices {
            for (name, slice) in slices {
                let _ = zone.set_slice(&service, &name, Some(Arc::unwrap_or_clone(slice)));
            }
        }
        zone
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(address: &str) -> Option<ServiceSource> {
        Some(ServiceSource {
            target: NameTarget::Addresses(vec![address.parse().unwrap()]),
            ports: Vec::new(),
            names_all_pods: false,
        })
    }

    fn slice(endpoints: &[&str]) -> Option<SliceSource> {
        let endpoints = endpoints.iter().map(|endpoint| Endpoint::try_from((*endpoint).to_owned()).unwrap()).collect();
        Some(SliceSource { endpoints, ..SliceSource::default() })
    }

    #[test]
    fn reverse_names_follow_changes() {
        let mut zone = Zone::default();
        let address: IpAddr = "10.96.0.7".parse().unwrap();
        assert_eq!(zone.set_service("old.ns", at("10.96.0.7")), Effect::Changed);
        assert_eq!(zone.set_service("old.ns", at("10.96.0.7")), Effect::Unchanged);
        // Another Service gets the address before the deletion of the first one is seen.
        assert_eq!(zone.set_service("new.ns", at("10.96.0.7")), Effect::Changed);
        assert_eq!(zone.set_service("old.ns", None), Effect::Changed);
        assert_eq!(zone.service_at(address), Some("new.ns"));
        assert_eq!(zone.set_service("new.ns", at("10.96.0.8")), Effect::Changed);
        assert_eq!(zone.service_at(address), None);

        let pod: IpAddr = "10.1.0.5".parse().unwrap();
        // The endpoint moves to another slice, and is in both for a moment.
        for name in ["a", "b"] {
            assert_eq!(zone.set_slice("db.ns", name, slice(&["10.1.0.5/db-0", "10.1.0.6"])), Effect::Changed);
        }
        assert_eq!(zone.set_slice("db.ns", "a", slice(&[])), Effect::Changed);
        assert_eq!(zone.endpoints_at(pod), ["db-0.db.ns"]);
        assert_eq!(zone.set_slice("db.ns", "b", None), Effect::Changed);
        assert_eq!(zone.set_slice("db.ns", "a", None), Effect::Changed);
        assert_eq!(
            ZoneContent::from(&zone),
            ZoneContent::from(&{
                let mut expected = Zone::default();
                let _ = expected.set_service("new.ns", at("10.96.0.8"));
                expected
            })
        );
        assert!(zone.endpoints_by_address.is_empty());
    }
}
