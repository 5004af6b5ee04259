//! The console of one master: which report needs which permissions, and where the other masters are.

use std::{collections::VecDeque, net::SocketAddr, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use http::Response;
use k8s_openapi::api::core::v1::{Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod};
use parking_lot::Mutex;
use trireme_apiserver::{Console, ConsoleView, UserInfo};
use trireme_consensus::Consensus;
use trireme_kinds::status::Status;
use trireme_placement::zones::Zone;
use trireme_primitives::clock::Clock;
use trireme_scheduler::risks::{Cluster, Risk};

use crate::{
    bundle::Bundle,
    capacity_reports::CapacityReports,
    map::{Map, NodeSummary, PodPlace},
    objects::{Summaries, cached, decode, find, list, require_list},
    overview::{NAMING_NAMESPACE, Overview},
    page::{self, Settings},
    raft,
    recorder::Recorder,
    shared_report::{SharedReport, on_own_thread, to_json},
};

/// Who may get this may also see the Raft group.
const STATUS_PATH: &str = "/trireme/v1/status";
/// How many addresses of masters are remembered.
const MASTERS_LIMIT: usize = 32;
/// How many risks of a zone are reported.
const RISKS_LIMIT: usize = 500;
/// The map takes at most a tenth of a core, when all pods change all the time.
const MAP_LIFETIME_FACTOR: u32 = 10;
/// The risks decode every pod each time. They take at most a fiftieth of a core.
const RISKS_LIFETIME_FACTOR: u32 = 50;

pub struct MasterConsole {
    name: String,
    cluster_id: String,
    bundle: Bundle,
    consensus: Arc<Consensus>,
    /// Also those that no longer serve, since their pages still run. The one that was seen last is first.
    masters: Mutex<VecDeque<SocketAddr>>,
    recorder: Recorder,
    summaries: Arc<Mutex<(Summaries<NodeSummary>, Summaries<PodPlace>)>>,
    map: SharedReport,
    capacity: CapacityReports,
    risks: SharedReport,
    raft: SharedReport,
}

impl MasterConsole {
    pub fn new(name: &str, cluster_id: &str, consensus: Arc<Consensus>, clock: Arc<dyn Clock>) -> Self {
        Self {
            name: name.to_owned(),
            cluster_id: cluster_id.to_owned(),
            bundle: Bundle::from_environment(),
            recorder: Recorder::new(name.to_owned(), consensus.clone(), clock),
            consensus,
            masters: Mutex::default(),
            summaries: Arc::default(),
            map: SharedReport::new(MAP_LIFETIME_FACTOR),
            capacity: CapacityReports::new(),
            risks: SharedReport::new(RISKS_LIFETIME_FACTOR),
            // It only waits for the other members.
            raft: SharedReport::new(0),
        }
    }

    /// Records incidents until the future is dropped.
    pub async fn record(&self, view: &ConsoleView) {
        self.recorder.run(view).await;
    }

    /// Takes the addresses of the masters that serve now.
    pub fn learn_masters(&self, serving: &[SocketAddr]) {
        let mut masters = self.masters.lock();
        masters.retain(|known| !serving.contains(known));
        for master in serving.iter().rev() {
            masters.push_front(*master);
        }
        masters.truncate(MASTERS_LIMIT);
    }

    async fn map(&self, view: ConsoleView) -> Result<Bytes, Status> {
        let summaries = self.summaries.clone();
        let make = move || {
            let (nodes, pods) = &mut *summaries.lock();
            nodes.update_from_cache(&cached::<Node>(&view), NodeSummary::of);
            pods.update_from_cache(&cached::<Pod>(&view), PodPlace::of);
            to_json(&Map::new(&list(&view), nodes, pods))
        };
        self.map.get(on_own_thread(make)).await
    }

    /// A user who may not list the zones gets none.
    async fn overview(&self, view: &ConsoleView, user: &UserInfo) -> Result<Bytes, Status> {
        let may_list_zones = require_list::<Zone>(view, user).await.is_ok();
        let zones = if may_list_zones { list(view) } else { Vec::new() };
        let namespace: Option<Namespace> = find(&cached::<Namespace>(view), NAMING_NAMESPACE).and_then(decode);
        to_json(&Overview::new(&self.cluster_id, namespace.as_ref(), &zones))
    }

    async fn risks(&self, view: ConsoleView) -> Result<Bytes, Status> {
        let make = move || {
            let cluster = Cluster {
                nodes: list(&view),
                pods: list(&view),
                claims: list(&view),
                volumes: list(&view),
                namespaces: list(&view),
                zones: list(&view),
            };
            let mut reports = cluster.reports();
            for report in &mut reports {
                shorten(&mut report.risks);
            }
            to_json(&reports)
        };
        self.risks.get(on_own_thread(make)).await
    }
}

/// The last one then stands for the rest.
fn shorten(risks: &mut Vec<Risk>) {
    if risks.len() > RISKS_LIMIT {
        let subject = format!("{} more", risks.len() - RISKS_LIMIT + 1);
        risks.truncate(RISKS_LIMIT);
        let last = &mut risks[RISKS_LIMIT - 1];
        last.subject = subject;
        "`trireme zones check` lists them all".clone_into(&mut last.message);
    }
}

async fn require_map(view: &ConsoleView, user: &UserInfo) -> Result<(), Status> {
    require_list::<Node>(view, user).await?;
    require_list::<Pod>(view, user).await?;
    require_list::<Zone>(view, user).await
}

#[async_trait]
impl Console for MasterConsole {
    fn page(&self, view: &ConsoleView, path: &str, accepts_gzip: bool) -> Result<Response<Bytes>, Status> {
        let masters = self.masters.lock().iter().copied().collect();
        let settings = Settings { master: &self.name, masters, providers: view.identity_providers() };
        page::respond(&self.bundle, &settings, path, accepts_gzip)
    }

    async fn report(&self, view: &ConsoleView, user: &UserInfo, name: &str) -> Result<Bytes, Status> {
        if let Some(namespace) = name.strip_prefix("capacity/namespaces/") {
            view.require_list_in(user, "", "pods", namespace).await?;
            return self.capacity.for_namespace(view.clone(), namespace).await;
        }
        if let Some(node) = name.strip_prefix("capacity/nodes/") {
            require_list::<Pod>(view, user).await?;
            return self.capacity.for_node(view.clone(), node.to_owned()).await;
        }
        match name {
            "overview" => self.overview(view, user).await,
            "capacity" => {
                require_map(view, user).await?;
                self.capacity.for_cluster(view.clone()).await
            }
            "map" => {
                require_map(view, user).await?;
                self.map(view.clone()).await
            }
            "risks" => {
                require_map(view, user).await?;
                require_list::<PersistentVolumeClaim>(view, user).await?;
                require_list::<PersistentVolume>(view, user).await?;
                self.risks(view.clone()).await
            }
            "raft" => {
                view.require_path(user, STATUS_PATH).await?;
                let consensus = self.consensus.clone();
                self.raft.get(async move { to_json(&raft::report(&consensus).await) }).await
            }
            "incident" => {
                view.require_path(user, STATUS_PATH).await?;
                require_list::<Zone>(view, user).await?;
                to_json(&self.recorder.last().await)
            }
            _ => Err(Status::unknown_path()),
        }
    }

    fn is_master(&self, origin: &str) -> bool {
        self.masters.lock().iter().any(|master| page::origin(*master) == origin)
    }
}

#[cfg(test)]
mod tests {
    use trireme_scheduler::risks::RiskKind;

    use super::*;

    #[test]
    fn the_risks_that_are_left_out_are_counted() {
        for (count, last) in [(RISKS_LIMIT, "pod"), (RISKS_LIMIT + 1, "2 more")] {
            let risk = |_| Risk { kind: RiskKind::NoRoom, subject: "pod".to_owned(), message: String::new() };
            let mut risks = (0..count).map(risk).collect();
            shorten(&mut risks);
            assert_eq!((risks.len(), risks[RISKS_LIMIT - 1].subject.as_str()), (RISKS_LIMIT, last));
        }
    }
}
