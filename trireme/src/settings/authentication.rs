//! The settings for the tokens of people, and for the webhooks of authentication and authorization.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail};
use clap::Args;
use jiff::SignedDuration;
use serde::Serialize;
use serde_json::{Value, json};
use trireme_apiserver::{
    AuthenticationFile, KubeconfigWebhook, ReviewSettings, SecurityConfig, TokenFile, WatchedFile, WatchedFiles,
};

use super::{duration_flag, path_flag::absolute};

#[derive(Clone, Debug, Args, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct AuthenticationSettings {
    /// Whether requests without credentials are served as `system:anonymous`. Otherwise they get 401 [default: true].
    #[arg(long, env = "TRIREME_ANONYMOUS_AUTH", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    anonymous_auth: Option<bool>,
    /// Static tokens: a file with lines of `token,user,uid,"group1,group2"`.
    #[arg(long, env = "TRIREME_TOKEN_AUTH_FILE", value_name = "FILE", value_parser = absolute)]
    token_auth_file: Option<PathBuf>,
    /// Accept the bootstrap tokens in the Secrets of `kube-system`, delete expired tokens, and sign `cluster-info`.
    #[arg(long, env = "TRIREME_ENABLE_BOOTSTRAP_TOKEN_AUTH", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    enable_bootstrap_token_auth: Option<bool>,
    /// An AuthenticationConfiguration: OIDC providers with their rules, and the paths for anonymous requests.
    #[arg(long, env = "TRIREME_AUTHENTICATION_CONFIG", value_name = "FILE", value_parser = absolute, conflicts_with = "OidcSettings")]
    authentication_config: Option<PathBuf>,
    #[command(flatten)]
    #[serde(flatten)]
    oidc: OidcSettings,
    /// A kubeconfig for a webhook that receives a TokenReview for each token that no other authenticator recognizes.
    #[arg(long, env = "TRIREME_AUTHENTICATION_TOKEN_WEBHOOK_CONFIG_FILE", value_name = "FILE", value_parser = absolute)]
    authentication_token_webhook_config_file: Option<PathBuf>,
    /// The API version of the TokenReviews [default: v1beta1].
    #[arg(long, env = "TRIREME_AUTHENTICATION_TOKEN_WEBHOOK_VERSION", value_name = "VERSION", value_parser = ["v1", "v1beta1"])]
    authentication_token_webhook_version: Option<String>,
    /// How long the authentication webhook's responses are cached [default: 2m].
    #[arg(long, env = "TRIREME_AUTHENTICATION_TOKEN_WEBHOOK_CACHE_TTL", value_name = "DURATION",
          value_parser = duration_flag::parse)]
    authentication_token_webhook_cache_ttl: Option<SignedDuration>,
    /// A kubeconfig for a webhook that receives a SubjectAccessReview for each request that RBAC does not allow.
    #[arg(long, env = "TRIREME_AUTHORIZATION_WEBHOOK_CONFIG_FILE", value_name = "FILE", value_parser = absolute)]
    authorization_webhook_config_file: Option<PathBuf>,
    /// The API version of the SubjectAccessReviews [default: v1beta1].
    #[arg(long, env = "TRIREME_AUTHORIZATION_WEBHOOK_VERSION", value_name = "VERSION", value_parser = ["v1", "v1beta1"])]
    authorization_webhook_version: Option<String>,
    /// How long a response that allows a request is cached [default: 5m].
    #[arg(long, env = "TRIREME_AUTHORIZATION_WEBHOOK_CACHE_AUTHORIZED_TTL", value_name = "DURATION",
          value_parser = duration_flag::parse)]
    authorization_webhook_cache_authorized_ttl: Option<SignedDuration>,
    /// How long any other response is cached [default: 30s].
    #[arg(long, env = "TRIREME_AUTHORIZATION_WEBHOOK_CACHE_UNAUTHORIZED_TTL", value_name = "DURATION",
          value_parser = duration_flag::parse)]
    authorization_webhook_cache_unauthorized_ttl: Option<SignedDuration>,
}

