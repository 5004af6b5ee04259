//! The allocations of all Services in the store, and the search for free addresses and ports.

use std::{collections::BTreeSet, net::IpAddr, str::FromStr};

use rand::RngExt;
use trireme_kinds::{names::BuiltIn, status::Status};
use trireme_primitives::ip_family::IpFamily;
use trireme_schema::json::Json;
use trireme_storage::model::{Compare, KeyRange, KeyValue, RangeContent, RangeRequest};

use super::{
    cidrs::{ServiceCidr, ServiceCidrs},
    node_ports::NodePortRange,
};
use crate::objects::{Objects, keys, metadata, store_error::status_of};

/// How many random candidates are tried before the range is searched in order.
const RANDOM_ATTEMPTS: usize = 16;

const ADDRESSES: &str = "ranges/serviceips";
const ADDRESS_OBJECTS: &str = "networking.k8s.io/ipaddresses";
const PORTS: &str = "ranges/servicenodeports";

pub fn address_key(address: IpAddr) -> String {
    format!("{}{ADDRESSES}/{address}", keys::ROOT)
}

pub fn address_object_key(address: IpAddr) -> String {
    format!("{}{ADDRESS_OBJECTS}/{address}", keys::ROOT)
}

pub fn port_key(port: i64) -> String {
    format!("{}{PORTS}/{port}", keys::ROOT)
}

/// A range from which addresses may be allocated.
pub struct OpenRange {
    pub addresses: ServiceCidr,
    /// Fails if the deletion of the range's ServiceCIDR has begun in the meantime. `None` for a configured range.
    pub guard: Option<Compare>,
}

/// The configured ranges, and then the ranges of the ServiceCIDRs that are not being deleted.
pub fn open_ranges(objects: &Objects, configured: &ServiceCidrs) -> Vec<OpenRange> {
    let mut ranges: Vec<OpenRange> = configured.all().map(|addresses| OpenRange { addresses, guard: None }).collect();
    let resource = objects.resource(BuiltIn::ServiceCidrs);
    let Some(cache) = resource.and_then(|resource| objects.caches().get(resource)) else { return ranges };
    for cached in cache.snapshot(objects.caches().applied()).iter(None, None) {
        let object = cached.value();
        if !metadata::is_being_deleted(&object) {
            let guard = Compare::mod_revision(keys::object_key(cache.resource(), None, cached.name()), cached.revision);
            let own = object.at("spec.cidrs").texts().filter_map(ServiceCidr::of_any_size);
            ranges.extend(own.map(|addresses| OpenRange { addresses, guard: Some(guard.clone()) }));
        }
    }
    ranges
}

/// Prefers the earlier ranges, and never takes `own_address`, which belongs to the Service `kubernetes`. `None` if all
/// ranges of the family are full.
pub async fn free_address(
    objects: &Objects,
    ranges: &[OpenRange],
    family: IpFamily,
    own_address: IpAddr,
) -> Result<Option<IpAddr>, Status> {
    let ranges: Vec<ServiceCidr> = ranges.iter().map(|range| range.addresses).filter(|range| range.family() == family).collect();
    for range in &ranges {
        for _ in 0..RANDOM_ATTEMPTS {
            let candidate = range.address(objects.random().random_range(range.reserved()..range.size()));
            if candidate != own_address && !is_address_taken(objects, candidate).await? {
                return Ok(Some(candidate));
            }
        }
    }
    let allocated = allocated_addresses(objects).await?;
    let objects = list(objects, ADDRESS_OBJECTS, RangeContent::KeysOnly).await?;
    let taken: BTreeSet<IpAddr> = allocated.into_iter().chain(objects).map(|(address, _)| address).chain([own_address]).collect();
    Ok(ranges.iter().find_map(|range| {
        let positions = (range.reserved()..range.size()).chain(0..range.reserved());
        positions.map(|position| range.address(position)).find(|address| !taken.contains(address))
    }))
}

pub async fn free_port(objects: &Objects, range: NodePortRange, own: &BTreeSet<i64>) -> Result<i64, Status> {
    for _ in 0..RANDOM_ATTEMPTS {
        let candidate = objects.random().random_range(range.dynamic());
        if !own.contains(&candidate) && !is_taken(objects, port_key(candidate)).await? {
            return Ok(candidate);
        }
    }
    let taken: BTreeSet<i64> = list(objects, PORTS, RangeContent::KeysOnly).await?.into_iter().map(|(port, _)| port).collect();
    let free = range.by_preference().find(|port| !own.contains(port) && !taken.contains(port));
    free.ok_or_else(|| Status::internal("Internal error occurred: failed to allocate a nodePort: range is full"))
}

pub async fn is_address_taken(objects: &Objects, address: IpAddr) -> Result<bool, Status> {
    Ok(is_taken(objects, address_key(address)).await? || is_taken(objects, address_object_key(address)).await?)
}

pub async fn is_taken(objects: &Objects, key: String) -> Result<bool, Status> {
    let mut request = RangeRequest::new(KeyRange::One(key.into()));
    request.content = RangeContent::CountOnly;
    Ok(objects.store().range(request).await.map_err(|error| status_of(&error))?.count > 0)
}

/// The addresses of all Services. Each value is the path of the Service.
pub async fn allocated_addresses(objects: &Objects) -> Result<Vec<(IpAddr, KeyValue)>, Status> {
    list(objects, ADDRESSES, RangeContent::Values).await
}

/// The entries of a segment, each with the last part of its key.
async fn list<Name: FromStr>(objects: &Objects, segment: &str, content: RangeContent) -> Result<Vec<(Name, KeyValue)>, Status> {
    let mut request = RangeRequest::new(KeyRange::prefix(format!("{}{segment}/", keys::ROOT)));
    request.content = content;
    let entries = objects.store().range(request).await.map_err(|error| status_of(&error))?.key_values;
    Ok(entries.into_iter().filter_map(|entry| Some((keys::split(&entry.key)?.1.parse().ok()?, entry))).collect())
}
