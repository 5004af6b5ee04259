//! The heartbeat: a Lease in `kube-node-lease`, named after the node (KEP-589).

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::{
    api::coordination::v1::{Lease, LeaseSpec},
    apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta, OwnerReference},
};
use kube::{
    Client, Resource,
    api::{Patch, PatchParams, PostParams},
    core::{Request, request},
};
use serde_json::json;
use trireme_controlloop::{client::Heartbeat, error::is_not_found};
use trireme_placement::zones::NODE_LEASE_NAMESPACE;

use crate::config::NodeAgentConfig;

/// At how many moments of each interval the nodes renew their Leases. By default, that is once a second. A Raft entry costs
/// the masters more than several renewals in it.
const SLOTS_PER_INTERVAL: u32 = 10;

/// Renews the node's Lease with the time `now`. Creates the Lease if it does not exist.
pub async fn renew(client: &Client, config: &NodeAgentConfig, node_uid: Option<&str>, now: Timestamp) -> Result<(), kube::Error> {
    let leases = Request::new(Lease::url_path(&(), Some(NODE_LEASE_NAMESPACE)));
    let wanted = lease(config, node_uid, now);
    let mut patch = json!({ "spec": wanted.spec });
    if let Some(owners) = &wanted.metadata.owner_references {
        // A Node that was deleted and registered again has a new uid. With the old uid as owner, the Lease would be
        // garbage-collected.
        patch["metadata"] = json!({ "ownerReferences": owners });
    }
    match send(client, leases.patch(&config.name, &PatchParams::default(), &Patch::Merge(&patch))).await {
        Err(error) if is_not_found(&error) => {
            let body = serde_json::to_vec(&wanted).map_err(kube::Error::SerdeError)?;
            send(client, leases.create(&PostParams::default(), body)).await
        }
        result => result,
    }
}

async fn send(client: &Client, request: Result<http::Request<Vec<u8>>, request::Error>) -> Result<(), kube::Error> {
    let mut request = request.map_err(kube::Error::BuildRequest)?;
    request.extensions_mut().insert(Heartbeat);
    client.request_text(request).await.map(drop)
}

/// The time until the next renewal: the interval, rounded down to a moment that all nodes share. The masters then write the
/// heartbeats of many nodes in one round of consensus, instead of a round for each.
pub fn pause(interval: Duration, now: Timestamp) -> Duration {
    let since_slot = now.as_duration().unsigned_abs().as_nanos().checked_rem((interval / SLOTS_PER_INTERVAL).as_nanos());
    interval - Duration::from_nanos(since_slot.and_then(|nanos| nanos.try_into().ok()).unwrap_or(0))
}

fn duration_seconds(config: &NodeAgentConfig) -> i32 {
    i32::try_from(config.lease_duration.as_secs()).unwrap_or(i32::MAX)
}

fn lease(config: &NodeAgentConfig, node_uid: Option<&str>, now: Timestamp) -> Lease {
    let owner = node_uid.map(|uid| OwnerReference {
        api_version: "v1".to_owned(),
        kind: "Node".to_owned(),
        name: config.name.clone(),
        uid: uid.to_owned(),
        ..OwnerReference::default()
    });
    Lease {
        metadata: ObjectMeta {
            name: Some(config.name.clone()),
            namespace: Some(NODE_LEASE_NAMESPACE.to_owned()),
            owner_references: owner.map(|owner| vec![owner]),
            ..ObjectMeta::default()
        },
        spec: Some(LeaseSpec {
            holder_identity: Some(config.name.clone()),
            lease_duration_seconds: Some(duration_seconds(config)),
            renew_time: Some(MicroTime(now)),
            ..LeaseSpec::default()
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_renew_at_shared_moments_and_never_late() {
        let next =
            |millis| millis + pause(Duration::from_secs(10), Timestamp::from_millisecond(millis).unwrap()).as_millis() as i64;
        assert_eq!([1_000, 1_003, 1_999, 2_000].map(next), [11_000, 11_000, 11_000, 12_000]);
        assert_eq!(pause(Duration::ZERO, Timestamp::UNIX_EPOCH), Duration::ZERO);
    }

    #[test]
    fn the_lease_belongs_to_the_node() {
        let config = NodeAgentConfig::new("n1", "10.0.0.1".parse().unwrap());
        let lease = lease(&config, Some("u1"), Timestamp::UNIX_EPOCH);
        let owners = lease.metadata.owner_references.unwrap();
        assert_eq!((owners[0].kind.as_str(), owners[0].uid.as_str()), ("Node", "u1"));
        assert_eq!(lease.spec.unwrap().lease_duration_seconds, Some(40));
    }
}