#[derive(Clone, Debug, Args, Serialize)]
#[serde(rename_all = "kebab-case")]
#[group(requires_all = ["oidc_issuer_url", "oidc_client_id"])]
struct OidcSettings {
    /// Accept the ID tokens of this OpenID Connect provider.
    #[arg(long, env = "TRIREME_OIDC_ISSUER_URL", value_name = "URL")]
    oidc_issuer_url: Option<String>,
    /// The audience that ID tokens must have.
    #[arg(long, env = "TRIREME_OIDC_CLIENT_ID", value_name = "ID")]
    oidc_client_id: Option<String>,
    /// The CA that signed the OIDC provider's certificate [default: the CAs that this machine trusts].
    #[arg(long, env = "TRIREME_OIDC_CA_FILE", value_name = "FILE", value_parser = absolute)]
    oidc_ca_file: Option<PathBuf>,
    /// The claim that contains the user name [default: sub].
    #[arg(long, env = "TRIREME_OIDC_USERNAME_CLAIM", value_name = "CLAIM")]
    oidc_username_claim: Option<String>,
    /// The prefix of user names, or `-` for none [default: the issuer's URL and `#`, but none for the claim `email`].
    #[arg(long, env = "TRIREME_OIDC_USERNAME_PREFIX", value_name = "PREFIX")]
    oidc_username_prefix: Option<String>,
    /// The claim that contains the user's groups.
    #[arg(long, env = "TRIREME_OIDC_GROUPS_CLAIM", value_name = "CLAIM")]
    oidc_groups_claim: Option<String>,
    /// The prefix of group names. Without a prefix, the OIDC provider can put users into `system:masters`.
    #[arg(long, env = "TRIREME_OIDC_GROUPS_PREFIX", value_name = "PREFIX")]
    oidc_groups_prefix: Option<String>,
    /// Claims that ID tokens must have, separated by commas.
    #[arg(long, env = "TRIREME_OIDC_REQUIRED_CLAIM", value_name = "CLAIM=VALUE", value_delimiter = ',')]
    oidc_required_claim: Vec<String>,
    /// The accepted signing algorithms, separated by commas [default: RS256].
    #[arg(long, env = "TRIREME_OIDC_SIGNING_ALGS", value_name = "ALGORITHMS", value_delimiter = ',',
          value_parser = AuthenticationFile::ALGORITHMS)]
    oidc_signing_algs: Vec<String>,
}

impl AuthenticationSettings {
    pub fn load(&self, config: &mut SecurityConfig) -> Result<()> {
        let SecurityConfig { files, authentication, authorization_webhook, .. } = config;
        authentication.refuses_anonymous = self.anonymous_auth == Some(false);
        authentication.bootstrap_tokens = (self.enable_bootstrap_token_auth == Some(true)).then(Default::default);
        if let Some(path) = &self.token_auth_file {
            authentication.token_file = Some(files.load(path, TokenFile::parse).context("--token-auth-file")?);
        }
        authentication.file = match &self.authentication_config {
            Some(path) => Some(files.load(path, AuthenticationFile::parser()).context("--authentication-config")?),
            None => self.oidc.load(files).context("--oidc-*")?,
        };
        let or_seconds =
            |given: Option<SignedDuration>, seconds| given.map_or(Duration::from_secs(seconds), SignedDuration::unsigned_abs);
        let reviews = |path: &Path, version: &Option<String>, accepted_ttl, refused_ttl| {
            let version = version.as_deref().unwrap_or("v1beta1").to_owned();
            KubeconfigWebhook::load(path, files).map(|webhook| ReviewSettings { webhook, version, accepted_ttl, refused_ttl })
        };
        if let Some(path) = &self.authentication_token_webhook_config_file {
            let ttl = or_seconds(self.authentication_token_webhook_cache_ttl, 120);
            let settings = reviews(path, &self.authentication_token_webhook_version, ttl, ttl);
            authentication.webhook = Some(settings.context("--authentication-token-webhook-config-file")?.into());
        }
        if let Some(path) = &self.authorization_webhook_config_file {
            let accepted_ttl = or_seconds(self.authorization_webhook_cache_authorized_ttl, 300);
            let refused_ttl = or_seconds(self.authorization_webhook_cache_unauthorized_ttl, 30);
            let settings = reviews(path, &self.authorization_webhook_version, accepted_ttl, refused_ttl);
            *authorization_webhook = Some(settings.context("--authorization-webhook-config-file")?.into());
        }
        Ok(())
    }
}

