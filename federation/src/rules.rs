//! Placements, parsed so that they are cheap to evaluate. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::core::ApiResource;
use serde_json::Value;
use trireme_controlloop::{discovery::group_of, meta::name};
use trireme_placement::{federation::Selected, nodes::LabelMap};
use trireme_primitives::selector::{LabelSelector, SelectorError};

use crate::{
    key::Kind,
    objects::{self, ClusterSelector, ObjectSelector, Placement, Replicas},
};

/// What the host says about a kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServedKind {
    pub resource: ApiResource,
    pub is_namespaced: bool,
    pub has_status: bool,
}

#[derive(Debug, Default, PartialEq)]
pub struct Rules {
    /// The oldest first. It wins if several select an object.
    pub rules: Vec<Rule>,
    pub kinds: BTreeMap<Kind, ServedKind>,
    /// The kinds that an invalid Placement names. Which of their objects it means is not known.
    pub uncertain: BTreeSet<Kind>,
    /// Why each invalid Placement is so.
    pub invalid: BTreeMap<String, String>,
}

#[derive(Debug, PartialEq)]
pub struct Rule {
    pub name: String,
    pub generation: Option<i64>,
    pub keeps_copies: bool,
    pub selected: Vec<Selected>,
    pub clusters: Clusters,
    pub replicas: Replicas,
    pub weights: BTreeMap<String, u32>,
    overrides: Vec<Override>,
}

#[derive(Debug, PartialEq)]
pub struct Clusters {
    pub names: Option<Vec<String>>,
    labels: LabelSelector,
}

#[derive(Debug, PartialEq)]
struct Override {
    clusters: Clusters,
    kind: String,
    name: Option<String>,
    patch: json_patch::Patch,
}

fn labels(selector: Option<&Value>) -> Result<LabelSelector, SelectorError> {
    selector.map_or(Ok(LabelSelector::everything()), LabelSelector::from_json)
}

pub fn kind_of(entry: &ObjectSelector) -> Kind {
    Kind::new(group_of(&entry.api_version), &entry.kind)
}

pub fn selected(entry: &ObjectSelector) -> Result<Selected, SelectorError> {
    let Kind { group, name: kind } = kind_of(entry);
    Ok(Selected {
        group,
        kind,
        namespace: entry.namespace.clone(),
        name: entry.name.clone(),
        labels: labels(entry.selector.as_ref())?,
    })
}

impl Clusters {
    fn new(selector: &ClusterSelector) -> Result<Self> {
        Ok(Self { names: selector.names.clone(), labels: labels(selector.selector.as_ref()).context("clusters.selector")? })
    }

    pub fn includes(&self, member: &ObjectMeta) -> bool {
        self.names.as_ref().is_none_or(|names| names.iter().any(|wanted| wanted == name(member)))
            && self.labels.matches(member.labels.as_ref().unwrap_or(&LabelMap::new()))
    }
}

impl Override {
    fn new(given: &objects::Override, selected: &[Selected]) -> Result<Self> {
        ensure!(selected.iter().any(|entry| entry.kind == given.kind), "no entry of objects has the kind {}", given.kind);
        let patch = serde_json::from_value(given.patch.clone()).context("patch")?;
        Ok(Self { clusters: Clusters::new(&given.clusters)?, kind: given.kind.clone(), name: given.name.clone(), patch })
    }
}

impl Rule {
    fn new(placement: &Placement) -> Result<Self> {
        let spec = &placement.spec;
        let selected = spec.objects.iter().map(selected).collect::<Result<Vec<_>, _>>().context("a selector of objects")?;
        let mut overrides = Vec::new();
        for (position, given) in spec.overrides.iter().enumerate() {
            overrides.push(Override::new(given, &selected).with_context(|| format!("overrides[{position}]"))?);
        }
        Ok(Self {
            name: name(&placement.metadata).to_owned(),
            generation: placement.metadata.generation,
            keeps_copies: spec.keep_copies,
            selected,
            clusters: Clusters::new(&spec.clusters)?,
            replicas: spec.replicas,
            weights: spec.weights.clone(),
            overrides,
        })
    }

