//! Certificate policies (RFC 5280, 6.1). Any policy is acceptable, so a chain fails only if one of its CAs requires a policy and none
//! holds along the whole chain. For that, the policies that are still possible are enough, and the RFC's tree is not needed.

use std::collections::BTreeSet;

use crate::{Certificate, extensions::Policies};

const ANY_POLICY: &str = "2.5.29.32.0";

/// How many more certificates may pass before a rule applies.
struct Countdown(u32);

impl Countdown {
    const NEVER: Self = Self(u32::MAX);

    fn has_ended(&self) -> bool {
        self.0 == 0
    }

    fn pass(&mut self, certificate: &Certificate, limit: Option<u32>) {
        if !certificate.is_self_issued() {
            self.0 = self.0.saturating_sub(1);
        }
        self.0 = self.0.min(limit.unwrap_or(u32::MAX));
    }
}

/// `chain` starts with the leaf and ends with the root, whose policies do not count.
pub fn hold_for(chain: &[&Certificate]) -> bool {
    let [leaf, intermediates @ .., _root] = chain else { return true };
    let mut possible = BTreeSet::from([ANY_POLICY]);
    let mut all_have_policies = true;
    let mut until_explicit = Countdown::NEVER;
    let mut until_no_mapping = Countdown::NEVER;
    let mut until_no_any = Countdown::NEVER;
    for certificate in intermediates.iter().rev() {
        let policies = &certificate.extensions.policies;
        let allows_any = !until_no_any.has_ended() || certificate.is_self_issued();
        possible = narrow(&possible, policies, allows_any);
        all_have_policies &= !policies.asserted.is_empty();
        let maps_any = policies.mappings.iter().any(|(from, to)| from == ANY_POLICY || to == ANY_POLICY);
        if maps_any && all_have_policies && !until_no_mapping.has_ended() {
            return false;
        }
        let is_possible = |policy: &str| possible.contains(policy) || possible.contains(ANY_POLICY);
        let mapped: Vec<&str> = policies.mappings.iter().filter(|(from, _)| is_possible(from)).map(|(_, to)| &**to).collect();
        possible.retain(|policy| policies.mappings.iter().all(|(from, _)| from != policy));
        if !until_no_mapping.has_ended() {
            possible.extend(mapped);
        }
        until_explicit.pass(certificate, policies.require_explicit);
        until_no_mapping.pass(certificate, policies.inhibit_mapping);
        until_no_any.pass(certificate, policies.inhibit_any);
    }
    let policies = &leaf.extensions.policies;
    let is_required = until_explicit.0 <= 1 || policies.require_explicit == Some(0);
    !is_required || !narrow(&possible, policies, !until_no_any.has_ended()).is_empty()
}

/// The policies that are still possible after a certificate.
fn narrow<'a>(possible: &BTreeSet<&'a str>, policies: &'a Policies, allows_any: bool) -> BTreeSet<&'a str> {
    let mut left = BTreeSet::new();
    for policy in &policies.asserted {
        if policy == ANY_POLICY {
            if allows_any {
                left.extend(possible);
            }
        } else if possible.contains(policy.as_str()) || possible.contains(ANY_POLICY) {
            left.insert(policy.as_str());
        }
    }
    left
}
