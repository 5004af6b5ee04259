//! The worker of one pod: observes, decides, acts, publishes the status and waits. Only the worker changes its pod, one step
//! after the other.

mod admit;
pub mod hooks;
pub mod mirror;
pub mod pool;
pub mod publish;
mod resize;
mod restart_all;
mod sandbox;
mod start;
mod state;
mod steps;
pub mod stop;
mod terminate;
pub mod termination_message;
mod volumes;

use std::{future::Future, pin::Pin, sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, Span, debug_span, instrument::Instrumented};
use trireme_controlloop::EventKind;

use self::{
    publish::StatusUpdate,
    state::{Finished, Interrupted, Progress, Worker},
};
use crate::{
    context::AgentContext,
    pod::{
        desired::{DesiredPod, Presence},
        model, plan,
        plan::{Decision, PodView},
        tracked::{Termination, TrackedPod},
    },
    probe::manager::Probes,
    self_fencing,
};

/// How long no status is written after an image has changed. As with the kubelet, a quick replacement leaves the pod ready.
const IMAGE_CHANGE_DELAY: Duration = Duration::from_secs(1);

/// When a worker looks at its pod again.
enum NextSync {
    Now,
    AfterChange { wake_at: Option<Timestamp> },
}

/// Controls a worker.
pub struct WorkerHandle {
    pub desired: watch::Sender<DesiredPod>,
    /// Notify this after a change in the runtime.
    pub wake: Arc<Notify>,
}

/// Creates a worker, and the future that runs it. The future ends when the pod is gone from the API and from the node, or at
/// `shutdown`. After a shutdown the pod's containers continue to run.
pub fn new(
    agent: Arc<AgentContext>,
    desired: DesiredPod,
    shutdown: CancellationToken,
) -> (WorkerHandle, impl Future<Output = ()> + Send) {
    let identity = model::identity(&desired.pod);
    let last_seen_pod = Arc::clone(&desired.pod);
    let (sender, receiver) = watch::channel(desired);
    let (status_updates, published) = watch::channel(StatusUpdate::default());
    let wake = Arc::new(Notify::new());
    // Both parts are boxed, because a future that is moved into another one takes twice its size there.
    let publisher = Box::pin(publish::run(Arc::clone(&agent), receiver.clone(), published));
    let pod_cidrs = agent.pod_cidrs.subscribe();
    agent.ledger.register(&identity.uid, sender.clone(), Arc::clone(&wake));
    let mut worker = Box::new(Worker {
        is_admitted: false,
        is_sandbox_new: false,
        probes: Probes::new(Arc::clone(&agent), Arc::clone(&wake)),
        agent,
        identity,
        referenced: Arc::default(),
        volumes: None,
        retry: None,
        withheld_phase: None,
        last_seen_pod,
        desired: receiver,
        wake: Arc::clone(&wake),
        status_updates,
        pod_cidrs,
        tracked: TrackedPod::default(),
        stop_attempts: Arc::default(),
        last_status: None,
        shutdown,
    });
    worker.adopt_if_started();
    let span = debug_span!("pod", pod = model::display(&worker.identity));
    let working = Box::pin(worker.run().instrument(span));
    let run = async move {
        tokio::select! {
            () = working => {}
            // The publisher ends when the pod is gone from the API. The worker must still clean up.
            () = async { publisher.await; std::future::pending().await } => {}
        }
    };
    (WorkerHandle { desired: sender, wake }, run)
}

impl Worker {
    async fn run(mut self: Box<Self>) {
        let started = self.desired.borrow().pod.status.as_ref().and_then(|status| status.start_time.as_ref()).map(|time| time.0);
        self.tracked.start_time = Some(started.unwrap_or_else(|| self.agent.clock.now()));
        let pod = Arc::clone(&self.last_seen_pod);
        let fenced = self.interruptible(Box::pin(self_fencing::pods::wait_for_fencing_lease(&self.agent, &pod))).await;
        match fenced {
            Err(Interrupted::Shutdown) => return,
            // A pod that must stop needs no lease: `sync_pod` only tears it down, and starts nothing.
            Ok(()) | Err(Interrupted::PodStopping) => {}
        }
        drop(pod);
        // A waiting pod does not hold the memory of the steps.
        while let Ok(next) = Box::pin(self.sync_pod()).await {
            if let NextSync::AfterChange { wake_at } = next
                && self.wait(wake_at).await.is_err()
            {
                return;
            }
        }
    }

