//! Requests about the group of masters: its members and its leader.

use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::timeout;
use trireme_etcd::{
    group::NewMember,
    proto::etcdserverpb::{
        MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse, MemberPromoteRequest, MemberRemoveRequest,
        MoveLeaderRequest, StatusRequest, StatusResponse, cluster_client::ClusterClient, maintenance_client::MaintenanceClient,
    },
};
use trireme_transport::dial;

use super::{client::EtcdClient, endpoint::Endpoint};

/// A change waits for a quorum, and sometimes for the election of a leader.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);
const LIST_TIMEOUT: Duration = Duration::from_secs(6);
/// Limits the connection and the response together.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

impl EtcdClient {
    pub async fn list_members(&self, linearizable: bool) -> Result<MemberListResponse> {
        let request = MemberListRequest { linearizable };
        self.request(LIST_TIMEOUT, |channel| async move { ClusterClient::new(channel).member_list(request).await }).await
    }

    /// Adds a member without a vote. The group gives it one when it has caught up, unless it is to stay a learner.
    pub async fn add_member(&self, new: &NewMember, is_learner: bool) -> Result<MemberAddResponse> {
        let request = MemberAddRequest {
            peer_ur_ls: vec![format!("https://{}", new.address)],
            is_learner,
            name: new.name.clone(),
            zone: new.zone.clone(),
        };
        let add = |channel| {
            let request = request.clone();
            async move { ClusterClient::new(channel).member_add(request).await }
        };
        self.request(CHANGE_TIMEOUT, add).await
    }

    pub async fn promote_member(&self, id: u64) -> Result<()> {
        let request = MemberPromoteRequest { id };
        let promote = |channel| async move { ClusterClient::new(channel).member_promote(request).await };
        self.request(CHANGE_TIMEOUT, promote).await.map(drop)
    }

    pub async fn remove_member(&self, id: u64) -> Result<()> {
        let request = MemberRemoveRequest { id };
        let remove = |channel| async move { ClusterClient::new(channel).member_remove(request).await };
        self.request(CHANGE_TIMEOUT, remove).await.map(drop)
    }

    /// Transfers the leadership to the member `target_id`. Only the leader accepts this request.
    pub async fn move_leader(&self, leader: Endpoint, target_id: u64) -> Result<()> {
        let request = MoveLeaderRequest { target_id };
        let transfer = |channel| async move { MaintenanceClient::new(channel).move_leader(request).await };
        self.only(leader).request(CHANGE_TIMEOUT, transfer).await.map(drop)
    }

    /// The status of the master at `address` (`host:port`).
    pub async fn status(&self, address: &str) -> Result<StatusResponse> {
        let asking = async {
            let channel = dial::channel(address, &self.tls).await?;
            Ok(MaintenanceClient::new(channel).status(StatusRequest {}).await?.into_inner())
        };
        timeout(STATUS_TIMEOUT, asking).await.with_context(|| format!("{address} does not respond"))?
    }
}
