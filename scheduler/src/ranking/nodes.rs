//! The ranking of all nodes for one shape.

use std::{cmp::Reverse, collections::BTreeSet, sync::Arc};

use rand::{RngExt, rngs::StdRng};

use super::{
    buckets::{Buckets, Member, Traits},
    scores::{Feasible, shared_scores},
};
use crate::{
    cluster::Cluster,
    diagnosis::{Diagnosis, PreemptionError},
    journal::NodeChange,
    node::NodeIndex,
    plugins::{self, DeviceFilter, node_filters},
    pod::PodInfo,
    preemption::{PreemptionPlan, VictimSearch},
    rejection::{Rejection, RejectionCode},
    tallies::{Tallies, domains::DomainCache, rule::Rule},
};

#[derive(Debug)]
pub struct Ranking {
    /// The latest pod of this shape. It is not nominated for a node while the ranking is used.
    pod: Arc<PodInfo>,
    tallies: Tallies,
    /// The device filter of the latest pod.
    devices: Option<DeviceFilter>,
    /// The version of the shared pools for which the pod can only get devices of single nodes.
    shared_pools_version: u64,
    /// The nodes for which the latest pod had no steps left to search devices. The next pod goes on with them.
    unsearched: Vec<NodeIndex>,
    buckets: Buckets,
    /// What the last preemption for this shape has found out, as far as it is still true.
    search: Option<VictimSearch>,
    /// Up to where the cluster's journal is applied.
    position: u64,
}

impl Ranking {
    pub(super) fn new(
        pod: &Arc<PodInfo>,
        rules: Vec<Rule>,
        devices: Option<DeviceFilter>,
        cluster: &Cluster,
        cache: &mut DomainCache,
        rng: &mut StdRng,
    ) -> Self {
        let tallies = Tallies::new(rules, pod, cluster, cache);
        let position = cluster.journal.end();
        let mut ranking = Self {
            pod: Arc::clone(pod),
            tallies,
            devices,
            shared_pools_version: cluster.devices().inventory.shared_version,
            unsearched: Vec::new(),
            buckets: Buckets::default(),
            search: None,
            position,
        };
        for (index, ..) in cluster.nodes() {
            ranking.rank_node(index, cluster, rng);
        }
        ranking
    }

    pub(super) fn can_catch_up(&self, cluster: &Cluster) -> bool {
        self.tallies.can_follow(&cluster.journal, self.position)
            && (self.devices.is_none() || self.shared_pools_version == cluster.devices().inventory.shared_version)
    }

    /// Whether the pod's shape differs from this one at most in the pods that its rules count.
    pub(super) fn can_serve(&self, pod: &PodInfo, rules: &[Rule], devices: Option<&DeviceFilter>) -> bool {
        self.tallies.0.len() == rules.len()
            && self.pod.needs() == pod.needs()
            && self.devices.as_ref().map(|own| own.demand().shape()) == devices.map(|other| other.demand().shape())
            && self.tallies.0.iter().zip(rules).all(|(tally, rule)| tally.rule.is_like(rule))
    }

    pub(super) fn counts_the_pods_of(&self, rules: &[Rule]) -> bool {
        self.tallies.0.iter().zip(rules).all(|(tally, rule)| tally.rule.pods == rule.pods)
    }

    /// About how many nodes move if the rules count other pods.
    pub(super) fn counted_nodes(&self) -> usize {
        self.tallies.0.iter().map(|tally| tally.nodes().len()).max().unwrap_or(0)
    }

    /// Makes this the current ranking for a pod that it [can serve](Self::can_serve).
    ///
    /// The tallies first follow the journal. Each rule that counts different pods for this pod is then counted again. Only the
    /// nodes that either step has touched are ranked again. The results of the last preemption are dropped if a filter's counts
    /// have changed, because that can affect every node.
    pub(super) fn update(
        &mut self,
        pod: &Arc<PodInfo>,
        rules: Vec<Rule>,
        devices: Option<DeviceFilter>,
        cluster: &Cluster,
        rng: &mut StdRng,
    ) {
        self.pod = Arc::clone(pod);
        self.devices = devices;
        let mut changed = std::mem::take(&mut self.unsearched);
        for (node, change) in cluster.journal.since(self.position) {
            if matches!(change, NodeChange::Devices) && self.devices.is_none() {
                continue;
            }
            let affects_other_nodes = self.tallies.follow(change, *node, pod, cluster);
            changed.push(*node);
            if affects_other_nodes {
                self.search = None;
            }
        }
        self.position = cluster.journal.end();
        for (tally, rule) in self.tallies.0.iter_mut().zip(rules).filter(|(tally, rule)| tally.rule.pods != rule.pods) {
            if rule.effect.is_filter() {
                self.search = None;
            }
            changed.extend(tally.nodes());
            tally.count_instead(rule.pods, pod, cluster);
            changed.extend(tally.nodes());
        }
        changed.sort_unstable();
        changed.dedup();
        for index in changed {
            self.rank_node(index, cluster, rng);
        }
    }

