//! What only a namespace with a matching quota may use: `limitedResources` in the settings of the ResourceQuota plug-in.

use std::{collections::BTreeSet, path::Path};

use serde::Deserialize;
use serde_json::Value;
use trireme_kinds::builtin::quota::accounting::Charge;
use trireme_schema::json::Json;

use super::{
    config_error::{LimitedRuleError, PluginConfigError},
    config_file::{check_type, load_plugin},
};
use crate::watched_file::{FileError, WatchedFile, WatchedFiles};

#[derive(Default)]
pub struct LimitedResources(Vec<Limited>);

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct PluginFile {
    api_version: String,
    kind: String,
    #[serde(default)]
    limited_resources: Vec<Limited>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Limited {
    #[serde(default)]
    api_group: String,
    resource: String,
    /// Parts of the names of amounts, such as `.storageclass.storage.k8s.io/requests.storage`.
    #[serde(default)]
    match_contains: Vec<String>,
    #[serde(default)]
    match_scopes: Vec<ScopeRule>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct ScopeRule {
    scope_name: String,
    operator: String,
    #[serde(default)]
    values: Vec<String>,
}

const POD_SCOPES: [&str; 6] =
    ["PriorityClass", "BestEffort", "NotBestEffort", "Terminating", "NotTerminating", "CrossNamespacePodAffinity"];

/// What a write uses although no quota covers it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotCovered {
    #[error("insufficient quota to consume: {}", .0.join(","))]
    Amounts(Vec<String>),
    #[error("insufficient quota to match these scopes: [{}]", .0.join(" "))]
    Scopes(Vec<String>),
}

impl LimitedResources {
    /// Reads them from an AdmissionConfiguration.
    ///
    /// # Errors
    /// When a file is missing or invalid.
    pub fn load(files: &WatchedFiles, path: &Path) -> Result<WatchedFile<Self>, FileError> {
        load_plugin(files, path, "ResourceQuota", Self::new)
    }

    fn new(file: PluginFile) -> Result<Self, PluginConfigError> {
        let given = [file.api_version.as_str(), &file.kind];
        check_type(given, ["resourcequota.admission.k8s.io/v1", "Configuration"])
            .or_else(|_| check_type(given, ["apiserver.config.k8s.io/v1", "ResourceQuotaConfiguration"]))?;
        for (position, limited) in file.limited_resources.iter().enumerate() {
            limited.check().map_err(|error| PluginConfigError::LimitedResource { position, error })?;
        }
        Ok(Self(file.limited_resources))
    }

    pub(crate) fn concern(&self, resource: &str) -> bool {
        self.0.iter().any(|limited| limited.is_for(resource))
    }

    /// Refuses a write that uses something limited, unless one of `quotas` covers it. An error is the reason for a 403.
    pub(crate) fn check_covered(&self, charge: &Charge<'_>, quotas: &[Value]) -> Result<(), NotCovered> {
        let rules = || self.0.iter().filter(|limited| limited.is_for(charge.resource));
        let scopes = &charge.new.scopes;
        let is_limited = |name: &str| rules().flat_map(|limited| &limited.match_contains).any(|part| name.contains(part));
        let has_quota = |name: &str| quotas.iter().any(|it| scopes.match_quota(it) && it.at("status.hard").get(name).is_some());
        let used = charge.new.amounts.iter().filter(|(_, amount)| amount.sign() > 0).map(|(name, _)| name.as_str());
        let uncovered: BTreeSet<&str> = used.filter(|name| is_limited(name) && !has_quota(name)).collect();
        if !uncovered.is_empty() {
            return Err(NotCovered::Amounts(uncovered.into_iter().map(str::to_owned).collect()));
        }
        let mut uncovered = Vec::new();
        for ScopeRule { scope_name, operator, values } in rules().flat_map(|limited| &limited.match_scopes) {
            let listed: Vec<Value> = values.iter().map(|value| value.as_str().into()).collect();
            let is_covered = |quota: &Value| scopes.match_quota(quota) && has_scope(quota, scope_name);
            if scopes.satisfy(scope_name, operator, &listed) && !quotas.iter().any(is_covered) {
                uncovered.push(format!("{{{scope_name} {operator} [{}]}}", values.join(" ")));
            }
        }
        if uncovered.is_empty() { Ok(()) } else { Err(NotCovered::Scopes(uncovered)) }
    }
}

impl Limited {
    fn is_for(&self, resource: &str) -> bool {
        resource.split_once('.').unwrap_or((resource, "")) == (&self.resource, &self.api_group)
    }

    /// A misspelt rule would limit nothing.
    fn check(&self) -> Result<(), LimitedRuleError> {
        if self.match_contains.is_empty() && self.match_scopes.is_empty() {
            return Err(LimitedRuleError::MatchesNothing);
        }
        for ScopeRule { scope_name, operator, values } in &self.match_scopes {
            let resource = match scope_name.as_str() {
                "VolumeAttributesClass" => "persistentvolumeclaims",
                name if POD_SCOPES.contains(&name) => "pods",
                _ => return Err(LimitedRuleError::UnknownScope { scope: scope_name.clone() }),
            };
            if !self.is_for(resource) {
                return Err(LimitedRuleError::ScopeOfOtherResource { scope: scope_name.clone(), resource });
            }
            if !matches!((operator.as_str(), values.is_empty()), ("In" | "NotIn", false) | ("Exists" | "DoesNotExist", true)) {
                return Err(LimitedRuleError::Operator);
            }
        }
        Ok(())
    }
}

fn has_scope(quota: &Value, name: &str) -> bool {
    let mut expressions = quota.at("spec.scopeSelector.matchExpressions").items().iter();
    quota.at("spec.scopes").texts().any(|scope| scope == name) || expressions.any(|it| it["scopeName"] == name)
}
