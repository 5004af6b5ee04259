//! The status of a quota: a write adds to `status.used`, and a recount replaces it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use trireme_primitives::{pod_resources::Amounts, quantity::Quantity};
use trireme_schema::json::Json;

use super::{
    extended::may_limit_devices,
    scopes::Scopes,
    usage::{DEVICE_CLAIMS, Usage, consumer_of},
};
use crate::{builtin::pod::amounts::parse, cells::joined};

/// If a quota limits one of these, each container must have the amount at the path.
const REQUIRED_OF_CONTAINERS: [(&str, &str); 6] = [
    ("cpu", "resources.requests.cpu"),
    ("limits.cpu", "resources.limits.cpu"),
    ("limits.memory", "resources.limits.memory"),
    ("memory", "resources.requests.memory"),
    ("requests.cpu", "resources.requests.cpu"),
    ("requests.memory", "resources.requests.memory"),
];

/// Why a quota refuses a write. The client gets the message with a 403.
#[derive(Debug, thiserror::Error)]
pub enum QuotaError {
    /// Containers lack requests or limits that the quota restricts.
    #[error("failed quota: {quota}: must specify {}", .amounts.join("; "))]
    Unspecified { quota: String, amounts: Vec<String> },
    /// The usage has not been counted yet.
    #[error("status unknown for quota: {quota}, resources: {}", joined(.resources))]
    UsageUnknown { quota: String, resources: Vec<String> },
    /// Each of the amounts lists only the exceeded resources, as in `cpu=2,pods=1`.
    #[error("exceeded quota: {quota}, requested: {requested}, used: {used}, limited: {hard}")]
    Exceeded { quota: String, requested: String, used: String, hard: String },
}

/// A write, as quotas see it.
pub struct Charge<'a> {
    pub resource: &'a str,
    pub object: &'a Value,
    pub new: Usage,
    pub old: Option<Usage>,
}

impl Charge<'_> {
    /// Whether the write uses more of anything than the object did before.
    pub fn raises_usage(&self) -> bool {
        let before = |name: &str| self.old.as_ref().map_or(Quantity::ZERO, |old| amount(&old.amounts, name));
        self.new.amounts.iter().any(|(name, after)| *after > before(name))
    }

    /// Adds the increase to `status.used`, and returns whether there is any.
    pub fn add_to(&self, quota: &mut Value) -> Result<bool, QuotaError> {
        let mut hard = parse(quota.at("status.hard"));
        hard.retain(|name, _| consumers_of(name).any(|consumer| consumer == self.resource));
        if !self.new.scopes.match_quota(quota) {
            return Ok(false);
        }
        let quota_name = quota.at("metadata.name").text();
        let used = parse(quota.at("status.used"));
        let unspecified = unspecified(self.object, &hard);
        if !unspecified.is_empty() {
            return Err(QuotaError::Unspecified { quota: quota_name.to_owned(), amounts: unspecified });
        }
        if !hard.keys().all(|name| used.contains_key(name)) {
            return Err(QuotaError::UsageUnknown { quota: quota_name.to_owned(), resources: hard.into_keys().collect() });
        }
        let old = self.old.as_ref().filter(|old| old.scopes.match_quota(quota));
        let increase =
            |name: &String| amount(&self.new.amounts, name) - old.map_or(Quantity::ZERO, |old| amount(&old.amounts, name));
        let requested: Amounts =
            hard.keys().map(|name| (name.clone(), increase(name))).filter(|(_, more)| more.sign() > 0).collect();
        let total = |name: &str| amount(&used, name) + amount(&requested, name);
        let exceeded: Vec<&String> = requested.keys().filter(|name| total(name) > amount(&hard, name)).collect();
        if !exceeded.is_empty() {
            let show = |amounts| joined(exceeded.iter().map(|name| format!("{name}={}", amount(amounts, name))));
            let [requested, used, hard] = [&requested, &used, &hard].map(show);
            return Err(QuotaError::Exceeded { quota: quota_name.to_owned(), requested, used, hard });
        }
        for name in requested.keys() {
            quota.set_entry("status.used", name, total(name).to_string());
        }
        Ok(!requested.is_empty())
    }
}

/// Whether the spec has a limit for this resource that the status does not have yet.
pub fn awaits_first_count(quota: &Value, resource: &str) -> bool {
    let is_new = |name: &str| quota.at("status.hard").get(name).is_none();
    quota.at("spec.hard").entries().any(|(name, _)| is_new(name) && consumers_of(name).any(|consumer| consumer == resource))
}

fn consumers_of(name: &str) -> impl Iterator<Item = &str> {
    consumer_of(name).into_iter().chain(may_limit_devices(name).then_some(DEVICE_CLAIMS))
}

fn amount(amounts: &Amounts, name: &str) -> Quantity {
    amounts.get(name).copied().unwrap_or_default()
}

/// The amounts that containers lack: `cpu for: a,b`.
fn unspecified(pod: &Value, hard: &Amounts) -> Vec<String> {
    if pod.has("spec.resources.requests") || pod.has("spec.resources.limits") {
        return Vec::new();
    }
    let mut found = Vec::new();
    for (name, path) in REQUIRED_OF_CONTAINERS.iter().filter(|(name, _)| hard.contains_key(*name)) {
        let containers = pod.at("spec.containers").items().iter().chain(pod.at("spec.initContainers").items());
        let lacking: BTreeSet<&str> = containers.filter(|it| !it.has(path)).map(|it| it["name"].text()).collect();
        if !lacking.is_empty() {
            found.push(format!("{name} for: {}", joined(lacking)));
        }
    }
    found
}

/// The usage of all objects of one resource in a namespace.
#[derive(Default)]
pub struct Total(BTreeMap<Scopes, Amounts>);

impl Total {
    pub fn add(&mut self, usage: &Usage) {
        let sums = self.0.entry(usage.scopes.clone()).or_default();
        for (name, more) in &usage.amounts {
            match sums.get_mut(name) {
                Some(sum) => *sum = *sum + *more,
                None => drop(sums.insert(name.clone(), *more)),
            }
        }
    }
}

/// The resources whose totals the status of a quota needs.
pub fn consumers(quota: &Value) -> BTreeSet<&str> {
    quota.at("spec.hard").entries().flat_map(|(name, _)| consumers_of(name)).collect()
}

/// The correct status. A name whose resource has no total keeps its usage, because another controller may count it.
pub fn recount(quota: &Value, totals: &BTreeMap<String, Total>) -> Value {
    let mut counted: BTreeMap<&str, Vec<&Amounts>> = BTreeMap::new();
    for resource in consumers(quota) {
        let Some(total) = totals.get(resource) else { continue };
        let in_scope = total.0.iter().filter(|(scopes, _)| scopes.match_quota(quota));
        counted.insert(resource, in_scope.map(|(_, amounts)| amounts).collect());
    }
    let mut status = json!({});
    let before = parse(quota.at("status.used"));
    for (name, hard) in quota.at("spec.hard").entries() {
        status.set_entry("hard", name, hard.clone());
        let sums = consumers_of(name).filter_map(|resource| counted.get(resource));
        let sums = sums.map(|sums| sums.iter().map(|amounts| amount(amounts, name)).sum::<Quantity>());
        let sum = sums.reduce(|left, right| if right.sign() == 0 { left } else { left + right });
        // An equal amount keeps its notation.
        if let Some(used) = before.get(name).copied().filter(|before| sum.is_none_or(|sum| sum == *before)).or(sum) {
            status.set_entry("used", name, used.to_string());
        }
    }
    status
}
