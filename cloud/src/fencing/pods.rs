//! Finds the nodes that have a pod whose replacement waits until the machine is off.

use std::{collections::HashMap, sync::Arc};

use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet};
use trireme_controlloop::{
    Informer, ObjectKey,
    meta::{controller_of, is_deleting, namespace},
};
use trireme_placement::{pod_summary::PodSummary, single_writer::must_not_run_twice};

use crate::context::{Cloud, is_workload, node_of};

/// What the pods of one node mean for its fencing.
#[derive(Debug, Default)]
pub struct NodePods {
    /// A pod that must not run twice, and could run elsewhere.
    pub waiting: Option<ObjectKey>,
    /// A stateful pod among the waiting pods. Self-fencing stops only these, because a node does not know the strategy of a
    /// Deployment.
    pub waiting_stateful: Option<ObjectKey>,
    pub has_terminating: bool,
}

pub struct Owners {
    replica_sets: Arc<Informer<ReplicaSet>>,
    deployments: Arc<Informer<Deployment>>,
}

impl Owners {
    pub async fn watch(cloud: &Cloud) -> Self {
        let owners = Self { replica_sets: cloud.config.informers.get(), deployments: cloud.config.informers.get() };
        tokio::join!(owners.replica_sets.synced(), owners.deployments.synced(), cloud.claims.synced());
        owners
    }

    /// Visits every pod of the cluster.
    pub fn survey<'a>(&self, cloud: &Cloud, nodes: impl Iterator<Item = &'a str>) -> HashMap<&'a str, NodePods> {
        let mut by_node: HashMap<&str, NodePods> = nodes.map(|node| (node, NodePods::default())).collect();
        for pod in cloud.pods.list() {
            let Some(found) = node_of(&pod).and_then(|node| by_node.get_mut(node)) else { continue };
            found.has_terminating |= is_deleting(&pod.metadata) && pod.metadata.deletion_grace_period_seconds != Some(0);
            if is_workload(&pod) && self.replacement_must_wait(&pod) && !cloud.has_local_volume(&pod) {
                found.waiting.get_or_insert_with(|| ObjectKey::of(&*pod));
                if must_not_run_twice(&pod, None) {
                    found.waiting_stateful.get_or_insert_with(|| ObjectKey::of(&*pod));
                }
            }
        }
        by_node
    }

    fn replacement_must_wait(&self, pod: &PodSummary) -> bool {
        // Nothing would replace a pod without an owner.
        controller_of(&pod.metadata).is_some() && must_not_run_twice(pod, self.deployment(pod).as_deref())
    }

    fn deployment(&self, pod: &PodSummary) -> Option<Arc<Deployment>> {
        let namespace = namespace(&pod.metadata);
        let set = controller_of(&pod.metadata).filter(|owner| owner.kind == "ReplicaSet")?;
        let set = self.replica_sets.get(&ObjectKey::new(namespace, &set.name))?;
        self.deployments.get(&ObjectKey::new(namespace, &controller_of(&set.metadata)?.name))
    }
}
