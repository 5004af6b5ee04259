//! Sums the statuses of an object's copies into one, which the host's API server accepts for that kind. No I/O.

use serde_json::{Map, Value, json};

use crate::key::Kind;

/// Numbers that count nothing in the cluster.
const NOT_SUMMED: [&str; 2] = ["observedGeneration", "collisionCount"];

/// How the statuses of a kind are summed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SumMethod {
    /// Every number is a count of pods.
    Workload,
    Job,
    Service,
    /// Only numbers with `replicas` in their names are known to be counts.
    Custom,
}

impl SumMethod {
    /// `None` for a kind whose status the host's own controllers write.
    pub fn of(kind: &Kind) -> Option<Self> {
        match kind.parts() {
            ("apps", _) | ("", "ReplicationController") | ("batch", "CronJob") => Some(Self::Workload),
            ("batch", "Job") => Some(Self::Job),
            ("", "Service") => Some(Self::Service),
            (group, _) if group.contains('.') && !group.ends_with(".k8s.io") && group != "trireme.io" => Some(Self::Custom),
            _ => None,
        }
    }
}

pub struct Statuses<'a> {
    /// The current status of the host's object.
    pub own: &'a Value,
    pub copies: &'a [&'a Value],
    /// The generation of the host's object, if every member has its copy and has observed it.
    pub observed_generation: Option<i64>,
}

pub fn sum(method: SumMethod, Statuses { own, copies, observed_generation }: Statuses<'_>) -> Value {
    match method {
        SumMethod::Service => return load_balancers(copies),
        SumMethod::Job if is_finished(own) => return own.clone(),
        _ => {}
    }
    let mut status = Map::new();
    for (field, value) in copies.iter().filter_map(|copy| copy.as_object()).flatten() {
        let is_count = method != SumMethod::Custom || field.to_ascii_lowercase().contains("replicas");
        match (status.get_mut(field), value) {
            _ if NOT_SUMMED.contains(&field.as_str()) || field == "conditions" => {}
            (Some(Value::Number(total)), Value::Number(more)) if is_count => {
                *total = total.as_i64().unwrap_or(0).saturating_add(more.as_i64().unwrap_or(0)).min(i32::MAX.into()).into();
            }
            // The Jobs of a CronJob.
            (Some(Value::Array(all)), Value::Array(more)) if method == SumMethod::Workload => all.extend(more.clone()),
            (Some(_), _) => {}
            (None, _) => drop(status.insert(field.clone(), value.clone())),
        }
    }
    let mut status = Value::Object(status);
    let conditions = conditions(copies);
    if !conditions.is_empty() {
        status["conditions"] = Value::Array(conditions);
    }
    for field in NOT_SUMMED.into_iter().filter(|field| !own[*field].is_null()) {
        status[field] = own[field].clone();
    }
    if let Some(generation) = observed_generation
        && copies.iter().any(|copy| !copy["observedGeneration"].is_null())
    {
        status["observedGeneration"] = json!(generation);
    }
    if method == SumMethod::Job {
        as_job(&mut status, own, copies, observed_generation.is_some());
    }
    status
}

fn condition<'a>(status: &'a Value, type_: &Value) -> Option<&'a Value> {
    status["conditions"].as_array()?.iter().find(|condition| condition["type"] == *type_)
}

fn holds(status: &Value, type_: &str) -> bool {
    condition(status, &json!(type_)).is_some_and(|condition| condition["status"] == "True")
}

/// For a Job.
pub fn is_finished(status: &Value) -> bool {
    holds(status, "Complete") || holds(status, "Failed")
}

/// A condition holds if it does in every member. One that reports a fault holds if it does in any.
fn conditions(copies: &[&Value]) -> Vec<Value> {
    let mut summed: Vec<Value> = Vec::new();
    for type_ in copies.iter().filter_map(|copy| copy["conditions"].as_array()).flatten().map(|one| &one["type"]) {
        let found: Vec<&Value> = copies.iter().filter_map(|copy| condition(copy, type_)).collect();
        let is_fault = type_ == "ReplicaFailure" || type_ == "Conflict";
        if summed.iter().any(|known| known["type"] == *type_) || found.len() < copies.len() && !is_fault {
            continue;
        }
        let deciding = found.iter().find(|one| (one["status"] == "True") == is_fault).or(found.first());
        if let Some(mut deciding) = deciding.and_then(|one| one.as_object().cloned()) {
            // That is the copy's generation.
            deciding.remove("observedGeneration");
            summed.push(Value::Object(deciding));
        }
    }
    summed
}