    /// Brings the pod closer to its spec, and returns when to look at it again.
    ///
    /// It reads the sandbox and the containers from the runtime, admits the pod or its new size, and asks [`plan::decide`] what
    /// to do. It then queues the status and executes the steps, such as creating the sandbox or starting a container. After any
    /// progress the worker calls it again at once, so a pod's start takes several calls. A pod that is gone from the API, or that
    /// has stopped, is only cleaned up.
    ///
    /// Each call begins with what the runtime reports, and not with what the last call intended. So a failed step is simply tried
    /// again, and a restarted agent continues with the containers that it finds.
    ///
    /// Waits inside [`Self::interruptible`], such as an image pull, end when the pod must stop or the agent shuts down. Others
    /// run to their end, such as creating the sandbox, fetching ConfigMaps and Secrets, and creating or starting a container. The
    /// steps are boxed, because most of them are rare and have large futures.
    async fn sync_pod(&mut self) -> Result<NextSync, Finished> {
        let DesiredPod { pod, presence, kill_request } = self.desired.borrow_and_update().clone();
        if !images(&self.last_seen_pod).eq(images(&pod)) {
            self.status_updates.send_modify(|update| update.not_before = Some(Instant::now() + IMAGE_CHANGE_DELAY));
        }
        self.reset_back_off_of_changed_images(&pod);
        self.last_seen_pod = Arc::clone(&pod);
        if presence == Presence::Gone {
            return step(debug_span!("clean_up"), self.clean_up(&pod)).await.map(|()| NextSync::Now);
        }
        if self.tracked.termination == Some(Termination::Stopped) {
            if pod.metadata.deletion_timestamp.is_some() {
                Box::pin(self.allow_deletion(&pod)).await;
            } else {
                Box::pin(self.release_volumes(&pod)).await;
            }
            return Ok(NextSync::AfterChange { wake_at: None });
        }
        let observed = match step(debug_span!("observe"), self.observe(&pod)).await {
            Ok(observed) => observed,
            Err(error) => {
                tracing::warn!(pod = model::display(&self.identity), %error, "failed to read the pod's state; retrying");
                return Ok(NextSync::AfterChange { wake_at: None });
            }
        };
        self.probes.update(&pod, &observed);
        self.tracked.probe_results = self.probes.results();
        if let Some(drivers) = &self.agent.drivers {
            self.tracked.device_health = drivers.devices.health(&pod);
        }
        match step(debug_span!("allocate"), self.admit_or_resize(&pod, &observed, kill_request)).await {
            Ok(Progress::Unchanged) => {}
            Ok(Progress::Changed) | Err(Interrupted::PodStopping) => return Ok(NextSync::Now),
            Err(Interrupted::Shutdown) => return Err(Finished),
        }
        let pod = self.allocated(&pod);
        let view = PodView { pod: &pod, observed: &observed, tracked: &self.tracked, now: self.agent.clock.now() };
        match plan::decide(view) {
            Decision::Terminate { failure } => {
                if let Some(failure) = failure {
                    self.agent.recorder.pod(&pod, EventKind::Normal, failure.event_reason(), failure.message.clone());
                    self.tracked.failure = Some(failure);
                }
                step(debug_span!("terminate"), self.terminate(&pod)).await.map(|()| NextSync::Now)
            }
            Decision::Continue { steps, wake_at } => {
                self.record_back_offs(&pod, &steps);
                self.queue_status(&pod, &observed);
                Box::pin(self.refresh_volumes(&pod, &observed)).await;
                let started = Instant::now();
                let progress = step(debug_span!("execute"), self.execute(&pod, &observed, steps)).await;
                self.agent.counters.observe_steps(started.elapsed());
                match progress {
                    Ok(Progress::Changed) | Err(Interrupted::PodStopping) => Ok(NextSync::Now),
                    Ok(Progress::Unchanged) => Ok(NextSync::AfterChange { wake_at }),
                    Err(Interrupted::Shutdown) => Err(Finished),
                }
            }
        }
    }

