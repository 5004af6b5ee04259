//! Forwards the traffic of Services to their endpoints, with nftables in this node's kernel: what kube-proxy does elsewhere.
//!
//! `service_plan.rs` decides what should happen to the traffic of a Service. `ruleset.rs` compares that with the table in the
//! kernel, and `script.rs` writes the difference. The rules stay when this process ends or the masters are away.

mod backends;
mod conntrack;
mod conntrack_message;
#[cfg(test)]
mod difference_tests;
mod endpoints;
mod headless;
mod health_checks;
mod health_server;
mod items;
mod kernel;
#[cfg(test)]
mod kernel_model;
mod node_health;
mod objects;
#[cfg(test)]
mod plan_tests;
mod planner;
mod proxy_metrics;
mod ruleset;
mod script;
mod service_plan;
mod this_node;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::{BoxFuture, join};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use trireme_containers::network::NetworkError;
use trireme_controlloop::{EventKind, Informers, ObjectKey, Recorder};
use trireme_primitives::clock::Clock;

pub(crate) use self::conntrack::{Serving, end_stale_flows};
pub use self::{
    backends::{Backends, backends},
    kernel::remove_rules,
    planner::{Planner, ServicesConfig, Update},
    service_plan::{Frontend, FrontendKind, HealthCheck, PortAction, PortPlan, ServicePlan, TrafficPolicy, plan},
    this_node::ThisNode,
};
use self::{
    conntrack::{end_silent_flows, former_addresses, may_have_spared_flows, serving_endpoints, steered_addresses},
    health_checks::HealthChecks,
    kernel::Kernel,
    node_health::NodeHealth,
    ruleset::Ruleset,
};
use crate::interfaces::set_parameter;

/// The least time between two transactions. Changes that come faster share one.
pub const MIN_PAUSE: Duration = Duration::from_millis(200);
/// The pause after a failed transaction.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// How often to check that no other program has deleted the rules.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// kube-proxy's. With the kernel's minute in CLOSE_WAIT, a client that has closed its sending side loses a late response.
const CONNTRACK_TIMEOUTS_SECONDS: [(&str, &str); 2] = [("established", "86400"), ("close_wait", "3600")];

/// Keeps the rules up to date until `shutdown`. They stay after that.
pub fn run(
    informers: &Informers,
    config: ServicesConfig,
    recorder: Recorder,
    clock: Arc<dyn Clock>,
    shutdown: CancellationToken,
) -> BoxFuture<'_, ()> {
    Box::pin(keep_rules(informers, config, recorder, clock, shutdown))
}

async fn keep_rules(
    informers: &Informers,
    config: ServicesConfig,
    recorder: Recorder,
    clock: Arc<dyn Clock>,
    shutdown: CancellationToken,
) {
    let resetting = headless::keep_resetting(informers, config.avoided.clone());
    let following = async {
        let mut services = Services {
            planner: Planner::start(informers, config).await,
            has_flows_to_silent: false,
            ruleset: Ruleset::default(),
            kernel: Kernel::default(),
            health_checks: HealthChecks::new(),
            node_health: NodeHealth::new(clock),
            last_failure: None,
            has_set_timeouts: false,
            unchecked_flows: Serving::new(),
            recorder,
        };
        services.follow().await;
    };
    shutdown.run_until_cancelled(join(following, resetting)).await;
}

struct Services {
    planner: Planner,
    /// Machines have become silent, or a Service has got its first living endpoint. The connections to the silent ones must still
    /// end.
    has_flows_to_silent: bool,
    ruleset: Ruleset,
    kernel: Kernel,
    health_checks: HealthChecks,
    node_health: NodeHealth,
    /// Why the rules could not be set. A failure that repeats is logged once.
    last_failure: Option<String>,
    has_set_timeouts: bool,
    /// The addresses that may have UDP flows to former endpoints.
    unchecked_flows: Serving,
    recorder: Recorder,
}

impl Services {
    async fn follow(&mut self) {
        let mut next_check = Instant::now() + CHECK_INTERVAL;
        loop {
            let succeeded = self.update().await;
            let pause = if succeeded { MIN_PAUSE } else { RETRY_PAUSE };
            tokio::time::sleep(pause).await;
            if !succeeded {
                continue;
            }
            let next_deletion = self.kernel.next_deletion();
            tokio::select! {
                () = self.planner.changed() => {}
                () = sleep_until(next_deletion.unwrap_or(next_check)), if next_deletion.is_some() => {
                    if let Err(error) = self.kernel.delete_unused_chains().await {
                        tracing::debug!(%error, "failed to delete unused chains; retrying");
                    }
                }
                () = sleep_until(next_check) => {
                    self.kernel.check().await;
                    next_check = Instant::now() + CHECK_INTERVAL;
                }
            }
        }
    }

