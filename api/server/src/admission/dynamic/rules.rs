//! Follows the webhook configurations, policies and bindings in the order of the log, and finds those that concern a resource.

use std::{collections::HashMap, sync::Arc};

use imbl::OrdMap;
use parking_lot::RwLock;
use serde_json::Value;
use trireme_storage::model::Revision;

use super::{
    policy::{Binding, BoundPolicy, Policy},
    webhook::{NumberedWebhook, Phase, Webhook},
};
use crate::{
    admission::switches::PluginSwitches,
    objects::cache::{ChangeObserver, ObservedChange},
};

pub const GROUP: &str = "admissionregistration.k8s.io";

/// The compiled objects of one phase, by name.
#[derive(Clone, Default)]
struct Compiled {
    webhooks: OrdMap<String, Vec<Arc<Webhook>>>,
    policies: OrdMap<String, Arc<Policy>>,
    bindings: OrdMap<String, Arc<Binding>>,
}

/// What may match the requests to one resource in one phase.
#[derive(Default)]
pub struct PhaseRules {
    pub policies: Vec<BoundPolicy>,
    pub webhooks: Vec<NumberedWebhook>,
}

impl PhaseRules {
    pub fn is_empty(&self) -> bool {
        self.policies.is_empty() && self.webhooks.is_empty()
    }
}

pub struct Candidates {
    /// Rises with each change of any rule.
    pub version: u64,
    pub mutating: PhaseRules,
    pub validating: PhaseRules,
}

#[derive(Default)]
struct CompiledRules {
    version: u64,
    mutating: Compiled,
    validating: Compiled,
    /// By plural. Filled as requests come; `None` where there are none.
    candidates: HashMap<String, Option<Arc<Candidates>>>,
}

pub struct Configurations {
    switches: PluginSwitches,
    state: RwLock<CompiledRules>,
}

impl Configurations {
    pub fn new(switches: PluginSwitches) -> Self {
        Self { switches, state: RwLock::default() }
    }

    pub(super) fn candidates(&self, plural: &str) -> Option<Arc<Candidates>> {
        if let Some(known) = self.state.read().candidates.get(plural) {
            return known.clone();
        }
        let mut state = self.state.write();
        let found = Candidates {
            version: state.version,
            mutating: state.mutating.step(plural),
            validating: state.validating.step(plural),
        };
        let found = (!found.mutating.is_empty() || !found.validating.is_empty()).then(|| Arc::new(found));
        state.candidates.insert(plural.to_owned(), found.clone());
        found
    }

    pub(super) fn webhooks(&self) -> Vec<Arc<Webhook>> {
        let state = self.state.read();
        state.mutating.webhooks.values().chain(state.validating.webhooks.values()).flatten().cloned().collect()
    }

    /// Compiles without the lock, so that requests go on meanwhile.
    fn change(&self, mut mutating: Compiled, mut validating: Compiled, changes: &[ObservedChange]) {
        for ObservedChange { segment, path, object } in changes {
            let object = object.as_ref().map(|object| object.value());
            let plural = segment.rsplit('/').next().unwrap_or_default();
            if let Some(kind) = plural.strip_prefix("mutating") {
                mutating.change(Phase::Mutating, kind, path, object);
            } else if let Some(kind) = plural.strip_prefix("validating") {
                validating.change(Phase::Validating, kind, path, object);
            }
        }
        let mut state = self.state.write();
        *state = CompiledRules { version: state.version + 1, mutating, validating, candidates: HashMap::new() };
    }
}

/// The admission plug-in that carries out the objects of a resource.
pub fn plugin_of(plural: &str) -> &'static str {
    match (plural.starts_with("mutating"), plural.ends_with("webhookconfigurations")) {
        (true, true) => "MutatingAdmissionWebhook",
        (true, false) => "MutatingAdmissionPolicy",
        (false, true) => "ValidatingAdmissionWebhook",
        (false, false) => "ValidatingAdmissionPolicy",
    }
}

impl ChangeObserver for Configurations {
    fn observes(&self, segment: &str) -> bool {
        segment.split_once('/').is_some_and(|(group, plural)| group == GROUP && self.switches.is_on(plugin_of(plural)))
    }

    fn apply(&self, changes: &[ObservedChange], _: Revision) {
        let state = self.state.read();
        let mutating = state.mutating.clone();
        let validating = state.validating.clone();
        drop(state);
        self.change(mutating, validating, changes);
    }

    fn replace(&self, objects: &[ObservedChange], _: Revision) {
        self.change(Compiled::default(), Compiled::default(), objects);
    }
}

impl Compiled {
    /// `kind` is the plural without its phase.
    fn change(&mut self, phase: Phase, kind: &str, name: &str, object: Option<Value>) {
        fn set<T: Clone>(map: &mut OrdMap<String, T>, name: &str, compiled: Option<T>) {
            match compiled {
                Some(compiled) => map.insert(name.to_owned(), compiled),
                None => map.remove(name),
            };
        }
        match kind {
            "webhookconfigurations" => set(&mut self.webhooks, name, object.map(|it| Webhook::compile_all(&it, phase))),
            "admissionpolicies" => set(&mut self.policies, name, object.map(|it| Arc::new(Policy::compile(&it)))),
            "admissionpolicybindings" => set(&mut self.bindings, name, object.map(|it| Arc::new(Binding::compile(&it)))),
            _ => {}
        }
    }

    fn step(&self, plural: &str) -> PhaseRules {
        let mut by_policy = HashMap::<&str, Vec<Arc<Binding>>>::new();
        for binding in self.bindings.values() {
            by_policy.entry(&binding.policy_name).or_default().push(binding.clone());
        }
        let bind =
            |policy: &Arc<Policy>| Some(BoundPolicy { policy: policy.clone(), bindings: by_policy.remove(&*policy.name)? });
        let webhooks = self.webhooks.values().flatten().cloned().enumerate();
        PhaseRules {
            policies: self.policies.values().filter(|policy| policy.matcher.concerns(plural)).filter_map(bind).collect(),
            webhooks: webhooks.filter(|(_, webhook)| webhook.matcher.concerns(plural)).collect(),
        }
    }
}
