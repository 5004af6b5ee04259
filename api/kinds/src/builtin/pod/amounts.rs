//! The requests and limits of a whole pod, and its quality-of-service class.

use std::collections::HashMap;

use serde_json::Value;
use trireme_primitives::{pod_resources::Amounts, quantity::Quantity};
use trireme_schema::json::Json;

/// The amounts in a `ResourceList`.
pub fn parse(list: &Value) -> Amounts {
    list.entries().filter_map(|(name, amount)| Some((name.clone(), Quantity::parse(amount.text()).ok()?))).collect()
}

/// Whether an init container keeps running next to the main containers.
pub fn is_sidecar(container: &Value) -> bool {
    container["restartPolicy"] == "Always"
}

/// The `requests` or `limits` of all containers in a pod's spec, without the pod-level resources.
pub fn of_containers(spec: &Value, side: &str) -> Amounts {
    peak(spec, |container| parse(&container["resources"][side]))
}

/// The `requests` or `limits` that a pod is charged for, with its overhead. During a resize, the higher amounts count.
pub fn of_pod(pod: &Value, side: &str) -> Amounts {
    let spec = &pod["spec"];
    let status = &pod["status"];
    let statuses = status["containerStatuses"].items().iter().chain(status["initContainerStatuses"].items());
    let applied: HashMap<&str, &Value> =
        statuses.filter(|status| status.has("resources")).map(|status| (status["name"].text(), status)).collect();
    let is_infeasible =
        status["conditions"].items().iter().any(|it| it["type"] == "PodResizePending" && it["reason"] == "Infeasible");
    let mut total = peak(spec, |container| {
        let wanted = parse(&container["resources"][side]);
        let Some(status) = applied.get(container["name"].text()) else { return wanted };
        let mut highest = wanted;
        highest.retain(|name, _| !(is_infeasible && is_resizable(name)));
        merge(&mut highest, reported(&status["resources"][side]), Ord::max);
        if side == "requests" {
            merge(&mut highest, reported(&status["allocatedResources"]), Ord::max);
        }
        highest
    });
    total.extend(parse(&spec["resources"][side]));
    let mut overhead = parse(&spec["overhead"]);
    // An unlimited pod stays unlimited.
    overhead.retain(|name, _| side == "requests" || total.get(name).is_some_and(|limit| !limit.is_zero()));
    merge(&mut total, overhead, std::ops::Add::add);
    total
}

fn is_resizable(name: &str) -> bool {
    name == "cpu" || name == "memory"
}

/// The amounts in a status that count. A node can write anything there.
fn reported(list: &Value) -> Amounts {
    parse(list).into_iter().filter(|(name, amount)| is_resizable(name) && amount.sign() >= 0).collect()
}

/// The sum over containers and sidecars, or the peak during initialization if that is higher (KEP-753).
fn peak(spec: &Value, amounts_of: impl Fn(&Value) -> Amounts) -> Amounts {
    let mut running = Amounts::new();
    let mut highest = Amounts::new();
    for container in spec["initContainers"].items() {
        let mut step = amounts_of(container);
        for (name, amount) in step.iter_mut() {
            *amount = running.get(name).map_or(*amount, |more| *amount + *more);
        }
        if is_sidecar(container) { running.extend(step) } else { merge(&mut highest, step, Ord::max) }
    }
    for container in spec["containers"].items().iter() {
        merge(&mut running, amounts_of(container), std::ops::Add::add);
    }
    merge(&mut running, highest, Ord::max);
    running
}

pub(crate) fn merge(total: &mut Amounts, more: Amounts, combine: fn(Quantity, Quantity) -> Quantity) {
    for (name, amount) in more {
        total.entry(name).and_modify(|known| *known = combine(*known, amount)).or_insert(amount);
    }
}

/// `Guaranteed`, `Burstable` or `BestEffort`.
pub fn qos_class(spec: &Value) -> &'static str {
    let owners = if spec.has("resources") {
        [std::slice::from_ref(spec), &[]]
    } else {
        [spec["containers"].items(), spec["initContainers"].items()]
    };
    let mut has_any = false;
    let mut is_guaranteed = true;
    for owner in owners.into_iter().flatten() {
        for name in ["cpu", "memory"] {
            let amount =
                |side: &str| Quantity::parse(owner["resources"][side][name].as_str()?).ok().filter(|amount| amount.sign() > 0);
            let request = amount("requests");
            let limit = amount("limits");
            has_any |= request.or(limit).is_some();
            is_guaranteed &= limit.is_some() && request == limit;
        }
    }
    match (has_any, is_guaranteed) {
        (false, _) => "BestEffort",
        (true, true) => "Guaranteed",
        (true, false) => "Burstable",
    }
}