    pub fn selects(&self, kind: &Kind, object: &ObjectMeta) -> bool {
        self.selected.iter().any(|entry| entry.matches(&kind.group, &kind.name, object))
    }

    /// The overrides for one copy.
    pub fn patches(&self, kind: &Kind, object: &str, member: &ObjectMeta) -> Vec<&json_patch::Patch> {
        self.overrides
            .iter()
            .filter(|one| {
                one.kind == kind.name && one.name.as_deref().is_none_or(|name| name == object) && one.clusters.includes(member)
            })
            .map(|one| &one.patch)
            .collect()
    }
}

impl Rules {
    /// `served` looks up an `apiVersion` and a kind. The oldest Placement must come first.
    pub fn new<'a>(placements: impl Iterator<Item = &'a Placement>, served: impl Fn(&str, &str) -> Option<ServedKind>) -> Self {
        let mut rules = Self::default();
        for placement in placements {
            match rules.compile(placement, &served) {
                Ok(rule) => rules.rules.push(rule),
                Err(error) => {
                    rules.uncertain.extend(placement.spec.objects.iter().map(kind_of));
                    rules.invalid.insert(name(&placement.metadata).to_owned(), format!("{error:#}"));
                }
            }
        }
        rules
    }

    /// Records the kinds that the Placement names, and builds its rule. After an error, the kinds recorded so far stay.
    fn compile(&mut self, placement: &Placement, served: &impl Fn(&str, &str) -> Option<ServedKind>) -> Result<Rule> {
        for entry in &placement.spec.objects {
            self.add_kind(entry, served)?;
        }
        Rule::new(placement)
    }

    fn add_kind(&mut self, entry: &ObjectSelector, served: &impl Fn(&str, &str) -> Option<ServedKind>) -> Result<()> {
        let ObjectSelector { api_version, kind, namespace, .. } = entry;
        let found = served(api_version, kind).with_context(|| format!("this cluster has no kind {kind} in {api_version}"))?;
        ensure!(!found.is_namespaced || !namespace.is_empty(), "the entry for {kind} needs a namespace");
        ensure!(found.is_namespaced || namespace.is_empty(), "a {kind} has no namespace; remove it from the entry");
        let used = &self.kinds.entry(kind_of(entry)).or_insert(found).resource.api_version;
        ensure!(used == api_version, "{kind} is already placed as {used}; use the same version");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use kube::core::GroupVersionKind;
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn an_invalid_placement_says_why_and_leaves_its_kinds_uncertain() {
        let served = |api_version: &str, kind: &str| {
            let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("", api_version, kind));
            (kind != "Widget").then_some(ServedKind { resource, is_namespaced: kind != "Namespace", has_status: false })
        };
        let entry = |kind: &str, namespace: &str| json!({"apiVersion": "v1", "kind": kind, "namespace": namespace});
        let secret = entry("Secret", "n");
        let cases = [
            (json!({"objects": [secret, entry("Widget", "n")]}), "has no kind Widget"),
            (json!({"objects": [entry("Secret", "")]}), "needs a namespace"),
            (json!({"objects": [secret, entry("Namespace", "n")]}), "has no namespace"),
            (json!({"objects": [secret, {"apiVersion": "v2", "kind": "Secret", "namespace": "n"}]}), "already placed as v1"),
            (json!({"objects": [secret], "clusters": {"selector": {"matchLabels": {"a b": "c"}}}}), "clusters.selector"),
            (json!({"objects": [secret], "overrides": [{"kind": "Secrets", "patch": []}]}), "overrides[0]: no entry"),
            (json!({"objects": [secret], "overrides": [{"kind": "Secret", "patch": [{"op": "add", "path": "/a"}]}]}), "value"),
        ];
        for (spec, expected) in cases {
            let placement: Placement = from_value(json!({"metadata": {"name": "p"}, "spec": spec})).unwrap();
            let rules = Rules::new([&placement].into_iter(), served);
            assert!(rules.invalid["p"].contains(expected), "{}", rules.invalid["p"]);
            assert!(rules.rules.is_empty() && rules.uncertain.contains(&Kind::new("", "Secret")));
        }
    }
}
