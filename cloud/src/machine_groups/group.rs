//! A group during one pass: its object, and the status that the pass is making.

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use trireme_controlloop::{
    EventKind,
    conditions::Finding,
    meta::{is_deleting, name, uid},
};
use trireme_placement::federation::short_hash;
use trireme_primitives::names::{is_label_value, is_qualified_name};

use crate::{
    objects::{GroupMachine, GroupStatus, MachineGroup, Phase},
    plugin::messages::Operation,
    registry::Connected,
};

/// A machine is named after its group and a hash of this length, in hexadecimal.
pub const NAME_HASH_BYTES: usize = 5;

pub struct Group {
    pub object: MachineGroup,
    pub status: GroupStatus,
    /// `None` unless it works, and adds and removes machines.
    pub provider: Option<Arc<Connected>>,
    /// Why the group does not do what it should.
    pub problem: Option<Finding>,
    /// They are recorded when the status is written.
    pub events: Vec<(EventKind, &'static str, String)>,
}

impl Group {
    pub fn new(object: MachineGroup, provider: Option<Arc<Connected>>) -> Self {
        let problem = provider_problem(&object.spec.provider, provider.as_deref());
        let provider = if problem.is_none() { provider } else { None };
        let problem = problem.or_else(|| invalid_label(&object).map(|why| Finding::fails("Invalid", why)));
        Self { status: object.status.clone(), object, provider, problem, events: Vec::new() }
    }

    pub fn name(&self) -> &str {
        name(&self.object.metadata)
    }

    /// The bounds of the size. Both are 0 for a group that is being deleted.
    pub fn bounds(&self) -> (usize, usize) {
        if is_deleting(&self.object.metadata) { (0, 0) } else { (self.object.spec.min, self.object.spec.max) }
    }

    /// How many machines may be added now. One that is being removed still costs money, and counts. Unreachable ones do not, up
    /// to the maximum, so that the group can replace each of its machines once.
    pub fn room(&self) -> usize {
        let can_add = self.provider.is_some() && invalid_label(&self.object).is_none();
        let max = self.bounds().1;
        let unreachable = self.status.machines.iter().filter(|machine| machine.phase == Phase::Unreachable).count();
        if can_add { (max + unreachable.min(max)).saturating_sub(self.status.machines.len()) } else { 0 }
    }

    /// The machines that are neither unreachable nor on their way out.
    pub fn staying(&self) -> impl Iterator<Item = &GroupMachine> {
        self.status
            .machines
            .iter()
            .filter(|machine| !matches!(machine.phase, Phase::Unreachable | Phase::Draining | Phase::Removing))
    }

    /// Whether the provider lists its machines, and no longer has this one.
    pub fn is_gone_at_provider(&self, machine: &str) -> bool {
        self.provider.as_ref().is_some_and(|provider| provider.is_list_trusted && !provider.machines.contains_key(machine))
    }

    pub fn count_in(&self, zone: &str) -> usize {
        self.staying().filter(|machine| machine.zone == zone).count()
    }

    /// The name follows from the version of the group that it is written over, so no two machines ever have the same one.
    pub fn request_machine(&mut self, zone: &str, why: &str, now: Timestamp) {
        let meta = &self.object.metadata;
        let seed = format!("{} {:?} {}", uid(meta), meta.resource_version, self.status.machines.len());
        let name = format!("{}-{}", self.name(), short_hash(seed.as_bytes(), NAME_HASH_BYTES));
        self.events.push((EventKind::Normal, "AddingMachine", format!("Adding {name} in {zone}: {why}")));
        self.status.machines.push(GroupMachine { name, zone: zone.to_owned(), phase: Phase::Requested, since: Time(now) });
    }

    pub fn set_phase(&mut self, machine: &str, phase: Phase, now: Timestamp) {
        if let Some(machine) = self.status.machines.iter_mut().find(|one| one.name == machine) {
            machine.phase = phase;
            machine.since = Time(now);
        }
    }
}

pub fn age(machine: &GroupMachine, now: Timestamp) -> Duration {
    now.duration_since(machine.since.0).try_into().unwrap_or_default()
}

fn provider_problem(name: &str, provider: Option<&Connected>) -> Option<Finding> {
    let Some(provider) = provider.filter(|provider| provider.is_healthy) else {
        return Some(Finding::fails("ProviderNotReady", format!("the provider {name} does not exist, or is not ready")));
    };
    let missing = [Operation::AddMachine, Operation::RemoveMachine].into_iter().find(|operation| !provider.offers(*operation))?;
    Some(Finding::fails("NotOffered", format!("the provider {name} does not offer {}", missing.name())))
}

/// A node could not get it, and so would never become ready.
fn invalid_label(group: &MachineGroup) -> Option<String> {
    let labels = group.spec.labels.iter().map(|(key, value)| (key.as_str(), value.as_str()));
    let taints = group.spec.taints.iter().map(|taint| (taint.key.as_str(), taint.value.as_deref().unwrap_or_default()));
    labels.chain(taints).find_map(|(key, value)| {
        let why = is_qualified_name(key).into_iter().chain(is_label_value(value)).next()?;
        Some(format!("{key}={value} is not a valid label or taint: {why}"))
    })
}
