//! What the parts of a pod's spec can refer to.

use std::collections::{BTreeSet, HashMap};

use serde_json::Value;
use trireme_schema::json::Json;

use crate::{features::FeatureGates, validation::Field};

pub const CONTAINER_LISTS: &[&str] = &["initContainers", "containers", "ephemeralContainers"];

pub struct Scope<'a> {
    pub spec: &'a Value,
    /// `None` in a template.
    pub pod_name: Option<&'a str>,
    pub gates: &'a FeatureGates,
    /// The valid volumes, by name.
    pub volumes: HashMap<&'a str, &'a Value>,
    pub claims: BTreeSet<&'a str>,
}

pub fn all_containers<'a>(spec: &Field<'a>) -> impl Iterator<Item = Field<'a>> {
    spec.each_given(CONTAINER_LISTS).flat_map(|list| list.each())
}

pub fn names_in(list: &Value) -> BTreeSet<&str> {
    list.items().iter().map(|item| item["name"].text()).filter(|name| !name.is_empty()).collect()
}

pub fn is_windows(spec: &Value) -> bool {
    spec.at("os.name") == "windows"
}
