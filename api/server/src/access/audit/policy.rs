//! The `Policy` of `audit.k8s.io/v1`: how much of which request is recorded.

use serde::{Deserialize, Serialize, de::IgnoredAny};
use trireme_primitives::names::is_dns1123_subdomain;
use trireme_text::yaml;

use crate::{
    access::authorization::Attributes,
    caller::{
        audit_notes::{Detail, Level},
        user::UserInfo,
    },
};

pub const API_VERSION: &str = "audit.k8s.io/v1";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum Stage {
    RequestReceived,
    ResponseStarted,
    ResponseComplete,
    Panic,
}

/// Unknown fields are errors, because a rule with a misspelled condition would match every request.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Policy {
    api_version: String,
    kind: String,
    #[serde(rename = "metadata")]
    _metadata: IgnoredAny,
    rules: Vec<Rule>,
    omit_stages: Vec<Stage>,
    omit_managed_fields: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Rule {
    level: Option<Level>,
    users: Vec<String>,
    user_groups: Vec<String>,
    verbs: Vec<String>,
    resources: Vec<GroupResources>,
    namespaces: Vec<String>,
    #[serde(rename = "nonResourceURLs")]
    urls: Vec<String>,
    omit_stages: Vec<Stage>,
    omit_managed_fields: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct GroupResources {
    group: String,
    resources: Vec<String>,
    resource_names: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum AuditPolicyError {
    #[error(transparent)]
    Yaml(#[from] yaml::Error),
    #[error("the file must have `apiVersion: {API_VERSION}`, `kind: Policy` and at least one rule")]
    NotAPolicy,
    #[error("rules[{index}]: {why}")]
    Rule { index: usize, why: &'static str },
}

impl Policy {
    pub fn parse(text: &str) -> Result<Self, AuditPolicyError> {
        let policy: Self = yaml::from_str(text)?;
        if policy.api_version != API_VERSION || policy.kind != "Policy" || policy.rules.is_empty() {
            return Err(AuditPolicyError::NotAPolicy);
        }
        for (index, rule) in policy.rules.iter().enumerate() {
            if let Some(why) = rule.mistake() {
                return Err(AuditPolicyError::Rule { index, why });
            }
        }
        Ok(policy)
    }

    /// What the first matching rule records, and which stages it omits. `user` is `None` if authentication has failed.
    pub fn decide(&self, user: Option<&UserInfo>, request: &Attributes<'_>) -> Option<(Detail, Vec<Stage>)> {
        let rule = self.rules.iter().find(|rule| rule.matches_user(user) && rule.matches_request(request))?;
        let level = rule.level.filter(|level| *level != Level::None)?;
        let detail = Detail { level, omits_managed_fields: rule.omit_managed_fields.unwrap_or(self.omit_managed_fields) };
        Some((detail, [&self.omit_stages[..], &rule.omit_stages].concat()))
    }
}

impl Rule {
    fn mistake(&self) -> Option<&'static str> {
        if self.level.is_none() {
            Some("level must be None, Metadata, Request or RequestResponse")
        } else if !self.urls.iter().all(|url| is_url_pattern(url)) {
            Some("nonResourceURLs must begin with /, and can have * only at the end")
        } else if !self.urls.is_empty() && self.is_for_resources() {
            Some("nonResourceURLs need a rule without resources and namespaces")
        } else if !self.resources.iter().all(|entry| is_group_pattern(&entry.group)) {
            Some("group must be an API group without a version")
        } else if self.resources.iter().any(|entry| entry.resources.is_empty() && !entry.resource_names.is_empty()) {
            Some("resourceNames need at least one resource")
        } else {
            None
        }
    }

    fn is_for_resources(&self) -> bool {
        !self.resources.is_empty() || !self.namespaces.is_empty()
    }

    fn matches_user(&self, user: Option<&UserInfo>) -> bool {
        empty_or_any(&self.users, |name| user.is_some_and(|user| user.name == *name))
            && empty_or_any(&self.user_groups, |group| user.is_some_and(|user| user.is_in(group)))
    }

    fn matches_request(&self, request: &Attributes<'_>) -> bool {
        let matches_target = match request.url {
            Some(url) => !self.is_for_resources() && empty_or_any(&self.urls, |pattern| matches_url(pattern, url)),
            None => {
                self.urls.is_empty()
                    && empty_or_any(&self.namespaces, |namespace| namespace == request.namespace)
                    && empty_or_any(&self.resources, |entry| entry.matches(request))
            }
        };
        matches_target && empty_or_any(&self.verbs, |verb| verb == request.verb)
    }
}

impl GroupResources {
    fn matches(&self, request: &Attributes<'_>) -> bool {
        let matches_resource = |pattern: &String| match pattern.split_once('/') {
            None => pattern == "*" || pattern == request.resource && request.subresource.is_empty(),
            // As in Kubernetes, `pods/*` includes the pods themselves.
            Some((resource, "*")) => resource == request.resource,
            Some((_, "")) => false,
            Some((resource, subresource)) => ["*", request.resource].contains(&resource) && subresource == request.subresource,
        };
        ["*", request.group].contains(&self.group.as_str())
            && empty_or_any(&self.resources, matches_resource)
            && empty_or_any(&self.resource_names, |name| name == request.name)
    }
}

fn empty_or_any<T>(conditions: &[T], matches: impl Fn(&T) -> bool) -> bool {
    conditions.is_empty() || conditions.iter().any(matches)
}

fn is_url_pattern(url: &str) -> bool {
    url == "*" || url.starts_with('/') && !url.strip_suffix('*').unwrap_or(url).contains('*')
}

fn is_group_pattern(group: &str) -> bool {
    matches!(group, "" | "*") || is_dns1123_subdomain(group).is_empty()
}

fn matches_url(pattern: &str, url: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(start) => url.starts_with(start),
        None => pattern == url,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_rules_are_refused() {
        for (rule, expected) in [
            ("", "at least one rule"),
            ("{users: [a]}", "rules[0]: level must be"),
            ("{level: All}", "unknown variant `All`"),
            ("{level: None, user: [a]}", "unknown field `user`"),
            ("{level: None, omitStages: [Done]}", "unknown variant `Done`"),
            ("{level: None, nonResourceURLs: [healthz]}", "must begin with /"),
            ("{level: None, nonResourceURLs: ['/*/a']}", "only at the end"),
            ("{level: None, nonResourceURLs: [/a], namespaces: [b]}", "without resources"),
            ("{level: None, resources: [{group: apps/v1}]}", "without a version"),
            ("{level: None, resources: [{resourceNames: [a]}]}", "at least one resource"),
        ] {
            let error = Policy::parse(&format!("{{apiVersion: {API_VERSION}, kind: Policy, rules: [{rule}]}}"))
                .map(drop)
                .expect_err(rule);
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
