//! The DNS servers of this machine.

use std::{fs, io, net::IpAddr, path::Path};

/// Where systemd-resolved and NetworkManager name the servers that their own one, on the loopback interface, asks.
const BEHIND_LOCAL_SERVER: [&str; 2] = ["/run/systemd/resolve/resolv.conf", "/run/NetworkManager/no-stub-resolv.conf"];

/// Reads a resolv.conf(5). If it names only a server on the loopback interface, which nothing in another network namespace
/// reaches, the result is the file with the servers behind that one.
///
/// # Errors
/// If the file cannot be read.
pub fn read_resolv_conf(path: &Path) -> io::Result<String> {
    read_first_usable(path, &BEHIND_LOCAL_SERVER.map(Path::new))
}

fn read_first_usable(path: &Path, others: &[&Path]) -> io::Result<String> {
    let text = fs::read_to_string(path)?;
    if has_remote_server(&text) || name_servers(&text).next().is_none() {
        return Ok(text);
    }
    let mut others = others.iter().filter_map(|path| fs::read_to_string(path).ok());
    Ok(others.find(|text| has_remote_server(text)).unwrap_or(text))
}

fn has_remote_server(text: &str) -> bool {
    name_servers(text).any(|(server, _)| !server.is_loopback())
}

/// The addresses of the servers in a resolv.conf(5), in its order. Link-local addresses have an interface, such as
/// `fe80::1%eth0`.
pub fn name_servers(text: &str) -> impl Iterator<Item = (IpAddr, Option<&str>)> {
    let words = text.lines().map(str::split_whitespace);
    let servers = words.filter_map(|mut words| if words.next() == Some("nameserver") { words.next() } else { None });
    servers.filter_map(|server| {
        let mut parts = server.splitn(2, '%');
        Some((parts.next()?.parse().ok()?, parts.next()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_on_the_loopback_interface_are_replaced_by_those_behind_them() {
        let dir = tempfile::tempdir().unwrap();
        let files = ["own", "behind"].map(|name| dir.path().join(name));
        for (own, behind, expected) in [
            ("nameserver 127.0.0.53\nsearch a\n", "nameserver 192.0.2.1\nsearch a\n", "behind"),
            ("nameserver 127.0.0.53\n", "nameserver 127.0.0.1\n", "own"),
            ("nameserver 127.0.0.1\nnameserver fe80::1%eth0\n", "nameserver 192.0.2.1\n", "own"),
            ("search a\n", "nameserver 192.0.2.1\n", "own"),
        ] {
            fs::write(&files[0], own).unwrap();
            fs::write(&files[1], behind).unwrap();
            let read = read_first_usable(&files[0], &[Path::new("/does/not/exist"), &files[1]]).unwrap();
            assert_eq!(read, if expected == "own" { own } else { behind });
        }
        assert_eq!(read_first_usable(&dir.path().join("missing"), &[]).unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}
