//! Decides what happens to a dependent, given the state of each of its owners.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::PropagationPolicy;

use super::graph::{FOREGROUND_FINALIZER, ORPHAN_FINALIZER};

/// The state of an owner by a live read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnerState {
    /// It exists and is not being deleted in the foreground.
    Solid,
    /// It does not exist, or another object has its name.
    Dangling,
    /// It is being deleted in the foreground.
    Waiting,
}

/// What to do with a dependent.
#[derive(Clone, Debug, PartialEq)]
pub enum Decision {
    Nothing,
    /// Some owners exist: keep only the references to them.
    Keep(Vec<OwnerReference>),
    Delete(PropagationPolicy),
}

/// Whether the dependent has dependents itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dependents {
    Some,
    None,
}

/// Decides from the dependent's owners (in the order of its references), its finalizers, and whether it has dependents itself.
pub fn decide(owners: &[(OwnerReference, OwnerState)], finalizers: &[String], dependents: Dependents) -> Decision {
    if owners.is_empty() {
        return Decision::Nothing;
    }
    if has_owner_in_state(owners, OwnerState::Solid) {
        let solid: Vec<OwnerReference> =
            owners.iter().filter(|(_, state)| *state == OwnerState::Solid).map(|(reference, _)| reference.clone()).collect();
        return if solid.len() == owners.len() { Decision::Nothing } else { Decision::Keep(solid) };
    }
    // An owner waits for its dependents, so the dependent's own dependents must be deleted first.
    if has_owner_in_state(owners, OwnerState::Waiting) && dependents == Dependents::Some {
        return Decision::Delete(PropagationPolicy::Foreground);
    }
    // No owner decides, so the finalizers on the object do.
    Decision::Delete(if has_finalizer(finalizers, ORPHAN_FINALIZER) {
        PropagationPolicy::Orphan
    } else if has_finalizer(finalizers, FOREGROUND_FINALIZER) {
        PropagationPolicy::Foreground
    } else {
        PropagationPolicy::Background
    })
}

fn has_finalizer(finalizers: &[String], finalizer: &str) -> bool {
    finalizers.iter().any(|carried| carried == finalizer)
}

fn has_owner_in_state(owners: &[(OwnerReference, OwnerState)], state: OwnerState) -> bool {
    owners.iter().any(|(_, owner)| *owner == state)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mix_of_owners_has_its_response() {
        use OwnerState::{Dangling, Solid, Waiting};
        let reference = |index: usize| OwnerReference { uid: index.to_string(), ..OwnerReference::default() };
        let delete = Decision::Delete;
        let cases = [
            (vec![], vec![], Dependents::None, Decision::Nothing),
            (vec![Solid], vec![], Dependents::Some, Decision::Nothing),
            (vec![Solid, Solid], vec![ORPHAN_FINALIZER], Dependents::None, Decision::Nothing),
            (vec![Dangling, Solid], vec![], Dependents::None, Decision::Keep(vec![reference(1)])),
            (vec![Solid, Waiting, Dangling], vec![], Dependents::None, Decision::Keep(vec![reference(0)])),
            (vec![Dangling], vec![], Dependents::Some, delete(PropagationPolicy::Background)),
            (vec![Dangling, Dangling], vec![ORPHAN_FINALIZER], Dependents::Some, delete(PropagationPolicy::Orphan)),
            (vec![Dangling], vec![FOREGROUND_FINALIZER], Dependents::None, delete(PropagationPolicy::Foreground)),
            (vec![Waiting], vec![], Dependents::None, delete(PropagationPolicy::Background)),
            (vec![Waiting, Dangling], vec![], Dependents::Some, delete(PropagationPolicy::Foreground)),
        ];
        for (states, finalizers, dependents, expected) in cases {
            let owners: Vec<_> = states.iter().enumerate().map(|(index, state)| (reference(index), *state)).collect();
            let finalizers: Vec<String> = finalizers.into_iter().map(str::to_owned).collect();
            assert_eq!(decide(&owners, &finalizers, dependents), expected, "{states:?} {finalizers:?} {dependents:?}");
        }
    }
}
