//! Which requests a webhook, a policy or a binding applies to, by its rules and selectors.

use std::sync::{Arc, OnceLock};

use serde_json::Value;
use trireme_kinds::{names::BuiltIn, registry::Resource, status::Status};
use trireme_primitives::selector::LabelSelector;
use trireme_schema::json::Json;

use super::request::{Operation, Request};
use crate::objects::{Objects, cache::CachedObject, metadata};

struct Rule {
    operations: Vec<String>,
    groups: Vec<String>,
    versions: Vec<String>,
    /// Each with its subresource, which may be empty.
    resources: Vec<(String, String)>,
    /// Empty for all.
    names: Vec<String>,
    scope: String,
}

fn allows(pattern: &str, text: &str) -> bool {
    pattern == "*" || pattern == text
}

impl Rule {
    fn read(rule: &Value) -> Self {
        let list = |name: &str| rule[name].texts().map(str::to_owned).collect();
        Self {
            operations: list("operations"),
            groups: list("apiGroups"),
            versions: list("apiVersions"),
            resources: rule["resources"].texts().map(split_subresource).collect(),
            names: list("resourceNames"),
            scope: rule["scope"].as_str().unwrap_or("*").to_owned(),
        }
    }

    fn matches_in_some_version(&self, request: &Request<'_>, name: &str) -> bool {
        let scope = if request.namespace.is_some() { "Namespaced" } else { "Cluster" };
        let is_named = |(plural, subresource): &(String, String)| {
            allows(plural, &request.resource.plural) && allows(subresource, request.subresource)
        };
        allows(&self.scope, scope)
            && self.operations.iter().any(|operation| allows(operation, request.operation.name()))
            && self.resources.iter().any(is_named)
            && (self.names.is_empty() || self.names.iter().any(|listed| listed == name))
    }

    fn names_version(&self, resource: &Resource) -> bool {
        self.groups.iter().any(|group| allows(group, &resource.group))
            && self.versions.iter().any(|version| allows(version, &resource.version))
    }
}

/// A request, with what several matchers would each look up.
pub struct Subject<'a> {
    pub request: &'a Request<'a>,
    /// Null in a creation.
    pub old: &'a Value,
    objects: &'a Objects,
    namespace: OnceLock<Option<Arc<CachedObject>>>,
    other_versions: OnceLock<Vec<Arc<Resource>>>,
}

impl<'a> Subject<'a> {
    pub fn new(objects: &'a Objects, request: &'a Request<'a>, old: &'a Value) -> Self {
        Self { request, old, objects, namespace: OnceLock::new(), other_versions: OnceLock::new() }
    }

    /// The request for a deleted collection has no name. Unlike in Kubernetes, a rule with `resourceNames` still selects its
    /// objects. Exclusions go by the request's name, so that no policy is laxer than there.
    fn object_name(&self) -> &str {
        if self.request.operation == Operation::Delete { metadata::name(self.old) } else { self.request.name }
    }

    /// # Errors
    /// 404.
    pub fn namespace(&self) -> Result<&CachedObject, Status> {
        let name = self.request.namespace_name();
        let found = self.namespace.get_or_init(|| self.objects.cached(BuiltIn::Namespaces, name));
        found.as_deref().ok_or_else(|| missing_namespace(self.objects, name))
    }

    fn other_versions(&self) -> &[Arc<Resource>] {
        self.other_versions.get_or_init(|| {
            let Request { resource, subresource, .. } = self.request;
            let catalogue = self.objects.caches().catalogue();
            // Events are the one kind in two groups.
            let groups =
                if resource.plural == "events" { vec!["", "events.k8s.io", &resource.group] } else { vec![&*resource.group] };
            let is_other_version = |other: &&Arc<Resource>| {
                other.plural == resource.plural
                    && other.api_version != resource.api_version
                    && other.has_crd_of(resource)
                    && (subresource.is_empty() || other.subresource(subresource).is_some())
            };
            groups.into_iter().flat_map(|group| catalogue.registry.of_group(group)).filter(is_other_version).cloned().collect()
        })
    }
}

