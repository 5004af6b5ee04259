//! The content of one node's `PeerSlice`. No I/O.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use serde_json::json;
use trireme_placement::{pod_summary::PodSummary, traffic::PeerGroup};

/// Leaves room in an object of 1.5 MiB. 250 pods with the labels of a chart need a tenth of it.
pub const GROUPS_LIMIT_BYTES: usize = 1024 * 1024;

#[derive(Debug, Default)]
pub struct Groups {
    pub listed: Vec<PeerGroup>,
    /// The pods with the largest labels, if not all fit.
    pub left_out: Vec<Arc<PodSummary>>,
}

pub fn groups(mut pods: Vec<Arc<PodSummary>>) -> Groups {
    // A pod whose node has lost it may show an address that a newer pod has now.
    pods.sort_by_key(|pod| pod.metadata.creation_timestamp.as_ref().map(|created| created.0));
    let mut owners: BTreeMap<IpAddr, (PeerGroup, Arc<PodSummary>)> = BTreeMap::new();
    for pod in pods {
        let mut group = PeerGroup::of(&pod);
        for address in std::mem::take(&mut group.addresses) {
            owners.insert(address, (group.clone(), pod.clone()));
        }
    }
    let mut members: BTreeMap<PeerGroup, (Vec<IpAddr>, Vec<Arc<PodSummary>>)> = BTreeMap::new();
    for (address, (group, pod)) in owners {
        let (addresses, pods) = members.entry(group).or_default();
        addresses.push(address);
        pods.push(pod);
    }
    let mut sized = Vec::new();
    for (group, (addresses, pods)) in members {
        let group = PeerGroup { addresses, ..group };
        sized.push((json!(group).to_string().len(), group, pods));
    }
    sized.sort_by_key(|(bytes, ..)| *bytes);
    let mut groups = Groups::default();
    let mut total_bytes = 0;
    for (bytes, group, pods) in sized {
        total_bytes += bytes;
        if total_bytes <= GROUPS_LIMIT_BYTES {
            groups.listed.push(group);
        } else {
            groups.left_out.extend(pods);
        }
    }
    groups.listed.sort();
    groups
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::testing::with;

    fn pod(name: &str, address: &str, more: Value) -> Arc<PodSummary> {
        let metadata =
            json!({ "namespace": "n", "name": name, "labels": { "app": "web" }, "creationTimestamp": "2026-01-01T00:00:00Z" });
        let pod = json!({ "metadata": metadata, "spec": { "containers": [] }, "status": { "podIPs": [{ "ip": address }] } });
        Arc::new(serde_json::from_value(with(pod, more)).unwrap())
    }

    #[test]
    fn an_address_belongs_to_its_newest_running_pod() {
        let newer = json!({ "metadata": { "labels": { "app": "db" }, "creationTimestamp": "2026-01-02T00:00:00Z" } });
        let pods = vec![
            pod("newer", "10.0.0.3", newer),
            pod("a", "10.0.0.1", json!({})),
            pod("b", "10.0.0.2", json!({})),
            pod("lost", "10.0.0.3", json!({})),
            pod("done", "10.0.0.4", json!({ "status": { "phase": "Succeeded" } })),
            pod("host", "192.0.2.1", json!({ "spec": { "hostNetwork": true } })),
        ];
        let expected = json!([
            { "namespace": "n", "labels": { "app": "db" }, "addresses": ["10.0.0.3"] },
            { "namespace": "n", "labels": { "app": "web" }, "addresses": ["10.0.0.1", "10.0.0.2"] },
        ]);
        assert_eq!(json!(groups(pods).listed), expected);
    }

    #[test]
    fn huge_labels_keep_only_their_own_pod_out() {
        let labels: BTreeMap<String, String> = (0..20_000).map(|number| (format!("key-{number}"), "v".repeat(60))).collect();
        let huge = pod("huge", "10.0.0.1", json!({ "metadata": { "labels": labels } }));
        let Groups { listed, left_out } = groups(vec![huge.clone(), pod("small", "10.0.0.2", json!({}))]);
        assert_eq!(json!(listed), json!([{ "namespace": "n", "labels": { "app": "web" }, "addresses": ["10.0.0.2"] }]));
        assert_eq!(left_out, [huge]);
    }
}
