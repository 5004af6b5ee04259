//! The settings of service account tokens.

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::{Args, builder::NonEmptyStringValueParser};
use jiff::SignedDuration;
use serde::Serialize;
use trireme_apiserver::{LEGACY_ISSUER, SecurityConfig, SigningKey};

use super::path_flag::absolute;

#[derive(Clone, Debug, Args, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct TokenSettings {
    /// The issuer of service account tokens. Repeat it to accept former issuers [default: the URL of the API in pods]
    #[arg(long, value_name = "URL", value_delimiter = ',', value_parser = issuer)]
    service_account_issuer: Vec<String>,
    /// The audiences for which the API accepts tokens [default: the issuers]
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = NonEmptyStringValueParser::new())]
    api_audiences: Vec<String>,
    /// Where other systems find the keys that verify tokens [default: /openid/v1/jwks under the issuer]
    #[arg(long, value_name = "URL", value_parser = https_url)]
    service_account_jwks_uri: Option<String>,
    /// A private key that signs service account tokens: RSA or ECDSA, in PEM [default: each master generates its own keys]
    #[arg(long, value_name = "FILE", value_parser = absolute)]
    service_account_signing_key_file: Option<PathBuf>,
    /// The maximum lifetime that a client can request for a token, such as 24h
    #[arg(long, value_name = "DURATION")]
    service_account_max_token_expiration: Option<String>,
    /// Whether the default token of a pod stays valid for a year, unless the pod is deleted [default: true]
    #[arg(long, value_name = "BOOL")]
    service_account_extend_token_expiration: Option<bool>,
}

impl TokenSettings {
    pub fn load(&self, security: &mut SecurityConfig) -> Result<()> {
        let config = &mut security.service_accounts;
        if let [first, others @ ..] = self.service_account_issuer.as_slice() {
            (config.issuer, config.former_issuers) = (first.clone(), others.to_vec());
        }
        if let Some(path) = &self.service_account_signing_key_file {
            config.signing_key =
                Some(security.files.load(path, SigningKey::from_pem).context("--service-account-signing-key-file")?);
        }
        if let Some(text) = &self.service_account_max_token_expiration {
            let seconds = text.parse::<SignedDuration>().ok().map(|limit| limit.as_secs()).filter(|seconds| *seconds >= 3600);
            config.lifetime_limit_seconds = Some(seconds.context("--service-account-max-token-expiration must be 1h or more")?);
        }
        config.extends_pod_tokens = self.service_account_extend_token_expiration.unwrap_or(config.extends_pod_tokens);
        config.jwks_uri.clone_from(&self.service_account_jwks_uri);
        security.api_audiences.clone_from(&self.api_audiences);
        Ok(())
    }
}

fn issuer(text: &str) -> Result<String, &'static str> {
    if matches!(text, "" | LEGACY_ISSUER) { Err("this issuer is reserved; use a URL of your own") } else { Ok(text.to_owned()) }
}

fn https_url(text: &str) -> Result<String, &'static str> {
    if text.starts_with("https://") { Ok(text.to_owned()) } else { Err("the URL must begin with https://") }
}