pub struct Matcher {
    /// `None` for all requests.
    rules: Option<Vec<Rule>>,
    excluded: Vec<Rule>,
    takes_other_versions: bool,
    namespaces: LabelSelector,
    objects: LabelSelector,
}

impl Matcher {
    pub fn of_webhook(webhook: &Value) -> Self {
        Self { rules: Some(webhook["rules"].items().iter().map(Rule::read).collect()), ..Self::of_policy(webhook) }
    }

    /// For a `MatchResources`, which may be missing.
    pub fn of_policy(matcher: &Value) -> Self {
        let selector = |name: &str| {
            // Validation has accepted it.
            let parsed = matcher.get(name).and_then(|selector| LabelSelector::from_json(selector).ok());
            parsed.unwrap_or_else(LabelSelector::everything)
        };
        Self {
            rules: matcher.get("resourceRules").map(|rules| rules.items().iter().map(Rule::read).collect()),
            excluded: matcher["excludeResourceRules"].items().iter().map(Rule::read).collect(),
            takes_other_versions: matcher["matchPolicy"] == "Equivalent",
            namespaces: selector("namespaceSelector"),
            objects: selector("objectSelector"),
        }
    }

    /// Whether any request to a resource of this name can match.
    pub fn concerns(&self, plural: &str) -> bool {
        let Some(rules) = &self.rules else { return true };
        rules.iter().flat_map(|rule| &rule.resources).any(|(pattern, _)| allows(pattern, plural))
    }

    /// The version of the resource that matches. `object` is null in a deletion.
    ///
    /// # Errors
    /// 404 if it depends on a namespace that does not exist.
    pub fn find<'s>(&self, subject: &'s Subject<'_>, object: &Value) -> Result<Option<&'s Arc<Resource>>, Status> {
        let has_labels = |object: &Value| object.has("metadata") && self.objects.matches(object.at("metadata.labels"));
        if !(self.objects.is_everything() || has_labels(object) || has_labels(subject.old)) {
            return Ok(None);
        }
        let is_in_namespace = self.selects_namespace(subject, object);
        if is_in_namespace == Ok(false) || self.version_in(&self.excluded, subject, subject.request.name).is_some() {
            return Ok(None);
        }
        let found = self
            .rules
            .as_ref()
            .map_or(Some(subject.request.resource), |rules| self.version_in(rules, subject, subject.object_name()));
        found.map(|resource| is_in_namespace.map(|_| resource)).transpose()
    }

    fn version_in<'s>(&self, rules: &[Rule], subject: &'s Subject<'_>, name: &str) -> Option<&'s Arc<Resource>> {
        let request = subject.request;
        let mut rules = rules.iter().filter(|rule| rule.matches_in_some_version(request, name));
        if rules.clone().any(|rule| rule.names_version(request.resource)) {
            return Some(request.resource);
        }
        if self.takes_other_versions {
            rules.find_map(|rule| subject.other_versions().iter().find(|other| rule.names_version(other)))
        } else {
            None
        }
    }

    fn selects_namespace(&self, subject: &Subject<'_>, object: &Value) -> Result<bool, Status> {
        let request = subject.request;
        if self.namespaces.is_everything() || request.namespace.is_none() && !request.is_for_namespace() {
            return Ok(true);
        }
        if request.is_for_namespace() {
            let is_sent = request.subresource.is_empty() && request.operation != Operation::Delete;
            return Ok(self.namespaces.matches(if is_sent { object } else { subject.old }.at("metadata.labels")));
        }
        subject.namespace().map(|namespace| self.namespaces.matches(namespace))
    }
}

/// Splits `pods/status` into the resource and the subresource, which is empty for `pods`.
fn split_subresource(name: &str) -> (String, String) {
    name.split_once('/').map_or((name.into(), String::new()), |(plural, subresource)| (plural.into(), subresource.into()))
}

fn missing_namespace(objects: &Objects, name: &str) -> Status {
    match objects.resource(BuiltIn::Namespaces) {
        Some(namespaces) => Status::not_found(namespaces, name),
        None => Status::unknown_path(),
    }
}