    fn rank_node(&mut self, index: NodeIndex, cluster: &Cluster, rng: &mut StdRng) {
        let Some((node, spec)) = cluster.node(index) else { return };
        let pod = &*self.pod;
        let key = plugins::check_alone(pod, node, spec, cluster).map(|()| Traits {
            untolerated_preferences: node_filters::untolerated_preferences(pod, spec),
            preferred_affinity: node_filters::preferred_affinity(pod, &node.name, spec),
            cells: self.tallies.cells(index),
            devices: self.devices.as_ref().map_or(Ok(0), |devices| devices.check(&node.name, spec, cluster.devices())),
        });
        if key.is_ok() && self.devices.as_ref().is_some_and(DeviceFilter::is_out_of_steps) {
            self.unsearched.push(index);
        }
        let score = if key.is_ok() { plugins::score_alone(pod, node, spec, cluster) } else { 0 };
        self.buckets.insert(key, Member { score: Reverse(score), tie_breaker: rng.random(), node: index });
        if let Some(search) = &mut self.search {
            search.forget(index);
        }
    }

    /// Runs the remaining filters, and passes the buckets that they reject to `reject`. Returns the others with their scores.
    fn evaluate(&self, mut reject: impl FnMut(&Rejection, &BTreeSet<Member>)) -> Vec<(Feasible<'_>, i64)> {
        let mut feasible = Vec::new();
        for (key, members) in self.buckets.iter() {
            match key.as_ref().map(|traits| (traits, self.tallies.check(&traits.cells))) {
                Ok((Traits { devices: Err(rejection), .. }, Ok(()))) => reject(rejection, members),
                Ok((traits, Ok(()))) => feasible.push((traits, members)),
                Ok((_, Err(rejection))) => reject(&rejection, members),
                Err(rejection) => reject(rejection, members),
            }
        }
        let scores = shared_scores(&feasible, &self.tallies, &self.pod.profile.weights);
        feasible.into_iter().zip(scores).collect()
    }

    /// Whether a filter has failed on some node. The error's text may refer to another pod of this shape.
    pub fn has_error(&self) -> bool {
        if self.devices.is_none() {
            return false;
        }
        self.buckets.iter().any(|(key, _)| match key {
            Ok(Traits { devices: Err(rejection), .. }) => rejection.code == RejectionCode::Error,
            _ => false,
        })
    }

    /// One of the nodes with the highest score, if any is feasible.
    pub fn best_node(&self) -> Option<NodeIndex> {
        let heads = self.evaluate(|_, _| {}).into_iter().filter_map(|((_, members), shared)| {
            members.first().map(|head| Member { score: Reverse(head.score.0 + shared), ..*head })
        });
        heads.min().map(|best| best.node)
    }

    pub fn diagnosis(&self, cluster: &Cluster) -> Diagnosis {
        let mut diagnosis = Diagnosis::new(cluster.node_count());
        self.evaluate(|rejection, members| diagnosis.add_rejections(rejection, members.len()));
        diagnosis
    }

    /// The score or the rejection of every node, in any order.
    pub fn results(&self) -> Vec<(NodeIndex, Result<i64, Rejection>)> {
        let mut results = Vec::new();
        let feasible =
            self.evaluate(|rejection, members| results.extend(members.iter().map(|it| (it.node, Err(rejection.clone())))));
        for ((_, members), shared) in feasible {
            results.extend(members.iter().map(|member| (member.node, Ok(member.score.0 + shared))));
        }
        results
    }

    /// See [`VictimSearch::find_plan`].
    pub fn find_plan(&mut self, cluster: &mut Cluster) -> Result<PreemptionPlan, PreemptionError> {
        let search = self.search.get_or_insert_with(|| VictimSearch::among(cluster.nodes().map(|(index, ..)| index), cluster));
        search.find_plan(&self.pod, &mut self.tallies, cluster)
    }
}
