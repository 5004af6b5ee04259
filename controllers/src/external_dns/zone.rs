//! The settings of one zone, from its Secret.

use base64::{Engine, engine::general_purpose::STANDARD};
use hickory_proto::rr::{Name, TSigner, rdata::tsig::TsigAlgorithm};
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

impl Zone {
    /// The error says what to correct.
    pub fn of(secret: &Secret) -> Result<Zone, String> {
        let data = secret.data.clone().unwrap_or_default();
        if let Some(unknown) = data.keys().find(|key| !KEYS.contains(&key.as_str())) {
            return Err(format!("it has the unknown key {unknown:?}; the keys are {}", KEYS.join(", ")));
        }
        let optional = |key: &str| Some(trireme_text::decode(&data.get(key)?.0)?.trim().to_owned());
        let required =
            |key: &str| optional(key).filter(|text| !text.is_empty()).ok_or_else(|| format!("it needs the key {key:?}"));
        let name = |key: &str| Name::from_ascii(required(key)?).map_err(|_| format!("{key:?} is not a valid DNS name"));
        let algorithm = match optional("key-algorithm").unwrap_or_default().to_lowercase().trim_end_matches('.') {
            "" | "hmac-sha256" => TsigAlgorithm::HmacSha256,
            "hmac-sha384" => TsigAlgorithm::HmacSha384,
            "hmac-sha512" => TsigAlgorithm::HmacSha512,
            _ => return Err("\"key-algorithm\" must be hmac-sha256, hmac-sha384 or hmac-sha512".to_owned()),
        };
        let key =
            STANDARD.decode(required("key-secret")?).map_err(|_| "\"key-secret\" must be base64, as tsig-keygen prints it")?;
        let ttl = optional("ttl").map(|text| text.parse()).transpose().map_err(|_| "\"ttl\" must be a number of seconds")?;
        Ok(Zone {
            server: with_port(required("server")?),
            domain: name("zone")?.to_ascii().to_lowercase().trim_end_matches('.').to_owned(),
            signer: TSigner::new(key, algorithm, name("key-name")?, FUDGE_SECONDS).map_err(|error| error.to_string())?,
            ttl: ttl.unwrap_or(DEFAULT_TTL_SECONDS),
        })
    }

    pub fn contains(&self, name: &str) -> bool {
        name.strip_suffix(&self.domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    }
}

fn with_port(server: String) -> String {
    match server.trim_matches(['[', ']']).parse() {
        Ok(address) => std::net::SocketAddr::new(address, 53).to_string(),
        Err(_) if server.contains(':') => server,
        Err(_) => format!("{server}:53"),
    }
}
