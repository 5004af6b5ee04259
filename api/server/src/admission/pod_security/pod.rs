//! Searches a pod for forbidden values, and names the parts that have them.

use std::{collections::BTreeSet, fmt::Display};

use serde_json::Value;
use trireme_schema::json::Json;

use super::policy::{Level, Standard};

/// All containers of a pod or a pod template.
pub fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    ["initContainers", "containers", "ephemeralContainers"].into_iter().flat_map(|list| pod["spec"][list].items())
}

/// A pod or a pod template, and the standard that it is checked against.
pub struct CheckedPod<'a> {
    pub object: &'a Value,
    pub standard: Standard,
}

impl<'a> CheckedPod<'a> {
    pub fn spec(&self, path: &str) -> &'a Value {
        self.object["spec"].at(path)
    }

    pub fn since(&self, minor: i64) -> bool {
        self.standard.minor.is_none_or(|chosen| chosen >= minor)
    }

    pub fn restricted_since(&self, minor: i64) -> bool {
        self.standard.level == Level::Restricted && self.since(minor)
    }

    /// A Windows pod cannot set the fields of Linux.
    pub fn needs_linux_fields(&self) -> bool {
        !self.since(25) || self.spec("os.name") != "windows"
    }

    /// In a user namespace, root has no privileges on the node.
    pub fn shares_users(&self) -> bool {
        !self.since(35) || self.spec("hostUsers") != false
    }

    /// The containers in which `forbidden` finds values.
    pub fn in_containers<I: IntoIterator<Item: Display>>(&self, forbidden: impl Fn(&'a Value) -> I) -> Offenders<'a> {
        Offenders::among("container", containers(self.object), forbidden)
    }

    /// The same, and the pod's own spec.
    pub fn anywhere<I: IntoIterator<Item: Display>>(&self, forbidden: impl Fn(&'a Value) -> I) -> Offenders<'a> {
        let mut found = self.in_containers(&forbidden);
        found.has_pod = found.add_values(forbidden(&self.object["spec"]));
        found
    }

    pub fn in_volumes<I: IntoIterator<Item: Display>>(&self, forbidden: impl Fn(&'a Value) -> I) -> Offenders<'a> {
        Offenders::among("volume", self.spec("volumes").items().iter(), forbidden)
    }

    /// The containers that neither set a field nor inherit it from the pod.
    pub fn without(&self, path: &str) -> Offenders<'a> {
        self.in_containers(|container| (!container.has(path) && self.spec(path).is_null()).then_some(path))
    }
}

/// The parts of a pod that break a rule, and their forbidden values.
pub struct Offenders<'a> {
    noun: &'static str,
    has_pod: bool,
    pub names: Vec<&'a str>,
    pub values: BTreeSet<String>,
}

impl<'a> Offenders<'a> {
    fn among<I: IntoIterator<Item: Display>>(
        noun: &'static str,
        parts: impl Iterator<Item = &'a Value>,
        forbidden: impl Fn(&'a Value) -> I,
    ) -> Self {
        let mut found = Self { noun, has_pod: false, names: Vec::new(), values: BTreeSet::new() };
        for part in parts {
            if found.add_values(forbidden(part)) {
                found.names.push(part["name"].text());
            }
        }
        found
    }

    /// Returns whether there were any.
    fn add_values(&mut self, values: impl IntoIterator<Item: Display>) -> bool {
        let mut values = values.into_iter().map(|value| value.to_string()).peekable();
        let has_any = values.peek().is_some();
        self.values.extend(values);
        has_any
    }

    /// `pod and containers "a", "b"`; `None` if nothing breaks the rule.
    pub fn subject(&self) -> Option<String> {
        let named = (!self.names.is_empty()).then(|| format!("{} {}", plural(self.noun, self.names.len()), quoted(&self.names)));
        joined(self.has_pod.then(|| "pod".to_owned()).into_iter().chain(named), " and ")
    }

    /// `containers "a", "b" use hostPorts`
    pub fn using(&self, noun: &str) -> Option<String> {
        let verb = if self.names.len() == 1 { "uses" } else { "use" };
        Some(format!("{} {verb} {}", self.subject()?, plural(noun, self.values.len())))
    }
}

pub fn plural(noun: &str, count: usize) -> String {
    format!("{noun}{}", if count == 1 { "" } else { "s" })
}

pub fn quoted(items: impl IntoIterator<Item: Display>) -> String {
    joined(items.into_iter().map(|item| format!("\"{item}\"")), ", ").unwrap_or_default()
}

/// `None` without items.
pub fn joined(items: impl IntoIterator<Item: Display>, separator: &str) -> Option<String> {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    (!items.is_empty()).then(|| items.join(separator))
}
