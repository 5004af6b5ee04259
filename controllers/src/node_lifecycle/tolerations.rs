//! How long pods tolerate the NoExecute taints of their node.

use std::time::Duration;

use k8s_openapi::api::core::v1::{Taint, Toleration};
use trireme_placement::nodes;

/// How long a pod may stay on its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TolerationTime {
    Unlimited,
    /// This long after the taints were first seen.
    Limited(Duration),
}

/// How long a pod with these tolerations may stay on a node with these taints. Only NoExecute taints count. If one of them is not
/// tolerated, the pod must go at once. Otherwise the shortest matching toleration counts.
pub fn toleration_time(taints: &[Taint], tolerations: &[Toleration]) -> TolerationTime {
    let mut shortest = TolerationTime::Unlimited;
    for taint in taints.iter().filter(|taint| taint.effect == "NoExecute").filter_map(nodes::Taint::new) {
        let used = tolerations.iter().find(|each| nodes::Toleration::new(each).is_some_and(|parsed| parsed.tolerates(&taint)));
        let Some(used) = used else {
            return TolerationTime::Limited(Duration::ZERO);
        };
        if let Some(seconds) = used.toleration_seconds {
            let this = Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
            shortest = match shortest {
                TolerationTime::Limited(other) if other <= this => TolerationTime::Limited(other),
                _ => TolerationTime::Limited(this),
            };
        }
    }
    shortest
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_shortest_matching_toleration_counts() {
        let unreachable = json!({"key": "u", "effect": "NoExecute"});
        let dedicated = json!({"key": "d", "value": "x", "effect": "NoExecute"});
        let schedule = json!({"key": "s", "effect": "NoSchedule"});
        let seconds = |key: &str, seconds: i64| json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds});
        let after = |seconds| TolerationTime::Limited(Duration::from_secs(seconds));
        let cases = [
            (json!([]), json!([]), TolerationTime::Unlimited),
            (json!([schedule]), json!([]), TolerationTime::Unlimited),
            (json!([unreachable]), json!([]), after(0)),
            (json!([unreachable]), json!([seconds("u", 300)]), after(300)),
            (json!([unreachable]), json!([seconds("u", -5)]), after(0)),
            (json!([unreachable]), json!([{"operator": "Exists"}]), TolerationTime::Unlimited),
            (json!([unreachable]), json!([{"operator": "Exists", "effect": "NoSchedule"}]), after(0)),
            (json!([unreachable, dedicated]), json!([seconds("u", 300)]), after(0)),
            (json!([unreachable, dedicated]), json!([seconds("u", 300), {"key": "d", "value": "x"}]), after(300)),
            (json!([unreachable, dedicated]), json!([seconds("u", 300), {"key": "d", "value": "y"}]), after(0)),
            (json!([unreachable, dedicated]), json!([seconds("u", 300), seconds("d", 30)]), after(30)),
        ];
        for (taints, tolerations, expected) in cases {
            let (taints, tolerations): (Vec<Taint>, Vec<Toleration>) =
                (serde_json::from_value(taints).unwrap(), serde_json::from_value(tolerations).unwrap());
            assert_eq!(toleration_time(&taints, &tolerations), expected, "{taints:?} {tolerations:?}");
        }
    }
}
