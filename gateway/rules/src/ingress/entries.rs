//! The paths and default backends of an Ingress, and the ways in which a path can be read.

use k8s_openapi::api::networking::v1::{HTTPIngressPath, Ingress, IngressBackend};

use crate::{backends::PortReference, table::PathMatch};

/// One path of an Ingress, or its default backend for one host.
pub struct PathEntry<'a> {
    pub host: &'a str,
    pub path: Option<&'a HTTPIngressPath>,
    pub backend: &'a IngressBackend,
}

/// The hosts of the Ingress's rules. The empty name stands for all hosts, and is the only one of an Ingress without rules.
pub fn hosts_of(ingress: &Ingress) -> Vec<&str> {
    let rules = ingress.spec.iter().flat_map(|spec| spec.rules.iter().flatten());
    let mut hosts: Vec<&str> = rules.map(|rule| rule.host.as_deref().unwrap_or_default()).collect();
    if hosts.is_empty() {
        hosts.push("");
    }
    hosts.sort_unstable();
    hosts.dedup();
    hosts
}

/// As in ingress-nginx, a default backend is only for the hosts of its own Ingress.
pub fn entries_of(ingress: &Ingress) -> Vec<PathEntry<'_>> {
    let Some(spec) = &ingress.spec else { return Vec::new() };
    let mut entries = Vec::new();
    for rule in spec.rules.iter().flatten() {
        let host = rule.host.as_deref().unwrap_or_default();
        let paths = rule.http.iter().flat_map(|http| &http.paths);
        entries.extend(paths.map(|path| PathEntry { host, path: Some(path), backend: &path.backend }));
    }
    if let Some(backend) = &spec.default_backend {
        entries.extend(hosts_of(ingress).into_iter().map(|host| PathEntry { host, path: None, backend }));
    }
    entries
}

impl<'a> PathEntry<'a> {
    /// Equal for entries that are in conflict.
    pub fn key(&self) -> (&'a str, Option<(bool, &'a str)>) {
        (self.host, self.path.map(|_| (self.is_exact(), self.text())))
    }

    /// Of entries in conflict, ingress-nginx prefers the greater: it reads a prefix as if it ended in a slash.
    pub fn specificity(&self) -> (bool, usize) {
        (self.has_type("Prefix"), self.written().len())
    }

    pub fn describe(&self) -> String {
        let host = if self.host.is_empty() { "all hosts" } else { self.host };
        match self.path {
            Some(_) => format!("The path {:?} of {host}", self.text()),
            None => format!("The default backend for {host}"),
        }
    }

    /// `None` for a backend of another kind.
    pub fn service(&self) -> Option<(&'a str, PortReference<'a>)> {
        let service = self.backend.service.as_ref()?;
        let port = match service.port.as_ref().and_then(|port| port.name.as_deref()).filter(|name| !name.is_empty()) {
            Some(name) => PortReference::Name(name),
            None => PortReference::Number(service.port.as_ref().and_then(|port| port.number).unwrap_or_default().into()),
        };
        Some((&service.name, port))
    }

    /// The name of its Service, and the port as it is written.
    pub fn service_texts(&self) -> (String, String) {
        match self.service() {
            Some((name, PortReference::Number(number))) => (name.to_owned(), number.to_string()),
            Some((name, PortReference::Name(port))) => (name.to_owned(), port.to_owned()),
            _ => Default::default(),
        }
    }

    /// Whether the path as it is written starts with one of these. A default backend has none.
    pub fn starts_with_any(&self, starts: &[&str]) -> bool {
        self.path.is_some() && starts.iter().any(|start| self.written().starts_with(start))
    }

    pub fn is_exact(&self) -> bool {
        self.has_type("Exact")
    }

    fn has_type(&self, name: &str) -> bool {
        self.path.is_some_and(|path| path.path_type == name)
    }

    pub fn written(&self) -> &'a str {
        self.path.and_then(|path| path.path.as_deref()).filter(|text| !text.is_empty()).unwrap_or("/")
    }

    /// The path without the last slash of a prefix, which means nothing.
    pub fn text(&self) -> &'a str {
        let text = self.written();
        if self.has_type("Prefix") && text.len() > 1 { text.strip_suffix('/').unwrap_or(text) } else { text }
    }

    /// The match that the type of the path asks for.
    pub fn plain_match(&self) -> PathMatch {
        let text = self.text().to_owned();
        match self.path.map(|path| path.path_type.as_str()) {
            None => PathMatch::Any,
            Some("Exact") => PathMatch::Exact(text),
            Some("Prefix") => PathMatch::Prefix(text),
            Some(_) => PathMatch::StartsWith(text),
        }
    }

    /// The path as an expression that matches the start of a request's path, in any case. `None` if it cannot be one.
    pub fn regex(&self) -> Option<String> {
        (self.path.is_some() && !self.is_exact()).then(|| format!("(?i)^(?:{})", self.written()))
    }

    /// The expression that ingress-nginx makes of a path of any type, once one Ingress of the host uses expressions. It anchors
    /// only the first of several alternatives.
    pub fn nginx_regex(&self) -> String {
        format!("(?i)^{}", self.written())
    }

    /// The matches by which a table can have served an entry with this [`key`](Self::key).
    pub fn possible_matches(&self) -> Vec<PathMatch> {
        let text = self.text().to_owned();
        match self.regex() {
            Some(regex) => vec![PathMatch::Prefix(text.clone()), PathMatch::StartsWith(text), PathMatch::Regex(regex)],
            None => vec![self.plain_match()],
        }
    }
}
