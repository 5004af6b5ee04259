//! This node's own key.

use std::{
    fs::File,
    path::Path,
    process::{Command, Stdio},
};

use trireme_containers::network::NetworkError;
use trireme_transport::certificates::write_private;

use super::wg;
use crate::public_key::PublicKey;

/// Creates a private key in the file if there is none. Returns the public key.
pub fn own_key(file: &Path) -> Result<PublicKey, NetworkError> {
    if !file.exists() {
        let created = wg::printed(Command::new("wg").arg("genkey").stdin(Stdio::null()).output())?;
        write_private(file, created.as_bytes()).map_err(|error| NetworkError::Invalid(format!("{error:#}")))?;
    }
    let key = File::open(file).map_err(NetworkError::io(format!("cannot read {}", file.display())))?;
    let public = wg::printed(Command::new("wg").arg("pubkey").stdin(key).output()).ok();
    let Some(key) = public.and_then(|key| PublicKey::parse(key.trim())) else {
        return Err(NetworkError::Invalid(format!("{} is not a WireGuard key; delete it to generate a new key", file.display())));
    };
    Ok(key)
}
