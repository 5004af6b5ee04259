//! Decides which pods of a StatefulSet to create and to delete next. No I/O. The work is proportional to the pods that exist, not
//! to `replicas`.

use std::{collections::BTreeSet, ops::Range};

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::{RollingUpdateStatefulSetStrategy, StatefulSetSpec};
use trireme_controlloop::meta::is_deleting;

use super::identity::{Members, Ordinal, wanted_ordinals};
use crate::{
    common::{
        int_or_percent::{Rounding, scaled},
        pod_status,
    },
    pod_control::{BURST_PODS, revision_history::revision_of, status_count},
};

/// One set and its pods at one moment.
pub struct Observed<'a> {
    pub spec: &'a StatefulSetSpec,
    pub members: &'a Members,
    /// The revision that all pods had before the update began.
    pub current_revision: &'a str,
    /// The revision of the set's template.
    pub update_revision: &'a str,
    pub now: Timestamp,
}

#[derive(Debug, Default)]
pub struct Plan {
    pub create: Vec<Ordinal>,
    /// New pods below this ordinal get the current revision, all others the update revision.
    pub first_updated: Ordinal,
    pub delete: BTreeSet<Ordinal>,
    /// Whether the surplus pods have to wait for a wanted one.
    pub is_scale_down_blocked: bool,
}

