//! The address families of a Service, which depend on the cluster's families.

use serde_json::Value;
use trireme_primitives::{field::FieldError, ip_family::IpFamily};
use trireme_schema::json::Json;

use super::service_type::{is_headless, needs_cluster_ip};

const SINGLE: &str = "SingleStack";
const PREFER_DUAL: &str = "PreferDualStack";
const REQUIRE_DUAL: &str = "RequireDualStack";
pub(super) const POLICIES: &[&str] = &[PREFER_DUAL, REQUIRE_DUAL, SINGLE];
const POLICY: &str = "ipFamilyPolicy";
const FAMILIES: &str = "ipFamilies";
const ADDRESSES: &str = "clusterIPs";

/// Sets `ipFamilyPolicy` and `ipFamilies` of a valid spec where the client has left them open. `old` is null for a new Service.
/// `cluster` has the families of the cluster's Service addresses, the default first. Returns why the cluster cannot offer what the
/// client asks for.
pub fn set_ip_families(new: &mut Value, old: &Value, cluster: &[IpFamily]) -> Vec<FieldError> {
    if !needs_cluster_ip(new) {
        return Vec::new();
    }
    let is_manual = is_headless(new) && new["selector"].is_zero();
    new.set_default(POLICY, old[POLICY].as_str().unwrap_or(if is_manual { REQUIRE_DUAL } else { SINGLE }));
    if new[POLICY] == PREFER_DUAL && [POLICY, FAMILIES, ADDRESSES, "type"].iter().all(|name| new[name] == old[name]) {
        // When a cluster gets a second family, its Services keep the families that they have.
        return Vec::new();
    }
    let mut errors = fit_to_policy(new, old);
    errors.extend(add_families_of_addresses(new, cluster));
    if errors.is_empty() && !is_manual {
        errors = check_cluster(new, cluster);
    }
    let wanted = if new[POLICY] != SINGLE && (is_manual || cluster.len() == 2) { 2 } else { 1 };
    for family in cluster.iter().chain(&IpFamily::ALL) {
        if new[FAMILIES].items().len() < wanted && new[FAMILIES][0] != family.name() {
            new.push(FAMILIES, family.name());
        }
    }
    errors
}

fn wrong_policy(spec: &Value, why: impl Into<String>) -> FieldError {
    FieldError::invalid("spec.ipFamilyPolicy", spec[POLICY].text(), why)
}

/// A change to `SingleStack` drops the second address and family. Nothing else may.
fn fit_to_policy(new: &mut Value, old: &Value) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for (name, singular, plural) in [(ADDRESSES, "cluster IP", "cluster IPs"), (FAMILIES, "IP family", "IP families")] {
        match (new[POLICY].text(), new[name].items()) {
            (SINGLE, [first, _]) if new[name] == old[name] => new.set(name, vec![first.clone()]),
            (SINGLE, [_, _]) => {
                let why = format!("must be 'RequireDualStack' or 'PreferDualStack' when multiple {plural} are specified");
                errors.push(wrong_policy(new, why));
            }
            (PREFER_DUAL | REQUIRE_DUAL, [_]) if old[name].items().len() == 2 => {
                errors.push(wrong_policy(new, format!("must be 'SingleStack' to release the secondary {singular}")));
            }
            _ => {}
        }
    }
    errors
}

fn add_families_of_addresses(new: &mut Value, cluster: &[IpFamily]) -> Vec<FieldError> {
    let addresses = new[ADDRESSES].clone();
    let mut errors = Vec::new();
    let families = addresses.texts().map_while(|address| address.parse().ok().map(IpFamily::of));
    for (index, family) in families.enumerate().skip(new[FAMILIES].items().len()) {
        if cluster.contains(&family) {
            new.push(FAMILIES, family.name());
        } else {
            let why = format!("{family} is not configured on this cluster");
            errors.push(FieldError::invalid(format!("spec.clusterIPs[{index}]"), addresses.clone(), why));
        }
    }
    errors
}

