//! The settings of service account tokens.

use super::signing_key::SigningKey;
use crate::watched_file::WatchedFile;

pub struct ServiceAccountConfig {
    /// The claim `iss` of new tokens.
    pub issuer: String,
    /// Tokens of these issuers are accepted, too.
    pub former_issuers: Vec<String>,
    /// Where others find the public keys, if not under the issuer's URL.
    pub jwks_uri: Option<String>,
    /// Without it, the server makes its own keys.
    pub signing_key: Option<WatchedFile<SigningKey>>,
    pub lifetime_limit_seconds: Option<i64>,
    /// Whether the default token of a pod is valid for a year, for programs that read it only once.
    pub extends_pod_tokens: bool,
    /// PEM, for the Secrets that hold tokens.
    pub root_ca: Option<String>,
}

impl Default for ServiceAccountConfig {
    fn default() -> Self {
        Self {
            issuer: "https://kubernetes.default.svc.cluster.local".to_owned(),
            former_issuers: Vec::new(),
            jwks_uri: None,
            signing_key: None,
            lifetime_limit_seconds: None,
            extends_pod_tokens: true,
            root_ca: None,
        }
    }
}

impl ServiceAccountConfig {
    pub(crate) fn issuers(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.issuer).chain(&self.former_issuers)
    }
}
