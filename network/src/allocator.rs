//! Allocates pod addresses from the node's ranges and remembers them on disk. There is one file for each address, named after it,
//! with the id of the sandbox in it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    net::IpAddr,
    path::{Path, PathBuf},
};

use trireme_containers::{files::write_unsynced, network::NetworkError};
use trireme_primitives::ip_cidr::IpCidr;

/// The only user of its directory.
#[derive(Debug)]
pub struct AddressAllocator {
    dir: PathBuf,
    owners: BTreeMap<IpAddr, String>,
    /// The last allocated address of each range.
    last: BTreeMap<IpCidr, IpAddr>,
}

/// Two addresses are never allocated. The first is the gateway of the tunnel to this node, and the second belongs to the
/// node's gateway for Ingresses.
const RESERVED: u128 = 2;

impl AddressAllocator {
    pub fn open(dir: PathBuf) -> Result<AddressAllocator, NetworkError> {
        let mut owners = BTreeMap::new();
        read_owners(&dir, &mut owners).map_err(NetworkError::io(format!("cannot read {}", dir.display())))?;
        Ok(AddressAllocator { dir, owners, last: BTreeMap::new() })
    }

    /// All allocated addresses, with the sandboxes that have them.
    pub fn owners(&self) -> &BTreeMap<IpAddr, String> {
        &self.owners
    }

    /// The addresses of the sandbox, IPv4 first.
    pub fn addresses(&self, sandbox_id: &str) -> Vec<IpAddr> {
        self.owners.iter().filter(|(_, owner)| *owner == sandbox_id).map(|(address, _)| *address).collect()
    }

    /// Returns the address that the sandbox has in the range, or the next free one. Goes through the range in a circle, so that a
    /// freed address is not reused at once.
    pub fn allocate(&mut self, range: IpCidr, sandbox_id: &str) -> Result<IpAddr, NetworkError> {
        let owned = self.owners.iter().find(|(address, owner)| *owner == sandbox_id && range.contains(**address));
        if let Some((address, _)) = owned {
            return Ok(*address);
        }
        // The last address of an IPv4 range is for broadcasts.
        let end = range.last_index();
        let start = self.last.get(&range).and_then(|last| range.index_of(*last)).map_or(RESERVED, |last| last + 1);
        let candidates = (start.max(RESERVED)..end).chain(RESERVED..start.clamp(RESERVED, end.max(RESERVED)));
        for address in candidates.filter_map(|index| range.nth(index)) {
            if self.owners.contains_key(&address) {
                continue;
            }
            let path = self.dir.join(address.to_string());
            // If a crash of the machine leaves the file empty, `retain` frees the address.
            write_unsynced(&path, sandbox_id.as_bytes()).map_err(NetworkError::io(format!("cannot write {}", path.display())))?;
            self.owners.insert(address, sandbox_id.to_owned());
            self.last.insert(range, address);
            return Ok(address);
        }
        Err(NetworkError::Exhausted(range.to_string()))
    }

    /// Frees the addresses of the sandbox.
    pub fn free(&mut self, sandbox_id: &str) -> Result<(), NetworkError> {
        self.free_where(|owner| owner == sandbox_id)
    }

    /// Frees all addresses of other sandboxes.
    pub fn retain(&mut self, sandbox_ids: &BTreeSet<String>) -> Result<(), NetworkError> {
        self.free_where(|owner| !sandbox_ids.contains(owner))
    }

    fn free_where(&mut self, is_free: impl Fn(&str) -> bool) -> Result<(), NetworkError> {
        let freed: Vec<IpAddr> = self.owners.iter().filter(|(_, owner)| is_free(owner)).map(|(address, _)| *address).collect();
        for address in freed {
            let path = self.dir.join(address.to_string());
            match fs::remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(NetworkError::io(format!("cannot remove {}", path.display()))(error));
                }
                _ => {}
            }
            self.owners.remove(&address);
        }
        Ok(())
    }
}

/// Reads the allocations from `dir`: each file is named after an address, and contains its owner. Creates `dir` if it is missing.
fn read_owners(dir: &Path, owners: &mut BTreeMap<IpAddr, String>) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let Some(address) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else { continue };
        owners.insert(address, fs::read_to_string(entry.path())?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn addresses_are_not_reused_at_once_and_survive_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let range: IpCidr = "10.0.0.0/29".parse().unwrap();
        let mut allocator = AddressAllocator::open(dir.path().to_owned()).unwrap();
        assert_eq!(allocator.allocate(range, "a").unwrap(), address("10.0.0.2"));
        assert_eq!(allocator.allocate(range, "b").unwrap(), address("10.0.0.3"));
        assert_eq!(allocator.allocate(range, "a").unwrap(), address("10.0.0.2"), "asking again gives the same");
        allocator.free("a").unwrap();
        assert_eq!(allocator.allocate(range, "c").unwrap(), address("10.0.0.4"), "not the one just freed");

        let mut allocator = AddressAllocator::open(dir.path().to_owned()).unwrap();
        assert_eq!(allocator.allocate(range, "b").unwrap(), address("10.0.0.3"));
        for id in ["d", "e", "f"] {
            allocator.allocate(range, id).unwrap();
        }
        assert!(matches!(allocator.allocate(range, "g"), Err(NetworkError::Exhausted(_))));
        allocator.retain(&BTreeSet::from(["b".to_owned(), "c".to_owned()])).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
        allocator.allocate(range, "g").unwrap();
    }

    #[test]
    fn an_address_with_an_unfinished_file_is_free() {
        let dir = tempfile::tempdir().unwrap();
        let range: IpCidr = "10.0.0.0/29".parse().unwrap();
        let mut allocator = AddressAllocator::open(dir.path().to_owned()).unwrap();
        fs::write(dir.path().join("10.0.0.2"), "").unwrap();
        assert_eq!(allocator.allocate(range, "a").unwrap(), address("10.0.0.2"));
        assert_eq!(fs::read_to_string(dir.path().join("10.0.0.2")).unwrap(), "a");
    }

    #[test]
    fn a_sandbox_has_an_address_of_each_range() {
        let dir = tempfile::tempdir().unwrap();
        let mut allocator = AddressAllocator::open(dir.path().to_owned()).unwrap();
        for range in ["fd00:244::/64", "10.0.0.0/24"] {
            allocator.allocate(range.parse().unwrap(), "a").unwrap();
        }
        let mut allocator = AddressAllocator::open(dir.path().to_owned()).unwrap();
        assert_eq!(allocator.addresses("a"), [address("10.0.0.2"), address("fd00:244::2")]);
        allocator.free("a").unwrap();
        assert_eq!(allocator.addresses("a"), [""; 0].map(address));
    }

    #[test]
    fn the_first_two_and_the_broadcast_addresses_are_never_allocated() {
        let dir = tempfile::tempdir().unwrap();
        let range: IpCidr = "192.168.7.0/28".parse().unwrap();
        let mut allocator = AddressAllocator::open(dir.path().to_owned()).unwrap();
        let mut given = BTreeSet::new();
        while let Ok(address) = allocator.allocate(range, &format!("s{}", given.len())) {
            assert!(given.insert(address), "{address} was given twice");
        }
        assert_eq!(given.len(), 13);
        assert_eq!(given.first(), Some(&address("192.168.7.2")));
        assert_eq!(given.last(), Some(&address("192.168.7.14")));
    }
}
