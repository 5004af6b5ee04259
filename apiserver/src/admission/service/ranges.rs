//! The allocations of all Services in the store, and the search for free addresses and ports.

use std::{collections::BTreeSet, net::IpAddr};

use rand::RngExt;
use trireme_kinds::{status::Status};
use trireme_storage::model::{KeyRange, RangeContent, RangeRequest};

use crate::{ApiServer, keys, service_cidr::ServiceCidr, store_error::status_of};

pub const NODE_PORTS: std::ops::RangeInclusive<u16> = 30000..=32767;
/// The node ports that others get only when the rest is in use, so that users can choose one of these (KEP-3668).
const RESERVED_NODE_PORTS: u16 = 86;
/// How many random candidates are tried before the range is searched in order.
const RANDOM_ATTEMPTS: usize = 16;

pub fn address_key(address: IpAddr) -> String {
    format!("{}ranges/serviceips/{address}", keys::ROOT)
}

pub fn port_key(port: u16) -> String {
    format!("{}ranges/servicenodeports/{port}", keys::ROOT)
}

pub async fn free_address(server: &ApiServer, range: ServiceCidr) -> Result<IpAddr, Status> {
    // The first address is that of the `kubernetes` Service.
    for _ in 0..RANDOM_ATTEMPTS {
        let position = server.random.lock().random_range(range.reserved().max(1)..range.size());
        let candidate = range.address(position);
        if !is_taken(server, address_key(candidate)).await? {
            return Ok(candidate);
        }
    }
    let taken = allocated(server, "serviceips").await?;
    let positions = (range.reserved()..range.size()).chain(0..range.reserved()).filter(|position| *position > 0);
    let free = positions.map(|position| range.address(position)).find(|address| !taken.contains(&address.to_string()));
    free.ok_or_else(|| Status::internal("Internal error occurred: failed to allocate a serviceIP: range is full"))
}

pub async fn free_port(server: &ApiServer, own: &BTreeSet<u16>) -> Result<u16, Status> {
    let first = NODE_PORTS.start() + RESERVED_NODE_PORTS;
    for _ in 0..RANDOM_ATTEMPTS {
        let candidate = server.random.lock().random_range(first..=*NODE_PORTS.end());
        if !own.contains(&candidate) && !is_taken(server, port_key(candidate)).await? {
            return Ok(candidate);
        }
    }
    let taken = allocated(server, "servicenodeports").await?;
    let mut ports = (first..=*NODE_PORTS.end()).chain(*NODE_PORTS.start()..first);
    let free = ports.find(|port| !own.contains(port) && !taken.contains(&port.to_string()));
    free.ok_or_else(|| Status::internal("Internal error occurred: failed to allocate a nodePort: range is full"))
}

pub async fn is_taken(server: &ApiServer, key: String) -> Result<bool, Status> {
    let mut request = RangeRequest::new(KeyRange::One(key.into()));
    request.content = RangeContent::CountOnly;
    Ok(server.store.range(request).await.map_err(|error| status_of(&error))?.count > 0)
}

/// All allocations of a range, by the last part of their keys.
async fn allocated(server: &ApiServer, range: &str) -> Result<BTreeSet<String>, Status> {
    let prefix = format!("{}ranges/{range}/", keys::ROOT);
    let mut request = RangeRequest::new(KeyRange::prefix(prefix.clone()));
    request.content = RangeContent::KeysOnly;
    let result = server.store.range(request).await.map_err(|error| status_of(&error))?;
    let names = result.key_values.iter().filter_map(|key_value| std::str::from_utf8(&key_value.key).ok()?.strip_prefix(&prefix));
    Ok(names.map(str::to_owned).collect())
}
