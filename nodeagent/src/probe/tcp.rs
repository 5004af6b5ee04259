//! The connections of probes and hooks.

use std::{io, net::SocketAddr};

use tokio::net::{TcpStream, lookup_host};

use crate::go_text::system_error;

/// Why there is no connection. The messages are those that Go's dialer gives the kubelet.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("dial tcp: lookup {host}: {cause}")]
    Lookup { host: String, cause: io::Error },
    #[error("dial tcp: lookup {host}: no such host")]
    NoAddress { host: String },
    #[error("dial tcp {address}: connect: {}", system_error(.cause))]
    Connect { address: SocketAddr, cause: io::Error },
}

/// Host and port. An IPv6 address gets brackets.
pub fn authority(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Tries each address of the host. If all fail, returns the error of the first address.
pub async fn connect(host: &str, port: u16) -> Result<TcpStream, ConnectError> {
    let addresses = lookup_host((host, port)).await.map_err(|cause| ConnectError::Lookup { host: host.to_owned(), cause })?;
    let mut first_failure = None;
    for address in addresses {
        match TcpStream::connect(address).await {
            Ok(stream) => return Ok(stream),
            Err(cause) => first_failure.get_or_insert(ConnectError::Connect { address, cause }),
        };
    }
    Err(first_failure.unwrap_or_else(|| ConnectError::NoAddress { host: host.to_owned() }))
}
