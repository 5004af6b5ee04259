//! The kubelet's `CredentialProviderConfig`.

use std::{collections::HashSet, fs, os::unix::fs::PermissionsExt, path::Path};

use jiff::SignedDuration;
use serde::Deserialize;

use crate::volume::names_in;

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
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let parsed = if text == "0" { Some(SignedDuration::ZERO) } else { text.parse().ok() };
        parsed
            .filter(|duration| !duration.is_negative())
            .map(Self)
            .ok_or_else(|| format!("{text:?} is not a duration such as 12h"))
    }
}

/// Reads a file, or the JSON and YAML files of a directory in the order of their names.
pub fn load(path: &Path, programs: &Path) -> Result<Vec<ProviderConfig>, String> {
    let mut files = vec![path.to_owned()];
    if path.is_dir() {
        files = names_in(path).map_err(|error| error.to_string())?.iter().map(|name| path.join(name)).collect();
        files.retain(|file| file.extension().is_some_and(|ending| ending == "json" || ending == "yaml" || ending == "yml"));
        files.sort();
    }
    let mut providers = Vec::new();
    for file in files {
        providers.extend(read(&file).map_err(|error| format!("{}: {error}", file.display()))?);
    }
    let mut names = HashSet::new();
    for provider in &providers {
        let problem = if names.insert(&provider.name) { provider.problem(programs) } else { Some("the name is used twice") };
        if let Some(problem) = problem {
            return Err(format!("provider {:?}: {problem}", provider.name));
        }
    }
    if providers.is_empty() { Err(format!("{} has no providers", path.display())) } else { Ok(providers) }
}

fn read(file: &Path) -> Result<Vec<ProviderConfig>, String> {
    let text = trireme_text::read_file(file).map_err(|error| error.to_string())?;
    let config: ConfigFile = trireme_text::yaml::from_str(&text).map_err(|error| error.to_string())?;
    if config.kind != "CredentialProviderConfig" || !is_version_of(&config.api_version, "kubelet.config.k8s.io/") {
        return Err("this is not a CredentialProviderConfig of kubelet.config.k8s.io/v1".to_owned());
    }
    Ok(config.providers)
}

fn is_version_of(api_version: &str, group: &str) -> bool {
    matches!(api_version.strip_prefix(group), Some("v1" | "v1beta1" | "v1alpha1"))
}

impl ProviderConfig {
    fn problem(&self, programs: &Path) -> Option<&'static str> {
        let is_program = |found: fs::Metadata| found.is_file() && found.permissions().mode() & 0o111 != 0;
        let has_audience = |token: &TokenAttributes| !token.service_account_token_audience.is_empty();
        let rules = [
            (!self.name.contains('/'), "the name must not contain '/'"),
            (
                fs::metadata(programs.join(&self.name)).is_ok_and(is_program),
                "the provider directory has no executable with this name",
            ),
            (!self.match_images.is_empty(), "matchImages must not be empty"),
            (is_version_of(&self.api_version, "credentialprovider.kubelet.k8s.io/"), "the apiVersion is not supported"),
            (self.token_attributes.iter().all(has_audience), "serviceAccountTokenAudience must not be empty"),
        ];
        rules.into_iter().find(|(holds, _)| !holds).map(|(_, problem)| problem)
    }
}
