//! Defaults and exemptions, from the file of `--admission-control-config-file`.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use serde::Deserialize;
use serde_json::Value;
use trireme_schema::json::Json;

use super::policy::{LABEL_PREFIX, Policy};
use crate::{
    admission::{
        config_error::PluginConfigError,
        config_file::{check_type, load_plugin},
    },
    watched_file::{FileError, WatchedFile, WatchedFiles},
};

#[derive(Debug, Default)]
pub struct PodSecurityConfig {
    pub(crate) defaults: Policy,
    pub(crate) exemptions: Exemptions,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Exemptions {
    pub usernames: BTreeSet<String>,
    pub namespaces: BTreeSet<String>,
    runtime_classes: BTreeSet<String>,
}

impl Exemptions {
    pub fn has_runtime_of(&self, pod: &Value) -> bool {
        self.runtime_classes.contains(pod.at("spec.runtimeClassName").text())
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct PluginFile {
    api_version: String,
    kind: String,
    defaults: Option<BTreeMap<String, String>>,
    exemptions: Option<Exemptions>,
}

impl PodSecurityConfig {
    /// Reads an AdmissionConfiguration. If its entry for PodSecurity has a `path`, that file is watched instead.
    ///
    /// # Errors
    /// When a file is missing or invalid.
    pub fn load(files: &WatchedFiles, path: &Path) -> Result<WatchedFile<Self>, FileError> {
        load_plugin(files, path, "PodSecurity", Self::new)
    }

    fn new(file: PluginFile) -> Result<Self, PluginConfigError> {
        check_type([&file.api_version, &file.kind], ["pod-security.admission.config.k8s.io/v1", "PodSecurityConfiguration"])?;
        let given = file.defaults.unwrap_or_default();
        let exemptions = file.exemptions.unwrap_or_default();
        if let Some(key) = given.keys().find(|key| !is_known_default(key)) {
            return Err(PluginConfigError::UnknownPodSecurityDefault { key: key.clone() });
        }
        if [&exemptions.usernames, &exemptions.namespaces, &exemptions.runtime_classes].iter().any(|names| names.contains("")) {
            return Err(PluginConfigError::EmptyPodSecurityExemption);
        }
        let value = |label: &str| given.get(label.strip_prefix(LABEL_PREFIX)?).map(String::as_str).filter(|it| !it.is_empty());
        let (defaults, errors) = Policy::default().overridden(value, |label| label.replace(LABEL_PREFIX, "defaults."));
        match errors.into_iter().next() {
            Some(error) => Err(PluginConfigError::InvalidPodSecurityDefault(error)),
            None => Ok(Self { defaults, exemptions }),
        }
    }
}

fn is_known_default(key: &str) -> bool {
    matches!(key.strip_suffix("-version").unwrap_or(key), "enforce" | "audit" | "warn")
}
