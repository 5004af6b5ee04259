//! What users want for their pods when a machine or a zone is lost or returns, and what follows from it for one pod. No I/O.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::{
    api::core::v1::{Taint, Toleration},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use trireme_controlloop::meta::annotation;
use trireme_placement::{nodes, zones::ZonePolicySpec};
use trireme_primitives::duration;

use crate::node_lifecycle::UNREACHABLE;

const ON_LOSS: &str = "trireme.io/on-zone-loss";
const WHEN_FULL: &str = "trireme.io/when-zones-are-full";
const ON_RETURN: &str = "trireme.io/on-zone-return";
const NOT_READY_AFTER: &str = "trireme.io/not-ready-after";
/// The toleration that admission gives a pod without one of its own.
const ADMITTED_TOLERATION_SECONDS: i64 = 300;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnLoss {
    ReplaceAfter(Duration),
    Hold,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhenFull {
    Preempt,
    /// Preempt only when Kubernetes would have replaced the pod.
    PreemptLater,
    Wait,
}

impl WhenFull {
    /// Whether the replacement of a pod may preempt others. `taints` are the taints of the lost pod's node.
    pub fn allows_preemption(self, taints: &[Taint], now: Timestamp) -> bool {
        let mut evicting = taints.iter().filter(|taint| taint.key == UNREACHABLE && taint.effect == "NoExecute");
        match self {
            WhenFull::Preempt => true,
            WhenFull::PreemptLater => evicting.any(|taint| {
                taint.time_added.as_ref().is_some_and(|added| now.duration_since(added.0).as_secs() > ADMITTED_TOLERATION_SECONDS)
            }),
            WhenFull::Wait => false,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnReturn {
    Move,
    Stay,
}

fn on_loss(text: &str) -> Option<OnLoss> {
    match text.trim().to_ascii_lowercase().as_str() {
        "replace" => Some(OnLoss::ReplaceAfter(Duration::ZERO)),
        "hold" => Some(OnLoss::Hold),
        time => delay(time).map(OnLoss::ReplaceAfter),
    }
}

fn delay(text: &str) -> Option<Duration> {
    duration::parse(text.trim())?.try_into().ok()
}

fn when_full(text: &str) -> Option<WhenFull> {
    match text.trim().to_ascii_lowercase().as_str() {
        "preempt" => Some(WhenFull::Preempt),
        "preempt-later" => Some(WhenFull::PreemptLater),
        "wait" => Some(WhenFull::Wait),
        _ => None,
    }
}

fn on_return(text: &str) -> Option<OnReturn> {
    match text.trim().to_ascii_lowercase().as_str() {
        "move" => Some(OnReturn::Move),
        "stay" => Some(OnReturn::Stay),
        _ => None,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    pub on_loss: OnLoss,
    pub when_full: WhenFull,
    pub on_return: OnReturn,
    /// How long a pod stays ready after its node has become Unknown. `None` is as in Kubernetes: until the grace period ends.
    pub not_ready_after: Option<Duration>,
}

impl Policy {
    /// The policy with the valid annotations of a namespace, a workload or a pod in place of its own values.
    pub fn with(self, object: &ObjectMeta) -> Policy {
        Policy {
            on_loss: annotation(object, ON_LOSS).and_then(on_loss).unwrap_or(self.on_loss),
            when_full: annotation(object, WHEN_FULL).and_then(when_full).unwrap_or(self.when_full),
            on_return: annotation(object, ON_RETURN).and_then(on_return).unwrap_or(self.on_return),
            not_ready_after: annotation(object, NOT_READY_AFTER).and_then(delay).or(self.not_ready_after),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct ClusterPolicy {
    pub for_pods: Policy,
    pub settle: Duration,
    pub moves_per_minute: u32,
    pub machines_per_minute: usize,
    pub has_disruption_budget: bool,
    pub evacuates_on_bad_links: bool,
}

impl ClusterPolicy {
    /// The defaults are the same as in `crds.yaml`, for a cluster without a ZonePolicy.
    pub fn of(spec: &ZonePolicySpec) -> ClusterPolicy {
        ClusterPolicy {
            for_pods: Policy {
                on_loss: spec.on_loss.as_deref().and_then(on_loss).unwrap_or(OnLoss::ReplaceAfter(Duration::ZERO)),
                when_full: spec.when_full.as_deref().and_then(when_full).unwrap_or(WhenFull::PreemptLater),
                on_return: spec.on_return.as_deref().and_then(on_return).unwrap_or(OnReturn::Move),
                not_ready_after: spec.not_ready_after.as_deref().and_then(delay),
            },
            settle: Duration::from_secs(spec.settle_seconds.unwrap_or(30).into()),
            moves_per_minute: spec.moves_per_minute.unwrap_or(60),
            machines_per_minute: spec.machines_per_minute.unwrap_or(20) as usize,
            has_disruption_budget: spec.disruption_budget.unwrap_or(true),
            evacuates_on_bad_links: spec.evacuate_on_bad_links.unwrap_or(true),
        }
    }
}

/// The keys of those that the object has.
pub fn policy_annotations(object: &ObjectMeta) -> Vec<&'static str> {
    [ON_LOSS, WHEN_FULL, ON_RETURN, NOT_READY_AFTER].into_iter().filter(|key| annotation(object, key).is_some()).collect()
}

/// A message for each annotation whose value means nothing.
pub fn problems(object: &ObjectMeta) -> Vec<String> {
    type IsValid = fn(&str) -> bool;
    let rules: [(&str, IsValid, &str); 4] = [
        (ON_LOSS, |text| on_loss(text).is_some(), "replace, hold, or a time such as 10m"),
        (WHEN_FULL, |text| when_full(text).is_some(), "preempt, preempt-later or wait"),
        (ON_RETURN, |text| on_return(text).is_some(), "move or stay"),
        (NOT_READY_AFTER, |text| delay(text).is_some(), "a time such as 5s"),
    ];
    let mut problems = Vec::new();
    for (key, is_valid, expected) in rules {
        if let Some(text) = annotation(object, key)
            && !is_valid(text)
        {
            let text: String = text.chars().take(40).collect();
            problems.push(format!("The annotation {key} has no effect: {text:?} must be {expected}"));
        }
    }
    problems
}

/// Whether somebody has said how long the pod stays on an unreachable node. Without its template, a user's 300 s cannot be told
/// from the default that admission adds.
pub fn has_own_toleration(of_pod: &[Toleration], of_template: &[Toleration]) -> bool {
    let taint = Taint { key: UNREACHABLE.to_owned(), effect: "NoExecute".to_owned(), ..Taint::default() };
    let taint = nodes::Taint::new(&taint);
    let applies = |toleration: &&Toleration| {
        let Some(taint) = &taint else { return false };
        nodes::Toleration::new(toleration).is_some_and(|toleration| toleration.tolerates(taint))
    };
    let seconds: Vec<Option<i64>> = of_pod.iter().filter(applies).map(|toleration| toleration.toleration_seconds).collect();
    seconds != [Some(ADMITTED_TOLERATION_SECONDS)] || of_template.iter().any(|toleration| applies(&toleration))
}

/// What happens now to a pod on a node that is Unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Replace,
    /// It stays, even if its toleration has ended.
    Hold,
    /// It goes when its toleration ends.
    AsInKubernetes,
}

#[derive(Clone, Copy, Debug)]
pub struct PodOnSilentNode {
    pub on_loss: OnLoss,
    pub has_own_toleration: bool,
    /// A machine that is only cut off keeps running its pods, so this is false for a pod that must not run twice.
    pub is_replaceable: bool,
    /// The loss of its machine has been confirmed for long enough.
    pub is_due: bool,
    pub is_zone_down: bool,
    pub silent_for: Duration,
}

impl PodOnSilentNode {
    pub fn fate(self) -> Fate {
        match self.on_loss {
            _ if self.has_own_toleration => Fate::AsInKubernetes,
            OnLoss::ReplaceAfter(wait) if self.silent_for >= wait && self.is_replaceable && self.is_due => Fate::Replace,
            OnLoss::ReplaceAfter(wait) if self.silent_for >= wait => Fate::AsInKubernetes,
            // A zone is expected to return. A single machine often does not.
            OnLoss::ReplaceAfter(_) | OnLoss::Hold if self.is_zone_down => Fate::Hold,
            OnLoss::ReplaceAfter(_) | OnLoss::Hold => Fate::AsInKubernetes,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn annotated(annotations: Value) -> ObjectMeta {
        serde_json::from_value(json!({ "annotations": annotations })).unwrap()
    }

    #[test]
    fn the_nearest_valid_annotation_counts() {
        let cluster = ClusterPolicy::of(&ZonePolicySpec { on_return: Some("stay".to_owned()), ..ZonePolicySpec::default() });
        let namespace = annotated(json!({ ON_LOSS: "hold", WHEN_FULL: "wait" }));
        let workload =
            annotated(json!({ ON_LOSS: " 1m30s\n", WHEN_FULL: "sometimes", ON_RETURN: "Move", NOT_READY_AFTER: "0s" }));
        let on_loss = OnLoss::ReplaceAfter(Duration::from_secs(90));
        let expected =
            Policy { on_loss, when_full: WhenFull::Wait, on_return: OnReturn::Move, not_ready_after: Some(Duration::ZERO) };
        assert_eq!(cluster.for_pods.with(&namespace).with(&workload), expected);
        let problem =
            r#"The annotation trireme.io/when-zones-are-full has no effect: "sometimes" must be preempt, preempt-later or wait"#;
        assert_eq!(problems(&workload), [problem]);
        for invalid in ["", "-1s", "10", "99999999999h"] {
            assert_eq!(problems(&annotated(json!({ ON_LOSS: invalid }))).len(), 1, "{invalid:?}");
        }
    }

    #[test]
    fn only_the_toleration_of_admission_is_not_the_users() {
        let seconds = |seconds: i64| json!({ "key": UNREACHABLE, "operator": "Exists", "tolerationSeconds": seconds });
        let other = json!({ "key": "gpu", "operator": "Exists" });
        for (of_pod, of_template, expected) in [
            (json!([seconds(300)]), json!([]), false),
            (json!([other, seconds(300)]), json!([other]), false),
            (json!([seconds(300)]), json!([seconds(300)]), true),
            (json!([seconds(60)]), json!([]), true),
            (json!([seconds(300), { "operator": "Exists" }]), json!([]), true),
        ] {
            let parse = |list: &Value| serde_json::from_value::<Vec<Toleration>>(list.clone()).unwrap();
            assert_eq!(has_own_toleration(&parse(&of_pod), &parse(&of_template)), expected, "{of_pod} {of_template}");
        }
    }

    #[test]
    fn a_pod_is_replaced_only_if_everything_allows_it() {
        let after = |seconds| OnLoss::ReplaceAfter(Duration::from_secs(seconds));
        let silent_for = Duration::from_secs(10);
        let usual = PodOnSilentNode {
            on_loss: after(0),
            has_own_toleration: false,
            is_replaceable: true,
            is_due: true,
            is_zone_down: true,
            silent_for,
        };
        for (pod, expected) in [
            (usual, Fate::Replace),
            (PodOnSilentNode { on_loss: after(10), ..usual }, Fate::Replace),
            (PodOnSilentNode { on_loss: after(11), ..usual }, Fate::Hold),
            (PodOnSilentNode { on_loss: OnLoss::Hold, is_replaceable: false, ..usual }, Fate::Hold),
            (PodOnSilentNode { on_loss: OnLoss::Hold, has_own_toleration: true, ..usual }, Fate::AsInKubernetes),
            (PodOnSilentNode { has_own_toleration: true, ..usual }, Fate::AsInKubernetes),
            (PodOnSilentNode { is_replaceable: false, ..usual }, Fate::AsInKubernetes),
            (PodOnSilentNode { is_due: false, ..usual }, Fate::AsInKubernetes),
            (PodOnSilentNode { is_zone_down: false, ..usual }, Fate::Replace),
            (PodOnSilentNode { on_loss: OnLoss::Hold, is_zone_down: false, ..usual }, Fate::AsInKubernetes),
        ] {
            assert_eq!(pod.fate(), expected, "{pod:?}");
        }
    }
}
