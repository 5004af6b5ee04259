//! Fetches the certificate of a server.

use std::{path::Path, time::Duration};

use tokio::time::timeout;
use trireme_transport::{
    certificates::TlsPaths,
    dial::{dial, speaking},
    tls,
};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Connects to the server at `port` of this machine, and returns its certificate, which must be valid for `server_name`. The
/// client uses the certificate `<name>.crt` in `dir`.
///
/// # Errors
/// When the server cannot be reached, or one side refuses the other's certificate.
pub async fn fetch(port: u16, server_name: &str, dir: &Path, name: &str) -> Result<Vec<u8>, String> {
    let tls = speaking("h2", tls::client(&TlsPaths::in_dir(dir, name)).map_err(|error| format!("{error:#}"))?);
    let handshake = timeout(TIMEOUT, dial(("127.0.0.1", port), server_name, &tls)).await;
    let stream = handshake.map_err(|_| "no response".to_owned())?.map_err(|error| error.to_string())?;
    let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    certificate.map(|certificate| certificate.to_vec()).ok_or_else(|| "no certificate".to_owned())
}
