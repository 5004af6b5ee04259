//! Applies a LimitRange to a pod or a claim.

use serde_json::Value;
use trireme_primitives::{pod_resources::Amounts, quantity::Quantity};
use trireme_schema::json::Json;

use crate::builtin::pod::amounts::{self, parse};

const CONTAINERS: [(&str, &str); 2] = [("spec.containers", "container"), ("spec.initContainers", "init container")];
/// Each container gets each default. A pod with more amounts than this is too large to be stored.
const AMOUNTS_LIMIT: usize = 200_000;
const VIOLATIONS_LIMIT: usize = 100;

/// Why a LimitRange refuses an object. The client gets the message with a 403.
#[derive(Debug, thiserror::Error)]
pub enum LimitRangeError {
    #[error("the pod is too large with the defaults of its LimitRanges")]
    PodTooLarge,
    #[error("{}", list_violations(.0))]
    Violations(Vec<String>),
}

fn list_violations(violations: &[String]) -> String {
    match violations {
        [one] => one.clone(),
        several => format!("[{}]", several.join(", ")),
    }
}

pub(super) fn as_float(amount: Quantity) -> f64 {
    amount.millis() as f64 / 1000.0
}

/// Gives each container the requests and limits that it lacks, and notes them in an annotation.
pub fn set_defaults(range: &Value, pod: &mut Value) -> Result<(), LimitRangeError> {
    let Some(item) = range.at("spec.limits").items().iter().find(|item| item["type"] == "Container") else { return Ok(()) };
    let mut notes = Vec::new();
    let mut amount_count = 0;
    for (path, role) in CONTAINERS {
        for container in pod.items_mut(path) {
            for (list, side, word) in
                [("defaultRequest", "resources.requests", "request"), ("default", "resources.limits", "limit")]
            {
                let missing: Vec<_> = item[list].entries().filter(|(name, _)| container.at(side).get(name).is_none()).collect();
                for (name, amount) in missing.iter() {
                    container.set_entry(side, name, (*amount).clone());
                }
                amount_count += container.at(side).entries().count();
                if amount_count > AMOUNTS_LIMIT {
                    return Err(LimitRangeError::PodTooLarge);
                }
                if !missing.is_empty() {
                    let names: Vec<&str> = missing.iter().map(|(name, _)| name.as_str()).collect();
                    notes.push(format!("{} {word} for {role} {}", names.join(", "), container.at("name").text()));
                }
            }
        }
    }
    if !notes.is_empty() {
        pod.set_entry(
            "metadata.annotations",
            "kubernetes.io/limit-ranger",
            format!("LimitRanger plugin set: {}", notes.join("; ")),
        );
    }
    Ok(())
}

/// Checks the bounds of a pod or a claim.
pub fn check(range: &Value, object: &Value) -> Result<(), LimitRangeError> {
    let items = range.at("spec.limits").items().iter();
    let all = items.flat_map(|item| subjects(item, object).into_iter().flat_map(move |subject| subject.violations(item)));
    let mut distinct = Vec::new();
    for violation in all.take(VIOLATIONS_LIMIT) {
        if !distinct.contains(&violation) {
            distinct.push(violation);
        }
    }
    if distinct.is_empty() { Ok(()) } else { Err(LimitRangeError::Violations(distinct)) }
}

/// A container, pod or claim.
struct Subject {
    requests: Amounts,
    /// `None` for a claim.
    limits: Option<Amounts>,
}

fn subjects(item: &Value, object: &Value) -> Vec<Subject> {
    let spec = &object["spec"];
    let both = |read: &dyn Fn(&str) -> Amounts| Subject { requests: read("requests"), limits: Some(read("limits")) };
    match (object["kind"].text(), item["type"].text()) {
        ("Pod", "Container") => {
            let containers = CONTAINERS.iter().flat_map(|(path, _)| object.at(path).items());
            containers.map(|container| both(&|side| parse(&container["resources"][side]))).collect()
        }
        ("Pod", "Pod") => vec![both(&|side| {
            let own = parse(&spec["resources"][side]).into_iter().filter(|(name, _)| name == "cpu" || name == "memory");
            amounts::of_containers(spec, side).into_iter().chain(own).collect()
        })],
        ("PersistentVolumeClaim", "PersistentVolumeClaim") => {
            vec![Subject { requests: parse(spec.at("resources.requests")), limits: None }]
        }
        _ => Vec::new(),
    }
}

/// `request` or `limit`, and its amount.
type Side = (&'static str, Option<Quantity>);

impl Subject {
    fn violations(&self, item: &Value) -> Vec<String> {
        let of_type = item["type"].text();
        let request = |name: &str| ("request", self.requests.get(name).copied());
        let limit = |name: &str| ("limit", self.limits.as_ref().and_then(|limits| limits.get(name).copied()));
        let mut found = Vec::new();
        for (name, min) in parse(&item["min"]) {
            let why = out_of_bounds([request(&name), limit(&name)], |amount| amount < min);
            found.extend(why.map(|why| format!("minimum {name} usage per {of_type} is {min}{why}")));
        }
        for (name, max) in parse(&item["max"]) {
            let required = if self.limits.is_some() { limit(&name) } else { request(&name) };
            let why = out_of_bounds([required, request(&name)], |amount| amount > max);
            found.extend(why.map(|why| format!("maximum {name} usage per {of_type} is {max}{why}")));
        }
        if self.limits.is_none() {
            return found;
        }
        for (name, ratio) in parse(&item["maxLimitRequestRatio"]) {
            let why = above_ratio([request(&name), limit(&name)], ratio);
            found.extend(why.map(|why| format!("{name} max limit to request ratio per {of_type} is {ratio}, but {why}")));
        }
        found
    }
}

/// The first side must be set.
fn out_of_bounds(sides: [Side; 2], is_outside: impl Fn(Quantity) -> bool) -> Option<String> {
    if let (word, None) = sides[0] {
        return Some(format!(".  No {word} is specified"));
    }
    sides.iter().find_map(|(word, amount)| Some(format!(", but {word} is {}", amount.filter(|amount| is_outside(*amount))?)))
}

fn above_ratio(sides: [Side; 2], highest: Quantity) -> Option<String> {
    if let Some((word, _)) = sides.iter().find(|(_, amount)| amount.is_none_or(Quantity::is_zero)) {
        return Some(format!("no {word} is specified or {word} is 0"));
    }
    let [request, limit] = sides.map(|(_, amount)| amount.unwrap_or_default().millis() as f64);
    (limit / request > as_float(highest)).then(|| format!("provided ratio is {:.6}", limit / request))
}
