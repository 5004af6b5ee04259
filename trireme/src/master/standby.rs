//! What every master keeps ready for the moment at which it becomes the leader: the scheduler's view of the cluster, with the
//! informers that feed it, and the controllers' informer of pods. In a large cluster, filling them takes many seconds.
//!
//! Invariant: nothing here writes, and no informer counts as synced before it has every write of earlier leaders.

use std::{convert::Infallible, sync::Arc};

use tokio_util::{
    sync::{CancellationToken, DropGuard},
    task::TaskTracker,
};
use trireme_apiserver::{ApiServer, CONTROLLER_MANAGER, RequestContext};
use trireme_controlloop::Informers;
use trireme_placement::pod_summary::PodSummary;
use trireme_scheduler::{Scheduler, SchedulerConfig};

pub struct Standby {
    pub informers: Informers,
    /// `None` if another program replaces it.
    pub scheduler: Option<Scheduler>,
    /// Dropping it stops the informers.
    pub running: DropGuard,
}

impl Standby {
    pub fn start(api_server: &Arc<ApiServer>, scheduler: Option<SchedulerConfig>, seed: u64) -> Self {
        let client = kube::Client::new(api_server.service(RequestContext::control_loop(CONTROLLER_MANAGER)), "default");
        let stop = CancellationToken::new();
        let informers = Informers::on_standby(client, TaskTracker::new(), stop.clone(), seed);
        let scheduler = scheduler.map(|config| Scheduler::new(&informers, SchedulerConfig { seed, ..config }));
        // The first use of an informer starts it.
        informers.get::<PodSummary>();
        Self { informers, scheduler, running: stop.drop_guard() }
    }

    /// Follows the cluster until the future is dropped.
    pub async fn follow(&mut self) -> Infallible {
        if let Some(scheduler) = &mut self.scheduler {
            scheduler.stand_by().await;
        }
        std::future::pending().await
    }
}