/// The API server checks a Job's status closely (`ValidateJobStatusUpdate`): counts never fall, and it ends only once.
fn as_job(status: &mut Value, own: &Value, copies: &[&Value], has_all_copies: bool) {
    let Some(fields) = status.as_object_mut() else { return };
    fields.retain(|field, _| ["active", "ready", "terminating", "succeeded", "failed", "startTime"].contains(&field.as_str()));
    for field in
        ["succeeded", "failed"].into_iter().filter(|field| own[*field].as_i64() > status[*field].as_i64()).collect::<Vec<_>>()
    {
        status[field] = own[field].clone();
    }
    if !own["startTime"].is_null() {
        status["startTime"] = own["startTime"].clone();
    }
    if !has_all_copies || !copies.iter().all(|copy| is_finished(copy)) {
        return;
    }
    let last = copies.iter().max_by_key(|copy| copy["completionTime"].as_str());
    if let Some(deciding) = copies.iter().find(|copy| holds(copy, "Failed")).or(last) {
        status["conditions"] = deciding["conditions"].clone();
        if !deciding["completionTime"].is_null() {
            status["completionTime"] = deciding["completionTime"].clone();
        }
    }
}

/// With the mode `Proxy`, the host's nodes send the traffic to these addresses, and not to endpoints of their own.
fn load_balancers(copies: &[&Value]) -> Value {
    let mut ingress: Vec<Value> =
        copies.iter().filter_map(|copy| copy["loadBalancer"]["ingress"].as_array()).flatten().cloned().collect();
    for entry in ingress.iter_mut().filter(|entry| entry["ip"].is_string()) {
        entry["ipMode"] = json!("Proxy");
    }
    json!({ "loadBalancer": if ingress.is_empty() { json!({}) } else { json!({ "ingress": ingress }) } })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summed(method: SumMethod, own: Value, copies: &[Value], observed_generation: Option<i64>) -> Value {
        sum(method, Statuses { own: &own, copies: &copies.iter().collect::<Vec<_>>(), observed_generation })
    }

    fn one(type_: &str, status: &str) -> Value {
        json!({"type": type_, "status": status})
    }

    #[test]
    fn counts_add_up_and_the_worst_condition_shows() {
        let copies = [
            json!({"replicas": 3, "readyReplicas": 3, "observedGeneration": 7, "conditions": [one("Available", "True")]}),
            json!({"replicas": 2, "observedGeneration": 1, "conditions": [one("Available", "False"), one("ReplicaFailure", "True")]}),
        ];
        let conditions = [one("Available", "False"), one("ReplicaFailure", "True")];
        let expected =
            |generation| json!({"replicas": 5, "readyReplicas": 3, "observedGeneration": generation, "conditions": conditions});
        assert_eq!(summed(SumMethod::Workload, json!({"observedGeneration": 3}), &copies, Some(4)), expected(4));
        assert_eq!(summed(SumMethod::Workload, json!({"observedGeneration": 3}), &copies, None), expected(3));
        let custom = [json!({"readyReplicas": 1, "port": 80}), json!({"readyReplicas": 2, "port": 80})];
        assert_eq!(summed(SumMethod::Custom, json!({}), &custom, Some(1)), json!({"readyReplicas": 3, "port": 80}));
    }

    #[test]
    fn a_job_ends_when_it_has_in_every_member() {
        let complete = |at: &str| json!({"succeeded": 1, "completionTime": at, "conditions": [one("Complete", "True")]});
        let failed = json!({"failed": 2, "conditions": [one("Failed", "True")]});
        let job = |copies: &[Value], generation| summed(SumMethod::Job, json!({"failed": 1}), copies, generation);
        assert_eq!(job(&[complete("1"), json!({"active": 1})], Some(1)), json!({"succeeded": 1, "failed": 1, "active": 1}));
        assert!(!is_finished(&job(&[complete("1")], None)) && !is_finished(&job(&[], Some(1))));
        assert_eq!(job(&[complete("2"), complete("1")], Some(1))["completionTime"], "2");
        let expected = json!({"succeeded": 1, "failed": 2, "conditions": [one("Failed", "True")]});
        assert_eq!(job(&[complete("1"), failed], Some(1)), expected);
    }
}
