//! The capacity reports of the cluster, of a namespace and of a node. All three come from one throttled pass over the pods, so a
//! user who may read only one namespace cannot make a master visit all pods again and again.

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use k8s_openapi::api::core::v1::{Node, Pod};
use parking_lot::Mutex;
use trireme_apiserver::ConsoleView;
use trireme_kinds::status::Status;
use trireme_placement::zones::Zone;

use crate::{
    capacity::{Allocation, ClusterCapacity, NodeCapacity, PodAllocation, PodResources, pods_by_node},
    objects::{Summaries, cached, find, list},
    shared_report::{SharedReport, on_own_thread, to_json},
};

/// A pass decodes whole pods, but only the pods that have changed. It takes at most a twentieth of a core.
const LIFETIME_FACTOR: u32 = 20;

/// Where a pass reads the cluster.
pub trait CapacitySource: Send + 'static {
    /// Brings the summaries up to date, and returns the zones.
    fn read(&self, nodes: &mut Summaries<NodeCapacity>, pods: &mut Summaries<PodAllocation>) -> Vec<Zone>;
}

impl CapacitySource for ConsoleView {
    fn read(&self, nodes: &mut Summaries<NodeCapacity>, pods: &mut Summaries<PodAllocation>) -> Vec<Zone> {
        nodes.update_from_cache(&cached::<Node>(self), NodeCapacity::of);
        pods.update_from_cache(&cached::<Pod>(self), PodAllocation::of);
        list(self)
    }
}

/// The result of one pass.
struct CapacitySnapshot {
    cluster_json: Bytes,
    by_namespace: HashMap<String, Allocation>,
    pods_by_node: HashMap<String, Vec<String>>,
}

pub struct CapacityReports {
    summaries: Arc<Mutex<(Summaries<NodeCapacity>, Summaries<PodAllocation>)>>,
    latest: SharedReport<Arc<CapacitySnapshot>>,
}

impl CapacityReports {
    pub fn new() -> Self {
        Self { summaries: Arc::default(), latest: SharedReport::new(LIFETIME_FACTOR) }
    }

    pub async fn for_cluster(&self, source: impl CapacitySource) -> Result<Bytes, Status> {
        Ok(self.snapshot(source).await?.cluster_json.clone())
    }

    pub async fn for_namespace(&self, source: impl CapacitySource, namespace: &str) -> Result<Bytes, Status> {
        let snapshot = self.snapshot(source).await?;
        to_json(&snapshot.by_namespace.get(namespace).copied().unwrap_or_default())
    }

    /// The resources of each pod on the node.
    pub async fn for_node(&self, view: ConsoleView, node: String) -> Result<Bytes, Status> {
        let snapshot = self.snapshot(view.clone()).await?;
        on_own_thread(move || {
            let objects = cached::<Pod>(&view);
            let mut on_node = Vec::new();
            for path in snapshot.pods_by_node.get(&node).into_iter().flatten() {
                on_node.extend(find(&objects, path).and_then(PodResources::of));
            }
            to_json(&on_node)
        })
        .await
    }

    async fn snapshot(&self, source: impl CapacitySource) -> Result<Arc<CapacitySnapshot>, Status> {
        let summaries = self.summaries.clone();
        let pass = on_own_thread(move || {
            let (nodes, pods) = &mut *summaries.lock();
            let zones = source.read(nodes, pods);
            let cluster = ClusterCapacity::new(&zones, nodes, pods);
            Ok(Arc::new(CapacitySnapshot {
                cluster_json: to_json(&cluster)?,
                by_namespace: cluster.by_namespace(),
                pods_by_node: pods_by_node(pods),
            }))
        });
        self.latest.get(pass).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use serde_json::{Value, json};

    use super::*;
    use crate::objects::summaries;

    /// A cluster with one pod, in the namespace `shop`.
    #[derive(Clone, Default)]
    struct CountedSource(Arc<AtomicUsize>);

    impl CapacitySource for CountedSource {
        fn read(&self, _: &mut Summaries<NodeCapacity>, pods: &mut Summaries<PodAllocation>) -> Vec<Zone> {
            self.0.fetch_add(1, Ordering::SeqCst);
            let pod = json!({ "metadata": {}, "spec": { "nodeName": "a", "containers": [] } });
            *pods = summaries(vec![("shop/web".to_owned(), pod)], PodAllocation::of);
            Vec::new()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn requests_for_any_namespaces_share_one_pass_over_the_pods() {
        let source = CountedSource::default();
        let reports = CapacityReports::new();
        for (namespace, pods) in [("shop", 1), ("other", 0), ("", 0), ("shop", 1)] {
            let report = reports.for_namespace(source.clone(), namespace).await.unwrap();
            assert_eq!(serde_json::from_slice::<Value>(&report).unwrap()["requests"]["pods"], pods, "{namespace}");
        }
        reports.for_cluster(source.clone()).await.unwrap();
        assert_eq!(source.0.load(Ordering::SeqCst), 1);
    }
}
