//! The kubelet's `CredentialProviderConfig`.

use std::{
    collections::HashSet,
    fs, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use jiff::SignedDuration;
use serde::Deserialize;
use trireme_text::yaml;

use crate::volume::names_in;

/// Why the credential providers cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum ProviderConfigError {
    #[error("{0}")]
    ListDirectory(io::Error),
    #[error("{}: {cause}", .file.display())]
    Read { file: PathBuf, cause: io::Error },
    #[error("{}: {cause}", .file.display())]
    Parse { file: PathBuf, cause: yaml::Error },
    #[error("{}: this is not a CredentialProviderConfig of kubelet.config.k8s.io/v1", .file.display())]
    WrongKind { file: PathBuf },
    #[error("provider {name:?}: {problem}")]
    InvalidProvider { name: String, problem: &'static str },
    #[error("{} has no providers", .path.display())]
    NoProviders { path: PathBuf },
}

#[derive(Debug, thiserror::Error)]
#[error("{text:?} is not a duration such as 12h")]
pub struct InvalidDuration {
    text: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ConfigFile {
    api_version: String,
    kind: String,
    providers: Vec<ProviderConfig>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ProviderConfig {
    /// The name of the program's file.
    pub name: String,
    pub match_images: Vec<String>,
    pub default_cache_duration: CacheDuration,
    /// Of requests and responses.
    pub api_version: String,
    #[serde(default)]
    pub args: Vec<String>,
    #[serde(default)]
    pub env: Vec<Variable>,
    pub token_attributes: Option<TokenAttributes>,
}

#[derive(Deserialize)]
pub struct Variable {
    pub name: String,
    #[serde(default)]
    pub value: String,
}

/// The program gets a token of the pod's service account (KEP-4412).
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TokenAttributes {
    pub service_account_token_audience: String,
    pub cache_type: CacheType,
    pub require_service_account: bool,
    #[serde(default)]
    pub required_service_account_annotation_keys: Vec<String>,
    #[serde(default)]
    pub optional_service_account_annotation_keys: Vec<String>,
}

#[derive(Clone, Copy, Deserialize, PartialEq, Eq)]
pub enum CacheType {
    Token,
    ServiceAccount,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub struct CacheDuration(pub SignedDuration);

impl TryFrom<String> for CacheDuration {
    type Error = InvalidDuration;

    fn try_from(text: String) -> Result<Self, InvalidDuration> {
        let parsed = if text == "0" { Some(SignedDuration::ZERO) } else { text.parse().ok() };
        parsed.filter(|duration| !duration.is_negative()).map(Self).ok_or(InvalidDuration { text })
    }
}

/// Reads a file, or the JSON and YAML files of a directory in the order of their names.
pub fn load(path: &Path, programs: &Path) -> Result<Vec<ProviderConfig>, ProviderConfigError> {
    let mut files = vec![path.to_owned()];
    if path.is_dir() {
        files = names_in(path).map_err(ProviderConfigError::ListDirectory)?.iter().map(|name| path.join(name)).collect();
        files.retain(|file| {
            file.extension().is_some_and(|extension| extension == "json" || extension == "yaml" || extension == "yml")
        });
        files.sort();
    }
    let mut providers = Vec::new();
    for file in files {
        providers.extend(read(&file)?);
    }
    let mut names = HashSet::new();
    for provider in &providers {
        let problem = if names.insert(&provider.name) { provider.problem(programs) } else { Some("the name is used twice") };
        if let Some(problem) = problem {
            return Err(ProviderConfigError::InvalidProvider { name: provider.name.clone(), problem });
        }
    }
    if providers.is_empty() { Err(ProviderConfigError::NoProviders { path: path.to_owned() }) } else { Ok(providers) }
}

fn read(file: &Path) -> Result<Vec<ProviderConfig>, ProviderConfigError> {
    let text = trireme_text::read_file(file).map_err(|cause| ProviderConfigError::Read { file: file.to_owned(), cause })?;
    let config: ConfigFile =
        yaml::from_str(&text).map_err(|cause| ProviderConfigError::Parse { file: file.to_owned(), cause })?;
    if config.kind != "CredentialProviderConfig" || !is_version_of(&config.api_version, "kubelet.config.k8s.io/") {
        return Err(ProviderConfigError::WrongKind { file: file.to_owned() });
    }
    Ok(config.providers)
}

fn is_version_of(api_version: &str, group: &str) -> bool {
    matches!(api_version.strip_prefix(group), Some("v1" | "v1beta1" | "v1alpha1"))
}

impl ProviderConfig {
    fn problem(&self, programs: &Path) -> Option<&'static str> {
        let program = fs::metadata(programs.join(&self.name));
        if self.name.contains('/') {
            Some("the name must not contain '/'")
        } else if !program.is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0) {
            Some("the provider directory has no executable with this name")
        } else if self.match_images.is_empty() {
            Some("matchImages must not be empty")
        } else if !is_version_of(&self.api_version, "credentialprovider.kubelet.k8s.io/") {
            Some("the apiVersion is not supported")
        } else if self.token_attributes.as_ref().is_some_and(|token| token.service_account_token_audience.is_empty()) {
            Some("serviceAccountTokenAudience must not be empty")
        } else {
            None
        }
    }
}
