//! The connections of probes and hooks.

use tokio::net::{TcpStream, lookup_host};

use crate::go_text::system_error;

/// Host and port. An IPv6 address gets brackets.
pub fn authority(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Tries each address of the host. The error is that of the first one, in Go's words.
pub async fn connect(host: &str, port: u16) -> Result<TcpStream, String> {
    let addresses = lookup_host((host, port)).await.map_err(|error| format!("dial tcp: lookup {host}: {error}"))?;
    let mut first_failure = None;
    for address in addresses {
        match TcpStream::connect(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => first_failure.get_or_insert_with(|| format!("dial tcp {address}: connect: {}", system_error(&error))),
        };
    }
    Err(first_failure.unwrap_or_else(|| format!("dial tcp: lookup {host}: no such host")))
}
