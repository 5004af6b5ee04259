//! Runs one task for each probe of each running container of a pod.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::{Pod, Probe};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;
use trireme_containers::runtime::{ContainerState, ContainerStatus, RuntimeKind};
use trireme_controlloop::EventKind;

use crate::{
    context::AgentContext,
    pod::{
        model::{RestartPolicy, Role, all_containers},
        observed::ObservedPod,
        tracked::{ProbeFailure, ProbeResults},
    },
    probe::{
        counter::{ProbeResult, ResultCounter, Timing},
        handler::{ProbeReport, ProbeTarget},
    },
};

type SharedResults = Arc<Mutex<BTreeMap<String, ProbeResults>>>;

/// The probes of one pod.
pub struct Probes {
    agent: Arc<AgentContext>,
    results: SharedResults,
    /// By container id. Dropping a handle cancels its task.
    tasks: BTreeMap<String, Vec<(ProbeKind, AbortOnDropHandle<()>)>>,
    /// Set when the pod is being stopped. Only readiness matters then, as no container is restarted.
    stopping: bool,
    wake: Arc<Notify>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ProbeKind {
    Startup,
    Liveness,
    Readiness,
}

impl ProbeKind {
    fn title(self) -> &'static str {
        match self {
            Self::Startup => "Startup",
            Self::Liveness => "Liveness",
            Self::Readiness => "Readiness",
        }
    }
}

impl Probes {
    /// Notifies `wake` when the results of a container change.
    pub fn new(agent: Arc<AgentContext>, wake: Arc<Notify>) -> Self {
        Self { agent, results: SharedResults::default(), tasks: BTreeMap::new(), stopping: false, wake }
    }

    /// Starts the probes of new containers, and stops the probes of containers that have exited.
    pub fn update(&mut self, pod: &Arc<Pod>, observed: &ObservedPod) {
        let running: Vec<&ContainerStatus> = observed.running().collect();
        self.tasks.retain(|id, _| running.iter().any(|container| container.id == *id));
        self.results.lock().retain(|id, _| running.iter().any(|container| container.id == *id));
        for container in running {
            if !self.tasks.contains_key(&container.id) {
                let tasks = self.start_probes(pod, observed, container);
                self.tasks.insert(container.id.clone(), tasks);
            }
        }
    }

    /// Ends the liveness and startup probes. The readiness probes continue, so that clients learn when a terminating pod stops
    /// serving.
    pub fn keep_readiness_only(&mut self) {
        self.stopping = true;
        for tasks in self.tasks.values_mut() {
            tasks.retain(|(kind, _)| *kind == ProbeKind::Readiness);
        }
    }

    /// The results by container id.
    pub fn results(&self) -> BTreeMap<String, ProbeResults> {
        self.results.lock().clone()
    }

    fn start_probes(
        &self,
        pod: &Arc<Pod>,
        observed: &ObservedPod,
        container: &ContainerStatus,
    ) -> Vec<(ProbeKind, AbortOnDropHandle<()>)> {
        let all_declared = all_containers(pod);
        let Some(declared) = all_declared
            .iter()
            .find(|declared| declared.name() == container.name && !matches!(declared.role, Role::Init | Role::Ephemeral))
        else {
            return Vec::new();
        };
        self.results.lock().insert(container.id.clone(), results_in_status(pod, &container.id));
        let probes = [
            (ProbeKind::Startup, &declared.container.startup_probe),
            (ProbeKind::Liveness, &declared.container.liveness_probe),
            (ProbeKind::Readiness, &declared.container.readiness_probe),
        ];
        let address = observed.ready_sandbox().and_then(|sandbox| sandbox.addresses.first().copied());
        let address = address.unwrap_or(self.agent.config.node_ip).to_string();
        let task = |(kind, probe): (ProbeKind, &Option<Probe>)| {
            let prober = Prober {
                agent: Arc::clone(&self.agent),
                pod: Arc::clone(pod),
                container: declared.container.clone().into_owned(),
                id: container.id.clone(),
                address: address.clone(),
                kind,
                probe: probe.clone()?,
                results: Arc::clone(&self.results),
                wake: Arc::clone(&self.wake),
                runs_for: container
                    .started_at
                    .and_then(|started| Duration::try_from(self.agent.clock.now().duration_since(started)).ok())
                    .unwrap_or_default(),
            };
            Some((kind, AbortOnDropHandle::new(tokio::spawn(prober.run()))))
        };
        assert_eq!(container.state, ContainerState::Running);
        probes.into_iter().filter(|(kind, _)| !self.stopping || *kind == ProbeKind::Readiness).filter_map(task).collect()
    }
}