    /// Waits for a change of the pod, or until `wake_at`.
    async fn wait(&mut self, wake_at: Option<Timestamp>) -> Result<(), Finished> {
        let resync = self.agent.config.resync_interval.min(self.retry.unwrap_or(Duration::MAX));
        self.retry = self.retry.map(|delay| delay.saturating_mul(2));
        let until_wake =
            wake_at.map(|at| Duration::try_from(at.duration_since(self.agent.clock.now())).unwrap_or(Duration::ZERO));
        // One millisecond longer, so that `wake_at` has certainly passed.
        let delay = until_wake.map_or(resync, |delay| (delay + Duration::from_millis(1)).min(resync));
        let deadline = Instant::now() + delay;
        loop {
            tokio::select! {
                () = self.shutdown.cancelled() => return Err(Finished),
                changed = self.desired.changed() => {
                    changed.map_err(|_| Finished)?;
                    let desired = self.desired.borrow_and_update();
                    if must_sync(&desired, &self.last_seen_pod, &self.tracked) {
                        return Ok(());
                    }
                    // The older copy of the pod need not stay in memory.
                    self.last_seen_pod = Arc::clone(&desired.pod);
                    drop(desired);
                    if self.is_admitted && Arc::ptr_eq(&self.allocated(&self.last_seen_pod), &self.last_seen_pod) {
                        self.agent.ledger.refresh(&self.last_seen_pod);
                    }
                }
                () = self.wake.notified() => return Ok(()),
                Ok(()) = self.pod_cidrs.changed() => return Ok(()),
                () = tokio::time::sleep_until(deadline) => return Ok(()),
            }
        }
    }
}

/// Boxes a step of `sync_pod`, and runs it in a span of its own.
fn step<F: Future>(span: Span, future: F) -> Instrumented<Pin<Box<F>>> {
    Box::pin(future).instrument(span)
}

fn images(pod: &Pod) -> impl Iterator<Item = &Option<String>> {
    pod.spec.iter().flat_map(|spec| &spec.containers).map(|container| &container.image)
}

/// The status of each readiness gate's condition, or `None` where the pod lacks that condition.
fn readiness_gate_statuses(pod: &Pod) -> Vec<Option<&str>> {
    let gates = pod.spec.as_ref().and_then(|spec| spec.readiness_gates.as_deref()).unwrap_or_default();
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_deref()).unwrap_or_default();
    let mut statuses = Vec::new();
    for gate in gates {
        let condition = conditions.iter().find(|condition| condition.type_ == gate.condition_type);
        statuses.push(condition.map(|condition| condition.status.as_str()));
    }
    statuses
}

/// Whether a change of the desired pod needs a call of `sync_pod`.
fn must_sync(desired: &DesiredPod, last_seen_pod: &Pod, tracked: &TrackedPod) -> bool {
    let must_stop = desired.kill_request.is_some() || model::has_ended(&desired.pod);
    let must_begin_termination = must_stop && tracked.termination.is_none();
    desired.presence == Presence::Gone || must_begin_termination || is_relevant_change(last_seen_pod, &desired.pod)
}

/// Whether the worker must react to a change of the pod. Most changes are only the status that the agent itself has written.
fn is_relevant_change(before: &Pod, after: &Pod) -> bool {
    let old = &before.metadata;
    let new = &after.metadata;
    before.spec != after.spec
        || old.labels != new.labels
        || old.annotations != new.annotations
        || old.deletion_timestamp != new.deletion_timestamp
        || old.deletion_grace_period_seconds != new.deletion_grace_period_seconds
        || readiness_gate_statuses(before) != readiness_gate_statuses(after)
}
