//! The settings of one zone, from its Secret.

use base64::{Engine, engine::general_purpose::STANDARD};
use hickory_proto::{
    dnssec::DnsSecError,
    rr::{Name, TSigner, rdata::tsig::TsigAlgorithm},
};
use k8s_openapi::api::core::v1::Secret;

pub const NAMESPACE: &str = "kube-system";
pub const SECRET_TYPE: &str = "trireme.io/dns-zone";

const KEYS: [&str; 6] = ["server", "zone", "key-name", "key-secret", "key-algorithm", "ttl"];
const DEFAULT_TTL_SECONDS: u32 = 60;
/// How far the clocks may differ, as RFC 8945 recommends.
const FUDGE_SECONDS: u16 = 300;

pub struct Zone {
    /// With its port.
    pub server: String,
    /// In lower case, without the last dot.
    pub domain: String,
    pub signer: TSigner,
    pub ttl: u32,
}

/// A mistake in the Secret of a zone. The text says what to correct.
#[derive(Debug, thiserror::Error)]
pub enum ZoneError {
    #[error("it has the unknown key {0:?}; the keys are {keys}", keys = KEYS.join(", "))]
    UnknownKey(String),
    #[error("it needs the key {0:?}")]
    MissingKey(&'static str),
    #[error("{0:?} is not a valid DNS name")]
    InvalidName(&'static str),
    #[error("\"key-algorithm\" must be hmac-sha256, hmac-sha384 or hmac-sha512")]
    UnknownAlgorithm,
    #[error("\"key-secret\" must be base64, as tsig-keygen prints it")]
    SecretNotBase64,
    #[error("\"ttl\" must be a number of seconds")]
    InvalidTtl,
    #[error("{0}")]
    Signer(DnsSecError),
}

impl Zone {
    pub fn from_secret(secret: &Secret) -> Result<Zone, ZoneError> {
        if let Some((unknown, _)) = secret.data.iter().flatten().find(|(key, _)| !KEYS.contains(&key.as_str())) {
            return Err(ZoneError::UnknownKey(unknown.clone()));
        }
        let algorithm = match optional(secret, "key-algorithm").unwrap_or_default().to_lowercase().trim_end_matches('.') {
            "" | "hmac-sha256" => TsigAlgorithm::HmacSha256,
            "hmac-sha384" => TsigAlgorithm::HmacSha384,
            "hmac-sha512" => TsigAlgorithm::HmacSha512,
            _ => return Err(ZoneError::UnknownAlgorithm),
        };
        let key = STANDARD.decode(required(secret, "key-secret")?).map_err(|_| ZoneError::SecretNotBase64)?;
        let ttl = optional(secret, "ttl").map(|text| text.parse()).transpose().map_err(|_| ZoneError::InvalidTtl)?;
        Ok(Zone {
            server: with_port(required(secret, "server")?),
            domain: dns_name(secret, "zone")?.to_ascii().to_lowercase().trim_end_matches('.').to_owned(),
            signer: TSigner::new(key, algorithm, dns_name(secret, "key-name")?, FUDGE_SECONDS).map_err(ZoneError::Signer)?,
            ttl: ttl.unwrap_or(DEFAULT_TTL_SECONDS),
        })
    }

    pub fn contains(&self, name: &str) -> bool {
        name.strip_suffix(&self.domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    }
}

fn optional(secret: &Secret, key: &str) -> Option<String> {
    let bytes = secret.data.as_ref()?.get(key)?;
    Some(trireme_text::decode(&bytes.0)?.trim().to_owned())
}

fn required(secret: &Secret, key: &'static str) -> Result<String, ZoneError> {
    optional(secret, key).filter(|text| !text.is_empty()).ok_or(ZoneError::MissingKey(key))
}

fn dns_name(secret: &Secret, key: &'static str) -> Result<Name, ZoneError> {
    Name::from_ascii(required(secret, key)?).map_err(|_| ZoneError::InvalidName(key))
}

fn with_port(server: String) -> String {
    match server.trim_matches(['[', ']']).parse() {
        Ok(address) => std::net::SocketAddr::new(address, 53).to_string(),
        Err(_) if server.contains(':') => server,
        Err(_) => format!("{server}:53"),
    }
}