impl OidcSettings {
    fn load(&self, files: &WatchedFiles) -> Result<Option<WatchedFile<AuthenticationFile>>> {
        let Some(url) = &self.oidc_issuer_url else { return Ok(None) };
        let mut item = self.to_item(url)?;
        let algorithms =
            if self.oidc_signing_algs.is_empty() { vec!["RS256".to_owned()] } else { self.oidc_signing_algs.clone() };
        let without_file = AuthenticationFile::of_issuer(item.clone(), &algorithms)?;
        let Some(path) = &self.oidc_ca_file else { return Ok(Some(WatchedFile::fixed(without_file))) };
        let trusting = move |ca: &str| {
            if ca.is_empty() {
                bail!("the file is empty");
            }
            item["issuer"]["certificateAuthority"] = ca.into();
            Ok(AuthenticationFile::of_issuer(item.clone(), &algorithms)?)
        };
        Ok(Some(files.load(path, trusting)?))
    }

    /// The flags as an item of `jwt` in an AuthenticationConfiguration.
    fn to_item(&self, url: &str) -> Result<Value> {
        let claim = self.oidc_username_claim.as_deref().unwrap_or("sub");
        let prefix = match self.oidc_username_prefix.as_deref().unwrap_or_default() {
            "" if claim != "email" => &format!("{url}#"),
            "-" => "",
            prefix => prefix,
        };
        let required = self.oidc_required_claim.iter().map(|pair| {
            let (claim, value) = pair.split_once('=').with_context(|| format!("`{pair}` is not of the form claim=value"))?;
            Ok(json!({ "claim": claim.trim(), "requiredValue": value.trim() }))
        });
        let [groups, groups_prefix] =
            [&self.oidc_groups_claim, &self.oidc_groups_prefix].map(|text| text.as_deref().unwrap_or_default());
        Ok(json!({
            "issuer": { "url": url, "audiences": [self.oidc_client_id] },
            "claimValidationRules": required.collect::<Result<Value>>()?,
            "claimMappings": {
                "username": { "claim": claim, "prefix": prefix },
                "groups": { "claim": groups, "prefix": groups_prefix },
            },
        }))
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    const OIDC: &str = "--oidc-issuer-url=https://i --oidc-client-id=c";

    fn load(flags: &str) -> Result<AuthenticationSettings> {
        let command = AuthenticationSettings::augment_args(Command::new("master").no_binary_name(true));
        let settings = AuthenticationSettings::from_arg_matches(&command.try_get_matches_from(flags.split_whitespace())?)?;
        settings.load(&mut SecurityConfig::default()).map(|()| settings)
    }

    #[test]
    fn user_names_have_a_prefix_unless_they_are_addresses() {
        for (flag, prefix) in [
            ("", "https://i#"),
            ("--oidc-username-claim=email", ""),
            ("--oidc-username-prefix=-", ""),
            ("--oidc-username-prefix=o:", "o:"),
        ] {
            let item = load(&format!("{OIDC} {flag}")).unwrap().oidc.to_item("https://i").unwrap();
            assert_eq!(item["claimMappings"]["username"]["prefix"], prefix, "{flag}");
        }
    }

    #[test]
    fn wrong_settings_are_named() {
        for (flags, expected) in [
            ("--oidc-groups-claim=g", "--oidc-issuer-url"),
            ("--oidc-issuer-url=http://i --oidc-client-id=c", "must start with https://"),
            ("OIDC --oidc-signing-algs=HS256", "invalid value 'HS256'"),
            ("OIDC --oidc-required-claim=a", "not of the form claim=value"),
            ("OIDC --oidc-ca-file=/dev/null", "/dev/null: the file is empty"),
            ("OIDC --authentication-config=/a", "cannot be used with"),
            ("--token-auth-file=/missing", "--token-auth-file: /missing: cannot read"),
            ("--authorization-webhook-config-file=/dev/null", "`current-context` must name"),
            ("--authentication-token-webhook-cache-ttl=-1s", "expected a duration"),
        ] {
            let error = format!("{:#}", load(&flags.replace("OIDC", OIDC)).unwrap_err());
            assert!(error.contains(expected), "{flags}: {error}");
        }
    }
}
