//! The `Policy` of `audit.k8s.io/v1`: how much of which request is recorded.

use serde::{Deserialize, Serialize, de::IgnoredAny};
use trireme_primitives::names::is_dns1123_subdomain;

use crate::{
    access::authorization::Attributes,
    caller::{
        audit_notes::{Detail, Level},
        user::UserInfo,
    },
    watched_file::parse_yaml,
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

impl Policy {
    pub fn parse(text: &str) -> Result<Self, String> {
        let policy: Self = parse_yaml(text)?;
        if policy.api_version != API_VERSION || policy.kind != "Policy" || policy.rules.is_empty() {
            return Err(format!("the file must have `apiVersion: {API_VERSION}`, `kind: Policy` and at least one rule"));
        }
        let error = policy.rules.iter().enumerate().find_map(|(index, rule)| Some(format!("rules[{index}]: {}", rule.error()?)));
        error.map_or(Ok(policy), Err)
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
    fn error(&self) -> Option<&'static str> {
        let is_url = |url: &String| url == "*" || url.starts_with('/') && !url.strip_suffix('*').unwrap_or(url).contains('*');
        let is_group = |group: &str| matches!(group, "" | "*") || is_dns1123_subdomain(group).is_empty();
        let lacks_resources = |entry: &GroupResources| entry.resources.is_empty() && !entry.resource_names.is_empty();
        let errors = [
            (self.level.is_none(), "level must be None, Metadata, Request or RequestResponse"),
            (!self.urls.iter().all(is_url), "nonResourceURLs must begin with /, and can have * only at the end"),
            (!self.urls.is_empty() && self.is_for_resources(), "nonResourceURLs need a rule without resources and namespaces"),
            (!self.resources.iter().all(|entry| is_group(&entry.group)), "group must be an API group without a version"),
            (self.resources.iter().any(lacks_resources), "resourceNames need at least one resource"),
        ];
        errors.into_iter().find_map(|(applies, error)| applies.then_some(error))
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
            Some(url) => {
                let matches = |pattern: &String| pattern.strip_suffix('*').map_or(pattern == url, |start| url.starts_with(start));
                !self.is_for_resources() && empty_or_any(&self.urls, matches)
            }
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
            assert!(error.contains(expected), "{error}");
        }
    }
}