fn check_cluster(new: &Value, cluster: &[IpFamily]) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if new[POLICY] == REQUIRE_DUAL && cluster.len() < 2 {
        errors.push(wrong_policy(new, "this cluster is not configured for dual-stack services"));
    }
    for (index, family) in new[FAMILIES].texts().enumerate() {
        if !cluster.iter().any(|known| known.name() == family) {
            errors.push(FieldError::invalid(format!("spec.ipFamilies[{index}]"), family, "not configured on this cluster"));
        }
    }
    errors
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const V4: &[IpFamily] = &[IpFamily::V4];
    const BOTH: &[IpFamily] = &[IpFamily::V4, IpFamily::V6];

    /// The policy and the families, or the errors.
    fn outcome(new: &Value, old: Option<&Value>, cluster: &[IpFamily]) -> String {
        let mut new = new.clone();
        let errors = set_ip_families(&mut new, old.unwrap_or(&Value::Null), cluster);
        if errors.is_empty() {
            format!("{} {}", new[POLICY].text(), new[FAMILIES].texts().collect::<Vec<_>>().join("+"))
        } else {
            errors.iter().map(|error| format!("{}: {}", error.path, error.message())).collect::<Vec<_>>().join("; ")
        }
    }

    #[test]
    fn new_services() {
        let selector = json!({"app": "web"});
        let cases = [
            (json!({"selector": selector}), V4, "SingleStack IPv4"),
            (json!({"selector": selector}), &[IpFamily::V6, IpFamily::V4], "SingleStack IPv6"),
            (json!({"ipFamilyPolicy": "PreferDualStack"}), V4, "PreferDualStack IPv4"),
            (json!({"ipFamilyPolicy": "PreferDualStack"}), BOTH, "PreferDualStack IPv4+IPv6"),
            (json!({"ipFamilyPolicy": "RequireDualStack", "ipFamilies": ["IPv6"]}), BOTH, "RequireDualStack IPv6+IPv4"),
            (json!({"clusterIP": "fd00::9", "clusterIPs": ["fd00::9"]}), BOTH, "SingleStack IPv6"),
            // Headless Services without a selector may have endpoints of both families on every cluster.
            (json!({"clusterIP": "None", "clusterIPs": ["None"]}), V4, "RequireDualStack IPv4+IPv6"),
            (json!({"clusterIP": "None", "clusterIPs": ["None"], "selector": selector}), BOTH, "SingleStack IPv4"),
            (json!({"type": "ExternalName"}), V4, " "),
        ];
        for (new, cluster, expected) in cases {
            assert_eq!(outcome(&new, None, cluster), expected, "{new}");
        }
    }

    #[test]
    fn what_the_cluster_cannot_offer_is_refused() {
        let cases = [
            (json!({"ipFamilyPolicy": "RequireDualStack"}), "this cluster is not configured for dual-stack services"),
            (json!({"ipFamilies": ["IPv6"]}), "not configured on this cluster"),
            (json!({"clusterIP": "fd00::9", "clusterIPs": ["fd00::9"]}), "IPv6 is not configured on this cluster"),
            (json!({"ipFamilies": ["IPv4", "IPv6"]}), "when multiple IP families are specified"),
        ];
        for (new, expected) in cases {
            let refused = outcome(&new, None, V4);
            assert!(refused.contains(expected), "{new}: {refused}");
        }
    }

    #[test]
    fn a_second_family_comes_and_goes_with_the_policy() {
        let single = json!({"clusterIPs": ["10.0.0.1"], "ipFamilies": ["IPv4"], "ipFamilyPolicy": "SingleStack"});
        let dual =
            json!({"clusterIPs": ["10.0.0.1", "fd00::1"], "ipFamilies": ["IPv4", "IPv6"], "ipFamilyPolicy": "RequireDualStack"});
        let preferred = json!({"clusterIPs": ["10.0.0.1"], "ipFamilies": ["IPv4"], "ipFamilyPolicy": "PreferDualStack"});
        let with = |base: &Value, policy: &str| {
            let mut changed = base.clone();
            changed["ipFamilyPolicy"] = json!(policy);
            changed
        };
        assert_eq!(outcome(&with(&single, "PreferDualStack"), Some(&single), BOTH), "PreferDualStack IPv4+IPv6");
        assert_eq!(outcome(&with(&dual, "SingleStack"), Some(&dual), BOTH), "SingleStack IPv4");
        assert_eq!(outcome(&preferred, Some(&preferred), BOTH), "PreferDualStack IPv4", "no silent upgrade");
        let reduced = with(&single, "RequireDualStack");
        assert!(outcome(&reduced, Some(&dual), BOTH).contains("must be 'SingleStack' to release the secondary cluster IP"));
    }
}