/// The results that an earlier agent has written to the pod's status. A restart of the agent must not make pods unready.
fn results_in_status(pod: &Pod, id: &str) -> ProbeResults {
    let Some(status) = &pod.status else { return ProbeResults::default() };
    let lists = [&status.container_statuses, &status.init_container_statuses];
    let known = lists.into_iter().flatten().flatten().find(|status| {
        status.container_id.as_deref().and_then(|known| known.split_once("://")).is_some_and(|(_, known)| known == id)
    });
    known.map_or_else(ProbeResults::default, |known| ProbeResults {
        started: known.started.filter(|started| *started),
        ready: known.ready.then_some(true),
        failure: None,
    })
}

struct Prober {
    agent: Arc<AgentContext>,
    pod: Arc<Pod>,
    container: k8s_openapi::api::core::v1::Container,
    id: String,
    address: String,
    kind: ProbeKind,
    probe: Probe,
    results: SharedResults,
    wake: Arc<Notify>,
    /// How long the container has run when its probes start.
    runs_for: Duration,
}

impl Prober {
    async fn run(self) {
        let timing = Timing::of(&self.probe);
        tokio::time::sleep(timing.initial_delay.saturating_sub(self.runs_for)).await;
        let mut counter = ResultCounter::new(timing);
        let shown = self.agent.counters.of_probe(&self.pod, &self.container.name, self.kind.title());
        let mut ticks = tokio::time::interval(timing.period);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            if self.kind != ProbeKind::Startup && self.container.startup_probe.is_some() {
                self.wait_for_startup().await;
            }
            ticks.tick().await;
            if self.kind == ProbeKind::Startup && self.is_started() {
                return;
            }
            let result = self.announce(self.check(timing.timeout).await);
            shown.count(result.map(|result| result == ProbeResult::Success));
            if let Some(result) = result.and_then(|result| counter.record(result))
                && self.apply(result) == Next::Stop
            {
                return;
            }
        }
    }

    /// A simulated container is always healthy. Its address may belong to any real machine, so nothing is sent there.
    async fn check(&self, timeout: Duration) -> ProbeReport {
        let runtime = &*self.agent.runtime;
        if runtime.kind() == RuntimeKind::Simulated {
            return ProbeReport::Success;
        }
        let target = ProbeTarget { runtime, container: &self.container, container_id: &self.id, address: &self.address };
        target.probe(&self.probe, timeout).await
    }

    /// Records the event of a check. Returns its result, if it counts.
    fn announce(&self, report: ProbeReport) -> Option<ProbeResult> {
        let (result, reason, text) = match report {
            ProbeReport::Success => return Some(ProbeResult::Success),
            ProbeReport::Warning(text) => (Some(ProbeResult::Success), "ProbeWarning", format!("warning: {text}")),
            ProbeReport::Failure(text) => (Some(ProbeResult::Failure), "Unhealthy", format!("failed: {text}")),
            ProbeReport::Error(text) => (None, "Unhealthy", format!("errored and resulted in unknown state: {text}")),
            ProbeReport::Incomplete(text) => (None, "Unhealthy", format!("errored and resulted in failure state: {text}")),
        };
        let message = format!("{} probe {text}", self.kind.title());
        self.agent.recorder.container(&self.pod, &self.container.name, EventKind::Warning, reason, message);
        result
    }

    /// The text of the Killing event after a failed liveness or startup probe.
    fn kill_message(&self) -> String {
        let name = &self.container.name;
        let kind = self.kind.title().to_lowercase();
        match all_containers(&self.pod).iter().find(|declared| declared.name() == name) {
            Some(declared) if declared.role == Role::Sidecar => format!("Init container {name} failed {kind} probe"),
            Some(declared) if declared.restart_policy(&self.pod) == RestartPolicy::Never => {
                format!("Container {name} failed {kind} probe")
            }
            _ => format!("Container {name} failed {kind} probe, will be restarted"),
        }
    }

    fn is_started(&self) -> bool {
        self.results.lock().get(&self.id).and_then(|results| results.started) == Some(true)
    }

    async fn wait_for_startup(&self) {
        while !self.is_started() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Applies a result that has reached its threshold.
    fn apply(&self, result: ProbeResult) -> Next {
        let succeeded = result == ProbeResult::Success;
        let mut all = self.results.lock();
        let results = all.entry(self.id.clone()).or_default();
        let before = results.clone();
        let mut next = Next::Continue;
        match (self.kind, succeeded) {
            (ProbeKind::Readiness, succeeded) => results.ready = Some(succeeded),
            (ProbeKind::Startup, true) => {
                results.started = Some(true);
                next = Next::Stop;
            }
            (ProbeKind::Liveness, true) => {}
            (ProbeKind::Startup | ProbeKind::Liveness, false) => {
                results.failure = Some(ProbeFailure {
                    message: self.kill_message(),
                    grace_seconds: self.probe.termination_grace_period_seconds,
                });
                next = Next::Stop;
            }
        }
        if *results != before {
            self.wake.notify_one();
        }
        next
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    Continue,
    Stop,
}
