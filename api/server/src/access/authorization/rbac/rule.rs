//! One rule of a role, and the requests that it allows.

use std::sync::Arc;

use serde_json::{Value, json};
use trireme_schema::json::Json;

use crate::access::authorization::Attributes;

/// The rules of a role.
pub type Rules = Arc<[Rule]>;

type Texts = Box<[Box<str>]>;

#[derive(Debug)]
pub struct Rule {
    pub verbs: Texts,
    pub groups: Texts,
    /// `pods`, `pods/log`, `*/scale` or `*`.
    pub resources: Texts,
    /// Empty for all objects. `*` is a name like any other.
    pub names: Texts,
    pub urls: Texts,
}

impl Rule {
    pub fn read(rule: &Value) -> Self {
        let texts = |field: &str| rule[field].texts().map(Box::from).collect();
        Self {
            verbs: texts("verbs"),
            groups: texts("apiGroups"),
            resources: texts("resources"),
            names: texts("resourceNames"),
            urls: texts("nonResourceURLs"),
        }
    }

    pub fn all_of(role: &Value) -> Rules {
        role["rules"].items().iter().map(Self::read).collect()
    }

    pub fn to_json(&self) -> Value {
        let Self { verbs, groups, resources, names, urls } = self;
        let fields = [
            ("verbs", verbs),
            ("apiGroups", groups),
            ("resources", resources),
            ("resourceNames", names),
            ("nonResourceURLs", urls),
        ];
        fields.into_iter().filter(|(_, texts)| !texts.is_empty()).map(|(field, texts)| (field, json!(texts))).collect()
    }

    pub fn allows(&self, request: &Attributes<'_>) -> bool {
        let has_target = match request.url {
            Some(url) => self.has_url(url),
            None => {
                self.has_group(request.group)
                    && self.has_resource(request.resource, request.subresource)
                    && self.has_name(request.name)
            }
        };
        has_target && self.has_verb(request.verb)
    }

    /// How many texts [`Rule::allows`] compares at most, and one for the rule itself.
    pub fn comparisons(&self) -> usize {
        1 + self.verbs.len() + self.groups.len() + self.resources.len() + self.names.len() + self.urls.len()
    }

    pub fn has_verb(&self, verb: &str) -> bool {
        self.verbs.iter().any(|own| is_or_all(own, verb))
    }

    pub fn has_group(&self, group: &str) -> bool {
        self.groups.iter().any(|own| is_or_all(own, group))
    }

    pub fn has_resource(&self, resource: &str, subresource: &str) -> bool {
        self.resources.iter().any(|own| match subresource {
            "" => is_or_all(own, resource),
            _ => {
                let parent = own.strip_suffix(subresource).and_then(|rest| rest.strip_suffix('/'));
                &**own == "*" || parent.is_some_and(|parent| is_or_all(parent, resource))
            }
        })
    }

    pub fn has_name(&self, name: &str) -> bool {
        self.names.is_empty() || self.names.iter().any(|own| &**own == name)
    }

    pub fn has_url(&self, url: &str) -> bool {
        self.urls.iter().any(|own| if own.ends_with('*') { url.starts_with(own.trim_end_matches('*')) } else { &**own == url })
    }
}

fn is_or_all(pattern: &str, value: &str) -> bool {
    pattern == "*" || pattern == value
}
