//! Which requests a FlowSchema matches.

use serde_json::Value;
use trireme_schema::json::Json;

use crate::{
    access::authorization::Attributes,
    caller::user::{ACCOUNT_USER_PREFIX, UserInfo},
};

pub struct Rule {
    subjects: Vec<Subject>,
    resources: Vec<Requests>,
    paths: Vec<Requests>,
}

enum Subject {
    Anyone,
    User(String),
    UserPrefix(String),
    Group(String),
}

/// An entry of `resourceRules` or `nonResourceRules`.
struct Requests {
    verbs: Vec<String>,
    api_groups: Vec<String>,
    resources: Vec<String>,
    namespaces: Vec<String>,
    cluster_scope: bool,
    paths: Vec<String>,
}

impl Rule {
    pub fn new(rule: &Value) -> Self {
        let requests = |field: &str| rule[field].items().iter().map(Requests::new).collect();
        Self {
            subjects: rule["subjects"].items().iter().map(Subject::new).collect(),
            resources: requests("resourceRules"),
            paths: requests("nonResourceRules"),
        }
    }

    pub fn matches(&self, user: &UserInfo, request: &Attributes<'_>) -> bool {
        let requests = if request.url.is_some() { &self.paths } else { &self.resources };
        self.subjects.iter().any(|subject| subject.matches(user)) && requests.iter().any(|requests| requests.matches(request))
    }
}

impl Subject {
    fn new(subject: &Value) -> Self {
        let accounts = || format!("{ACCOUNT_USER_PREFIX}{}:", subject.at("serviceAccount.namespace").text());
        match (subject["kind"].text(), subject.at("serviceAccount.name").text()) {
            ("ServiceAccount", "*") => Self::UserPrefix(accounts()),
            ("ServiceAccount", name) => Self::User(accounts() + name),
            _ if subject.at("user.name") == "*" || subject.at("group.name") == "*" => Self::Anyone,
            ("Group", _) => Self::Group(subject.at("group.name").text().to_owned()),
            _ => Self::User(subject.at("user.name").text().to_owned()),
        }
    }

    fn matches(&self, user: &UserInfo) -> bool {
        match self {
            Self::Anyone => true,
            Self::User(name) => user.name == *name,
            Self::UserPrefix(prefix) => user.name.starts_with(prefix),
            Self::Group(group) => user.is_in(group),
        }
    }
}

impl Requests {
    fn new(entry: &Value) -> Self {
        let list = |field: &str| entry[field].texts().map(str::to_owned).collect();
        Self {
            verbs: list("verbs"),
            api_groups: list("apiGroups"),
            resources: list("resources"),
            namespaces: list("namespaces"),
            cluster_scope: entry["clusterScope"].flag(),
            paths: list("nonResourceURLs"),
        }
    }

    fn matches(&self, request: &Attributes<'_>) -> bool {
        if !is_listed(&self.verbs, request.verb) {
            return false;
        }
        if let Some(path) = request.url {
            let is_below = |listed: &String| {
                path.strip_prefix(listed.trim_end_matches('*').trim_end_matches('/')).is_some_and(|rest| rest.starts_with('/'))
            };
            return is_listed(&self.paths, path) || self.paths.iter().any(is_below);
        }
        let is_resource = |listed: &String| {
            listed == "*" || listed.split_once('/').unwrap_or((listed, "")) == (request.resource, request.subresource)
        };
        let is_in_scope =
            if request.namespace.is_empty() { self.cluster_scope } else { is_listed(&self.namespaces, request.namespace) };
        is_in_scope && is_listed(&self.api_groups, request.group) && self.resources.iter().any(is_resource)
    }
}

fn is_listed(list: &[String], name: &str) -> bool {
    list.iter().any(|listed| listed == "*" || listed == name)
}
