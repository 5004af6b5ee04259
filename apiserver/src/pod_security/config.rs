//! Defaults and exemptions, from the file of `--admission-control-config-file`.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use serde::Deserialize;
use serde_json::Value;
use trireme_schema::json::Json;

use super::policy::{LABEL_PREFIX, Policy};
use crate::watched_file::{FileError, WatchedFile, WatchedFiles, parse_yaml, read};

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
struct AdmissionFile {
    api_version: String,
    kind: String,
    plugins: Option<Vec<PluginEntry>>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct PluginEntry {
    name: String,
    path: Option<PathBuf>,
    configuration: Option<Value>,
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
        match read(path).and_then(|text| plugin_entry(&text)) {
            Ok(PluginEntry { path: Some(own), configuration: None, .. }) => {
                files.load(&path.parent().unwrap_or(path).join(own), |text| Self::new(parse_yaml(text)?))
            }
            _ => files.load(path, Self::parse_inline),
        }
    }

    fn parse_inline(text: &str) -> Result<Self, String> {
        match plugin_entry(text)? {
            PluginEntry { configuration: Some(inline), .. } => {
                Self::new(serde_json::from_value(inline).map_err(|error| error.to_string())?)
            }
            PluginEntry { path: Some(_), .. } => Err("restart the master to change from `configuration` to `path`".to_owned()),
            _ => Ok(Self::default()),
        }
    }

    fn new(file: PluginFile) -> Result<Self, String> {
        check_type([&file.api_version, &file.kind], ["pod-security.admission.config.k8s.io/v1", "PodSecurityConfiguration"])?;
        let (given, exemptions) = (file.defaults.unwrap_or_default(), file.exemptions.unwrap_or_default());
        let is_known = |key: &str| matches!(key.strip_suffix("-version").unwrap_or(key), "enforce" | "audit" | "warn");
        if let Some(key) = given.keys().find(|key| !is_known(key)) {
            return Err(format!("defaults.{key} is unknown; use enforce, audit or warn, or one of them with -version"));
        }
        if [&exemptions.usernames, &exemptions.namespaces, &exemptions.runtime_classes].iter().any(|names| names.contains("")) {
            return Err("exemptions: a name must not be empty".to_owned());
        }
        let value = |label: &str| given.get(label.strip_prefix(LABEL_PREFIX)?).map(String::as_str).filter(|it| !it.is_empty());
        let (defaults, errors) = Policy::default().overridden(value, |label| label.replace(LABEL_PREFIX, "defaults."));
        errors.first().map_or(Ok(Self { defaults, exemptions }), |error| Err(error.to_string()))
    }
}

fn plugin_entry(text: &str) -> Result<PluginEntry, String> {
    let file: AdmissionFile = parse_yaml(text)?;
    check_type([&file.api_version, &file.kind], ["apiserver.config.k8s.io/v1", "AdmissionConfiguration"])?;
    let mut plugins = file.plugins.unwrap_or_default();
    match plugins.iter().find(|plugin| plugin.name != "PodSecurity") {
        Some(other) => Err(format!("only the plug-in PodSecurity has settings; remove {:?}", other.name)),
        None if plugins.len() > 1 => Err("PodSecurity is listed twice; keep one entry".to_owned()),
        None => Ok(plugins.pop().unwrap_or_default()),
    }
}

/// The alpha and beta versions have the same fields.
fn check_type(given: [&str; 2], [api_version, kind]: [&str; 2]) -> Result<(), String> {
    let is_expected = given[1] == kind && matches!(given[0].strip_prefix(api_version), Some("" | "alpha1" | "beta1"));
    if is_expected { Ok(()) } else { Err(format!("expected `apiVersion: {api_version}` and `kind: {kind}`")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_never_switches_the_defaults_off() {
        let valid = "{ apiVersion: apiserver.config.k8s.io/v1, kind: AdmissionConfiguration, plugins: [{ name: 'PodSecurity', \
                     configuration: { apiVersion: pod-security.admission.config.k8s.io/v1, kind: PodSecurityConfiguration, \
                     defaults: { enforce: baseline, enforce-version: v1.30 }, exemptions: { runtimeClasses: [box] } } }] }";
        assert_eq!(PodSecurityConfig::parse_inline(valid).unwrap().defaults.enforce.to_string(), "baseline:v1.30");
        for (right, wrong, error) in [
            ("baseline", "base", r#"defaults.enforce: Invalid value: "base": must be one of"#),
            ("v1.30", "v2.0", "defaults.enforce-version: Invalid value"),
            ("enforce:", "enforced:", "defaults.enforced is unknown"),
            ("defaults", "default", "unknown field `default`"),
            ("configuration:", "config:", "unknown field `config`"),
            ("'PodSecurity'", "Podsecurity", "only the plug-in PodSecurity"),
            ("[{", "[{ name: PodSecurity }, {", "listed twice"),
            ("box", "''", "must not be empty"),
            ("PodSecurityConfiguration", "Pod", "`kind: PodSecurityConfiguration`"),
        ] {
            let found = PodSecurityConfig::parse_inline(&valid.replace(right, wrong)).unwrap_err();
            assert!(found.contains(error), "{wrong}: {found}");
        }
    }
}
