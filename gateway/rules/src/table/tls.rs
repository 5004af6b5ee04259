//! Certificates, and what a listener asks of a TLS handshake.

use std::{fmt, sync::Arc};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::is_default;

/// PEM.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Certificate {
    pub chain: Arc<str>,
    pub key: Arc<str>,
}

impl fmt::Debug for Certificate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Certificate").finish_non_exhaustive()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct ListenerTls {
    /// Without a certificate, the proxy shows one that it has signed itself.
    pub has_stand_in: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub without_http2: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub policy: TlsPolicy,
    #[serde(skip_serializing_if = "is_default")]
    pub clients: Option<ClientValidation>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TlsPolicy {
    pub without_tls12: bool,
    pub without_tls13: bool,
    /// The cipher suites of TLS 1.2 by their numbers, the best first. `None` for all.
    pub ciphers: Option<Vec<u16>>,
    pub prefers_own_order: bool,
}

/// The listener asks clients for a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ClientValidation {
    /// PEM.
    #[serde(rename = "authorities")]
    pub ca_bundle: Arc<str>,
    /// Certificate revocation lists in PEM.
    pub revocations: Option<Arc<str>>,
    pub max_intermediates: u32,
    /// Otherwise the handshake succeeds without a valid certificate, and a [`ClientCheck`] decides.
    pub fails_handshake: bool,
}

impl ClientValidation {
    pub fn digest(&self) -> u64 {
        let revocations = self.revocations.as_deref().unwrap_or_default();
        let hash = Sha256::digest(format!("{}\0{revocations}\0{}", self.ca_bundle, self.max_intermediates));
        hash[..8].iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
    }
}

/// What a rule demands of the certificate of the client's connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientCheck {
    /// The [digest](ClientValidation::digest) of the validation that must have judged it. A client chooses the name in its
    /// handshake.
    pub validation: u64,
    pub demand: Demand,
    /// An expression for the subject, in the form of RFC 2253.
    pub subject: Option<String>,
    /// Clients without a valid certificate are redirected to this URL.
    pub error_page: Option<String>,
    /// The backend gets the whole certificate, and not only its names.
    pub passes_certificate: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Demand {
    Valid,
    ValidOrNone,
    /// The backend decides.
    Nothing,
}
