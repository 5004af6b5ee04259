//! The network interfaces of this namespace: find, list and delete them, and set their kernel parameters.

use std::{collections::BTreeMap, fs};

use futures::TryStreamExt;
use rtnetlink::{
    Handle, LinkGetRequest,
    packet_route::link::{LinkAttribute, LinkFlags, LinkMessage},
};
use sha2::{Digest, Sha256};
use trireme_containers::network::NetworkError;

use super::netlink::{errno_of, ignore, netlink};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    pub index: u32,
    pub is_up: bool,
    pub mtu: u32,
    /// The index of the bridge that the interface belongs to.
    pub bridge: Option<u32>,
}

/// Returns `None` if there is no interface with this name.
pub async fn find(handle: &Handle, name: &str) -> Result<Option<Interface>, NetworkError> {
    get(handle.link().get().match_name(name.to_owned()), name).await
}

/// Returns `None` if there is no interface with this index.
pub async fn with_index(handle: &Handle, index: u32) -> Result<Option<Interface>, NetworkError> {
    get(handle.link().get().match_index(index), &index.to_string()).await
}

async fn get(request: LinkGetRequest, name: &str) -> Result<Option<Interface>, NetworkError> {
    match request.execute().try_next().await {
        Ok(message) => Ok(message.and_then(named_interface).map(|(_, interface)| interface)),
        Err(error) if errno_of(&error) == Some(libc::ENODEV) => Ok(None),
        Err(error) => Err(netlink(format!("cannot look for interface {name}"))(error)),
    }
}

/// All interfaces, by name.
pub async fn list(handle: &Handle) -> Result<BTreeMap<String, Interface>, NetworkError> {
    let messages: Vec<_> = handle.link().get().execute().try_collect().await.map_err(netlink("cannot list the interfaces"))?;
    Ok(messages.into_iter().filter_map(named_interface).collect())
}

fn named_interface(message: LinkMessage) -> Option<(String, Interface)> {
    let is_up = message.header.flags.contains(LinkFlags::Up);
    let mut found = Interface { index: message.header.index, is_up, mtu: 0, bridge: None };
    let mut own_name = None;
    for attribute in message.attributes {
        match attribute {
            LinkAttribute::IfName(name) => own_name = Some(name),
            LinkAttribute::Mtu(mtu) => found.mtu = mtu,
            LinkAttribute::Controller(index) => found.bridge = Some(index),
            _ => {}
        }
    }
    Some((own_name?, found))
}

/// A name for the interface that belongs to `owner`: the prefix and 12 digits of a hash. Names have at most 15 bytes.
pub fn unique_name(prefix: &str, owner: &str) -> String {
    let hash = Sha256::digest(owner.as_bytes());
    hash.iter().take(6).fold(prefix.to_owned(), |name, byte| format!("{name}{byte:02x}"))
}

/// Deletes the interface, and the other end if it is one of a pair.
pub async fn delete(handle: &Handle, name: &str) -> Result<(), NetworkError> {
    let Some(interface) = find(handle, name).await? else { return Ok(()) };
    let deleted = handle.link().del(interface.index).execute().await.or_else(ignore(&[libc::ENODEV]));
    deleted.map_err(netlink(format!("cannot remove interface {name}")))
}

/// Writes a kernel parameter below `/proc/sys/net`, if it has another value.
pub fn set_parameter(name: &str, value: &str) -> Result<(), NetworkError> {
    let path = format!("/proc/sys/net/{name}");
    if fs::read_to_string(&path).is_ok_and(|current| current.trim() == value) {
        return Ok(());
    }
    fs::write(&path, value).map_err(NetworkError::io(format!("cannot write {path}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interface_names_are_short_and_differ() {
        let one = unique_name("trv", "one");
        let other = unique_name("trv", "other");
        assert_ne!(one, other);
        assert_eq!(one.len(), 15);
        assert!(one.starts_with("trv"));
    }
}
