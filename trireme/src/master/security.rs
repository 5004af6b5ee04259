//! The settings of authentication, authorization, audit and encryption. Flags and files are those of kube-apiserver.

use anyhow::Result;
use clap::Args;
use serde::Serialize;
use trireme_apiserver::SecurityConfig;

use super::{authentication_settings::AuthenticationSettings, token_settings::TokenSettings};

// No flag has a default here, so that `trireme up` can tell which ones were given.
#[derive(Clone, Debug, Args, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct SecuritySettings {
    #[command(flatten)]
    #[serde(flatten)]
    tokens: TokenSettings,
    #[command(flatten)]
    #[serde(flatten)]
    authentication: AuthenticationSettings,
}

impl SecuritySettings {
    /// Reads and checks the files that the settings name.
    pub fn load(&self) -> Result<SecurityConfig> {
        let mut config = SecurityConfig::default();
        self.tokens.load(&mut config)?;
        self.authentication.load(&mut config)?;
        Ok(config)
    }
}