    /// Brings the kernel up to date. Returns whether that succeeded.
    ///
    /// Health checks are updated even if the kernel refuses the rules. Connection tracking entries are deleted only after the
    /// rules were applied, because a new flow would otherwise reach the old endpoint again. Until then, they stay noted for the
    /// next call.
    async fn update(&mut self) -> bool {
        let started_at = Instant::now();
        let Update { plans, node, has_node_moved, has_more_silent_machines } = self.planner.update();
        if let Some(node) = &node {
            self.node_health.note_node(node);
        }
        if has_node_moved {
            self.kernel.distrust();
        }
        let former = plans.iter().filter_map(|(service, _)| self.ruleset.plan(service));
        let silent = &self.planner.node().avoided.silent;
        let had_no_living = !silent.names.is_empty() && former.clone().any(|plan| may_have_spared_flows(plan, &silent.addresses));
        self.has_flows_to_silent |= has_more_silent_machines || had_no_living;
        self.unchecked_flows.extend(former.flat_map(former_addresses));
        self.unchecked_flows.extend(plans.iter().flat_map(|(_, plan)| serving_endpoints(plan)));
        let changes = self.ruleset.update(plans);
        let applied = self.kernel.apply(self.planner.node(), &self.ruleset, &changes).await;
        match &applied {
            Ok(()) => self.note_success(started_at.elapsed()),
            Err(error) => self.note_failure(error),
        }
        self.node_health.listen(&self.planner.node().addresses).await;
        self.update_health_checks().await;
        if applied.is_ok() {
            self.end_flows_to_silent_machines().await;
            self.end_stale_flows().await;
        }
        applied.is_ok()
    }

    fn note_success(&mut self, took: Duration) {
        self.node_health.note_success(took);
        if self.last_failure.take().is_some() {
            tracing::info!("the rules for Services are up to date again");
        }
        // The parameters exist since the first rules have loaded the kernel's module. Each network namespace has its own.
        if !std::mem::replace(&mut self.has_set_timeouts, true) {
            for (state, seconds) in CONNTRACK_TIMEOUTS_SECONDS {
                if let Err(error) = set_parameter(&format!("netfilter/nf_conntrack_tcp_timeout_{state}"), seconds) {
                    tracing::warn!(%error, "failed to set a timeout of connection tracking");
                }
            }
        }
    }

    fn note_failure(&mut self, error: &NetworkError) {
        self.node_health.note_failure();
        let failure = Some(error.to_string());
        if failure != self.last_failure {
            tracing::warn!(%error, "failed to set the rules for Services; retrying");
            self.last_failure = failure;
        }
    }

    async fn update_health_checks(&mut self) {
        let wanted: BTreeMap<String, HealthCheck> =
            self.ruleset.plans().filter_map(|(service, plan)| Some((service.to_owned(), plan.health_check?))).collect();
        for (service, error) in
            self.health_checks.update(&wanted, &self.planner.node().addresses, self.kernel.is_complete()).await
        {
            tracing::warn!(%error, service, "failed to open the health check port of a Service");
            let object =
                service.split_once('/').and_then(|(namespace, name)| self.planner.service(&ObjectKey::new(namespace, name)));
            if let Some((object, HealthCheck { port, .. })) = object.zip(wanted.get(&service)) {
                // The reason and the message of kube-proxy.
                let message =
                    format!("node {} failed to start healthcheck {service:?} on port {port}: {error}", self.planner.node().name);
                self.recorder.event(&*object, EventKind::Warning, "FailedToStartServiceHealthcheck", message);
            }
        }
    }

    async fn end_flows_to_silent_machines(&mut self) {
        if !self.has_flows_to_silent {
            return;
        }
        let avoided = self.planner.node().avoided.clone();
        let steered = steered_addresses(self.ruleset.plans().map(|(_, plan)| plan), &avoided.silent.addresses);
        match trireme_system::spawn_blocking(move || end_silent_flows(&steered, &avoided.silent.addresses)).await {
            Ok(Ok(ended)) => {
                self.has_flows_to_silent = false;
                tracing::debug!(ended, "closed connections to unreachable machines");
            }
            Ok(Err(error)) => tracing::warn!(%error, "failed to close connections to unreachable machines; retrying"),
            Err(panicked) => tracing::error!(%panicked, "panic while closing connections"),
        }
    }

    async fn end_stale_flows(&mut self) {
        if self.unchecked_flows.is_empty() {
            return;
        }
        let serving = self.unchecked_flows.clone();
        match trireme_system::spawn_blocking(move || end_stale_flows(&serving)).await {
            Ok(Ok(ended)) => {
                self.unchecked_flows.clear();
                tracing::debug!(ended, "cleared UDP flows to stale endpoints");
            }
            Ok(Err(error)) => tracing::warn!(%error, "failed to clear UDP flows to stale endpoints; retrying"),
            Err(panicked) => tracing::error!(%panicked, "panic while clearing UDP flows"),
        }
    }
}