impl Observed<'_> {
    pub fn plan(&self) -> Plan {
        let mut plan =
            if self.spec.pod_management_policy.as_deref() == Some("Parallel") { self.in_parallel() } else { self.in_order() };
        plan.delete = plan.delete.into_iter().rev().filter(|ordinal| !self.is_terminating(*ordinal)).take(BURST_PODS).collect();
        plan.first_updated = match self.rolling_update() {
            // Without a partition, Kubernetes keeps the revision of the ordinals that the update has not reached.
            None if self.is_rolling() => self.wanted().start + Ordinal::from(self.replicas_of(self.current_revision)),
            _ => self.updatable().start,
        };
        plan
    }

    /// Whether the controller replaces outdated pods.
    pub fn is_rolling(&self) -> bool {
        self.spec.update_strategy.as_ref().and_then(|strategy| strategy.type_.as_deref()) != Some("OnDelete")
    }

    pub fn replicas_of(&self, revision: &str) -> i32 {
        status_count(self.members.values().filter(|pod| !is_deleting(&pod.metadata) && revision_of(pod) == revision).count())
    }

    /// One step at a time: scale up from the lowest ordinal, then scale down from the highest, then update.
    fn in_order(&self) -> Plan {
        let mut plan = Plan::default();
        if let Some(first) = self.wanted().find(|ordinal| !self.is_available(*ordinal)) {
            plan.is_scale_down_blocked = true;
            match self.members.get(&first) {
                None => plan.create.push(first),
                Some(pod) if pod_status::is_finished(pod) => {
                    plan.delete.insert(first);
                }
                Some(_) => {}
            }
        } else if let Some(last) = self.surplus().last() {
            if self.is_available(last) || self.surplus().find(|ordinal| !self.is_available(*ordinal)) == Some(last) {
                plan.delete.insert(last);
            }
        } else {
            plan.delete.extend(self.to_update());
        }
        plan
    }

    fn in_parallel(&self) -> Plan {
        let finished = self.members.iter().filter(|(_, pod)| pod_status::is_finished(pod)).map(|(ordinal, _)| *ordinal);
        Plan {
            create: self.wanted().filter(|ordinal| !self.members.contains_key(ordinal)).take(BURST_PODS).collect(),
            delete: finished.chain(self.surplus()).chain(self.to_update()).collect(),
            ..Plan::default()
        }
    }

    /// The outdated pods that may be replaced now, from the highest ordinal down.
    fn to_update(&self) -> Vec<Ordinal> {
        if !self.is_rolling() {
            return Vec::new();
        }
        let is_outdated = |ordinal: &Ordinal| {
            self.members.get(ordinal).is_some_and(|pod| !is_deleting(&pod.metadata) && revision_of(pod) != self.update_revision)
        };
        // The API server drops the field unless the feature gate MaxUnavailableStatefulSet is on.
        let Some(limit) = self.rolling_update().and_then(|rolling| rolling.max_unavailable.as_ref()) else {
            let next = self.updatable().rev().find(|ordinal| is_outdated(ordinal) || !self.is_available(*ordinal));
            return next.into_iter().filter(is_outdated).collect();
        };
        let replicas = self.spec.replicas.unwrap_or(1);
        let available =
            status_count(self.members.range(self.wanted()).filter(|(ordinal, _)| self.is_available(**ordinal)).count());
        let allowed = usize::try_from(scaled(limit, replicas, Rounding::Down).max(1) - (replicas - available)).unwrap_or(0);
        self.members.range(self.updatable()).rev().map(|(ordinal, _)| *ordinal).filter(is_outdated).take(allowed).collect()
    }

    fn rolling_update(&self) -> Option<&RollingUpdateStatefulSetStrategy> {
        self.spec.update_strategy.as_ref()?.rolling_update.as_ref()
    }

    fn wanted(&self) -> Range<Ordinal> {
        wanted_ordinals(self.spec)
    }

    /// The wanted ordinals from the partition on. The partition counts from the first ordinal.
    fn updatable(&self) -> Range<Ordinal> {
        let Range { start, end } = self.wanted();
        let partition = self.rolling_update().and_then(|rolling| rolling.partition).unwrap_or(0);
        end.min(start + Ordinal::from(partition))..end
    }

    fn surplus(&self) -> impl Iterator<Item = Ordinal> {
        self.members.keys().copied().filter(|ordinal| !self.wanted().contains(ordinal))
    }

    fn is_terminating(&self, ordinal: Ordinal) -> bool {
        self.members.get(&ordinal).is_some_and(|pod| is_deleting(&pod.metadata))
    }

    fn is_available(&self, ordinal: Ordinal) -> bool {
        let min_ready_seconds = self.spec.min_ready_seconds.unwrap_or(0);
        self.members
            .get(&ordinal)
            .is_some_and(|pod| pod_status::is_active(pod) && pod_status::is_available(pod, min_ready_seconds, self.now))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::{
        pod_control::testing::{NOW, pod_in_state},
        testing::with,
    };

    /// Each case has the pods from ordinal 0 on, with `_` for none, and the steps: `+` creates, `-` deletes.
    fn check(spec: Value, cases: &[(&str, &str)]) {
        let json = with(json!({"replicas": 3, "minReadySeconds": 10}), spec);
        let spec = serde_json::from_value(json.clone()).unwrap();
        for (pods, expected) in cases {
            let present = (0..).zip(pods.split_whitespace()).filter(|(_, state)| *state != "_");
            let members = present.map(|(ordinal, state)| (ordinal, pod_in_state("web", "node", state))).collect();
            let plan =
                Observed { spec: &spec, members: &members, current_revision: "old", update_revision: "new", now: NOW }.plan();
            let created =
                plan.create.iter().map(|each| format!("+{each}{}", if *each < plan.first_updated { ":old" } else { "" }));
            let steps: Vec<String> = created.chain(plan.delete.iter().map(|each| format!("-{each}"))).collect();
            assert_eq!(steps.join(" "), *expected, "{pods} with {json}");
        }
    }

    fn rolling(parameters: Value) -> Value {
        json!({"updateStrategy": {"rollingUpdate": parameters}})
    }

    fn parallel(spec: Value) -> Value {
        with(json!({"podManagementPolicy": "Parallel"}), spec)
    }

    #[test]
    fn an_ordered_set_takes_one_step_at_a_time() {
        let cases = [
            ("", "+0"),
            ("new:unready", ""),
            ("new:just-ready", ""),
            ("new", "+1"),
            ("new _ new", "+1"),
            ("new:terminating", ""),
            ("new new:failed", "-1"),
            ("new new:failed:terminating", ""),
            ("new new new", ""),
            ("new new new new new", "-4"),
            ("new new new new new:terminating", ""),
            ("new:unready new new new", ""),
            ("new new new new new:unready", "-4"),
            ("new new new new:unready new:unready", ""),
            ("old old old old", "-3"),
            ("old old old", "-2"),
            ("old old new:just-ready", ""),
            ("old old new", "-1"),
            ("old:unready old new", ""),
            ("_ old old", "+0"),
        ];
        check(rolling(json!({})), &cases);
        check(json!({"ordinals": {"start": 1}}), &[("new new new", "+3"), ("new new new new", "-0")]);
    }

    #[test]
    fn a_parallel_set_scales_at_once_and_updates_one_by_one() {
        let cases = [
            ("", "+0 +1 +2"),
            ("new:failed _ new:terminating new new", "+1 -0 -3 -4"),
            ("old old old", "-2"),
            ("old old old:terminating", ""),
            ("old old", "+2"),
            ("old old new:unready", ""),
            ("old old:unready new", "-1"),
        ];
        check(parallel(rolling(json!({}))), &cases);
    }

    #[test]
    fn the_strategy_limits_an_update() {
        check(rolling(json!({"partition": 2})), &[("old old old", "-2"), ("old old new", ""), ("old _ new", "+1:old")]);
        check(rolling(json!({"partition": 9, "maxUnavailable": 1})), &[("old old old", ""), ("old old", "+2:old")]);
        check(with(rolling(json!({"partition": 2})), json!({"ordinals": {"start": 1}})), &[("_ old old new", "")]);
        check(rolling(json!({"maxUnavailable": 2})), &[("old old old", "-1 -2"), ("old new new:unready", "")]);
        check(rolling(json!({"maxUnavailable": "1%"})), &[("old old old", "-2")]);
        check(parallel(rolling(json!({"maxUnavailable": "99%"}))), &[("old old new:unready", "-1"), ("old", "+1 +2")]);
        check(json!({"updateStrategy": {"type": "OnDelete"}}), &[("old old old", ""), ("_ old old", "+0")]);
        check(json!({"updateStrategy": {"type": "RollingUpdate"}}), &[("_ old old", "+0:old"), ("old old", "+2")]);
    }

    #[test]
    fn a_huge_set_is_created_in_bursts() {
        let spec = serde_json::from_value(parallel(json!({"replicas": i32::MAX, "ordinals": {"start": i32::MAX}}))).unwrap();
        let observed = Observed { spec: &spec, members: &Members::new(), current_revision: "", update_revision: "", now: NOW };
        assert_eq!(observed.plan().create.len(), BURST_PODS);
    }
}
