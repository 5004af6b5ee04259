//! The loop that connects the scheduler core to the API server: updates from watches in, writes out.

use std::{panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures::{
    FutureExt, Stream, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use kube::Client;
use tokio::{
    sync::{mpsc, oneshot},
    task::{JoinSet, coop::unconstrained},
    time::Instant,
};
use tokio_util::sync::CancellationToken;
use trireme_controlloop::{Informers, RecorderSink, Update, error::message, informer::Watched};
use trireme_placement::{pod_summary::PodSummary, volumes::VolumeWrite};
use trireme_primitives::clock::Clock;

use crate::{
    action::{Action, ObjectUpdate, SCHEDULER_ERROR},
    config::SchedulerConfig,
    devices::{
        claims::has_binding_conditions,
        error::ResourceClaimError,
        writes::{ClaimOutcome, ClaimRelease, ClaimWrite},
    },
    forecast::{Forecast, Forecasts},
    metrics::{AttemptResult, SchedulerMetrics},
    pod::PodInfo,
    queue::{Attempts, PendingPods},
    reports::UnschedulableReports,
    scheduler_core::SchedulerCore,
    writer::ApiWriter,
};

/// How many updates are applied before the next pods are scheduled, if updates keep arriving.
const MAX_UPDATES_PER_BATCH: usize = 1024;
/// The other control loops run between two batches. With one pod in a batch, they would create pods faster than the pods are
/// bound.
const MAX_PODS_PER_BATCH: usize = 32;
const MAX_BATCH_DURATION: Duration = Duration::from_millis(20);

/// The result of the writes for one pod, with the pod or its uid.
enum WriteResult {
    Bound(Arc<PodInfo>, Attempts),
    BindingFailed(Arc<PodInfo>, Attempts),
    /// Has the writes that were not made, and the reason.
    VolumeWritesFailed(Arc<str>, Vec<VolumeWrite>, String),
    ClaimsWritten(Arc<str>, Vec<ClaimOutcome>, Result<(), ResourceClaimError>),
    ClaimsReleased(Arc<str>),
    /// The core need not know the result.
    Done,
}

/// A scheduler that follows the cluster, and does not decide yet.
pub struct Scheduler {
    core: SchedulerCore,
    config: SchedulerConfig,
    updates: BoxStream<'static, ObjectUpdate>,
    forecasts: Forecasts,
    forecast_requests: mpsc::Receiver<oneshot::Sender<Forecast>>,
    start: Instant,
}

impl Scheduler {
    /// Call it before other loops use the informers, so that they share its watches.
    pub fn new(informers: &Informers, config: SchedulerConfig) -> Self {
        let updates = subscribe_to_all(informers, &config);
        let (sender, forecast_requests) = mpsc::channel(1);
        let core = SchedulerCore::new(&config);
        Self { core, config, updates, forecasts: Forecasts(sender), forecast_requests, start: Instant::now() }
    }

    /// The scheduler serves forecasts only while it [runs](Self::run).
    pub fn forecasts(&self) -> Forecasts {
        self.forecasts.clone()
    }

    /// Keeps the view of the cluster up to date until the future is dropped. A master that becomes the leader then need not read
    /// all pods first.
    pub fn stand_by(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(self.apply_updates())
    }

    async fn apply_updates(&mut self) {
        while let Some(update) = self.updates.next().await {
            self.core.apply(update, self.start.elapsed());
        }
    }

    /// Schedules pods until `shutdown` is cancelled. API errors do not end it: broken watches are retried with back-off, and
    /// failed bindings after the pod's back-off.
    pub fn run(
        self,
        client: Client,
        clock: Arc<dyn Clock>,
        metrics: SchedulerMetrics,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        Box::pin(self.run_driver(client, clock, metrics, shutdown))
    }

    async fn run_driver(self, client: Client, clock: Arc<dyn Clock>, metrics: SchedulerMetrics, shutdown: CancellationToken) {
        let Self { core, config, updates, forecast_requests, start, .. } = self;
        let events = RecorderSink::new(Arc::clone(&clock));
        let writer = ApiWriter::new(client.clone(), &events, &config, Arc::clone(&clock));
        let driver = Driver {
            core,
            writer,
            clock,
            metrics,
            reports: UnschedulableReports::default(),
            forecast_requests,
            writes: JoinSet::new(),
            max_in_flight: config.max_in_flight.max(1),
            start,
        };
        let write_events = events.run(client, shutdown.clone());
        tokio::join!(driver.run(updates, shutdown), write_events);
    }
}

fn subscribe_to_all(informers: &Informers, config: &SchedulerConfig) -> BoxStream<'static, ObjectUpdate> {
    let mut kinds = vec![
        subscribe(informers, ObjectUpdate::Node),
        informers.subscribe(PodSummary::of).map(ObjectUpdate::Pod).boxed(),
        subscribe(informers, ObjectUpdate::Pvc),
        subscribe(informers, ObjectUpdate::Volume),
        subscribe(informers, ObjectUpdate::StorageClass),
        subscribe(informers, ObjectUpdate::Budget),
        subscribe(informers, ObjectUpdate::Namespace),
        subscribe(informers, ObjectUpdate::Service),
        subscribe(informers, ObjectUpdate::CsiDriver),
        subscribe(informers, ObjectUpdate::CsiNode),
        subscribe(informers, ObjectUpdate::StorageCapacity),
        subscribe(informers, ObjectUpdate::Attachment),
        subscribe(informers, ObjectUpdate::DeviceClass),
        subscribe(informers, ObjectUpdate::Slice),
        subscribe(informers, ObjectUpdate::ResourceClaim),
    ];
    if config.has_pod_groups {
        kinds.push(subscribe(informers, ObjectUpdate::Group));
    }
    if config.has_device_taint_rules {
        kinds.push(subscribe(informers, ObjectUpdate::TaintRule));
    }
    stream::select_all(kinds).boxed()
}

fn subscribe<K: Watched>(informers: &Informers, wrap: fn(Update<K>) -> ObjectUpdate) -> BoxStream<'static, ObjectUpdate> {
    informers.subscribe(K::clone).map(wrap).boxed()
}

async fn bind(writer: ApiWriter, pod: Arc<PodInfo>, node: Arc<str>, attempts: Attempts) -> WriteResult {
    // A panic counts as a failure too: until the core learns of the failure, the pod takes resources on the node.
    let result = AssertUnwindSafe(writer.bind(&pod, &node)).catch_unwind().await;
    match result {
        Ok(Ok(())) => return WriteResult::Bound(pod, attempts),
        Ok(Err(error)) => tracing::warn!(pod = pod.full_name(), %node, %error, "failed to bind a pod; retrying"),
        Err(_) => tracing::error!(pod = pod.full_name(), %node, "panic while binding a pod; retrying"),
    }
    WriteResult::BindingFailed(pod, attempts)
}

async fn reserve_claims(writer: ApiWriter, pod: Arc<PodInfo>, node: Arc<str>, writes: Vec<ClaimWrite>) -> WriteResult {
    let (outcomes, result) = writer.claims.reserve(&pod, &writes).await;
    if result.is_ok() && writes.iter().any(|write| has_binding_conditions(&write.allocation)) {
        writer.record_pending_conditions(&pod, &node);
    }
    WriteResult::ClaimsWritten(Arc::clone(&pod.uid), outcomes, result)
}

async fn release_claims(writer: ApiWriter, pod: Arc<PodInfo>, claims: Vec<ClaimRelease>) -> WriteResult {
    if let Err(error) = writer.claims.release(&pod, &claims).await {
        tracing::warn!(pod = pod.full_name(), error = error.to_string(), "failed to release a pod's resource claims");
    }
    WriteResult::ClaimsReleased(Arc::clone(&pod.uid))
}

async fn write_volumes(writer: ApiWriter, uid: Arc<str>, mut writes: Vec<VolumeWrite>) -> WriteResult {
    while let Some(write) = writes.last() {
        let why = match AssertUnwindSafe(writer.write_volume(write)).catch_unwind().await {
            Ok(result) => result.err().map(|error| message(&error)),
            Err(_) => Some("internal error".to_owned()),
        };
        if let Some(why) = why {
            return WriteResult::VolumeWritesFailed(uid, writes, why);
        }
        writes.pop();
    }
    WriteResult::Done
}

struct Driver {
    core: SchedulerCore,
    writer: ApiWriter,
    clock: Arc<dyn Clock>,
    metrics: SchedulerMetrics,
    reports: UnschedulableReports,
    forecast_requests: mpsc::Receiver<oneshot::Sender<Forecast>>,
    /// The writes in flight.
    writes: JoinSet<WriteResult>,
    max_in_flight: usize,
    start: Instant,
}

impl Drop for Driver {
    /// A master that is no longer the leader must not report pods as pending.
    fn drop(&mut self) {
        self.metrics.set_pending_pods(PendingPods::default());
    }
}

impl Driver {
    fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// The scheduler's loop.
    ///
    /// Each iteration first applies the updates and write results that have arrived, so that decisions use the newest state. If
    /// pods are waiting, it then schedules a batch of them and yields to the other tasks. Otherwise it sleeps until an update
    /// arrives, a write ends, or a pod's back-off is over.
    ///
    /// The core counts a pod on its node as soon as it has decided, and the binding is written in the background. So the next
    /// decision need not wait for the write, and cannot give the same room away again. If the binding fails, the core takes the
    /// pod off the node and retries it after a back-off. No new pod is tried while `max_in_flight` writes are running.
    ///
    /// At shutdown, the running writes are dropped, although they may still take effect. The next scheduler must therefore start
    /// from a view that includes them.
    async fn run(mut self, mut updates: impl Stream<Item = ObjectUpdate> + Unpin, shutdown: CancellationToken) {
        while !shutdown.is_cancelled() {
            self.apply_available(&mut updates);
            self.core.advance(self.now());
            self.metrics.set_pending_pods(self.core.pending_pods());
            if let Ok(reply) = self.forecast_requests.try_recv() {
                self.send_forecast(reply);
            }
            if self.can_schedule() {
                self.schedule_pods();
                tokio::task::yield_now().await;
                continue;
            }
            let wake = self.core.next_wake();
            tokio::select! {
                () = shutdown.cancelled() => {}
                update = updates.next() => match update {
                    Some(update) => self.core.apply(update, self.now()),
                    None => break,
                },
                Some(reply) = self.forecast_requests.recv() => self.send_forecast(reply),
                Some(result) = self.writes.join_next() => self.finish_write(result),
                () = tokio::time::sleep_until(self.start + wake.unwrap_or_default()), if wake.is_some() => {}
            }
        }
        self.writes.shutdown().await;
    }

    fn send_forecast(&self, reply: oneshot::Sender<Forecast>) {
        if let Some(forecast) = self.core.forecast() {
            // The caller may have stopped waiting.
            let _ = reply.send(forecast);
        }
    }

    fn can_schedule(&self) -> bool {
        self.core.has_work() && self.writes.len() < self.max_in_flight
    }

    /// Applies updates and write results that are available without waiting, so that the next decision uses the newest state.
    fn apply_available(&mut self, updates: &mut (impl Stream<Item = ObjectUpdate> + Unpin)) {
        for _ in 0..MAX_UPDATES_PER_BATCH {
            let Some(Some(update)) = unconstrained(updates.next()).now_or_never() else { break };
            self.core.apply(update, self.now());
        }
        while let Some(result) = self.writes.try_join_next() {
            self.finish_write(result);
        }
        self.reports.clean_up(|uid| self.core.is_pending(uid));
    }

    fn schedule_pods(&mut self) {
        self.schedule_next_pod();
        // The deadline starts after the first pod, which may have built a ranking that the others reuse.
        let deadline = Instant::now() + MAX_BATCH_DURATION;
        for _ in 1..MAX_PODS_PER_BATCH {
            if !self.can_schedule() || Instant::now() >= deadline {
                break;
            }
            self.schedule_next_pod();
        }
    }

    fn schedule_next_pod(&mut self) {
        let is_decided = self.core.has_decided_action();
        let earlier_preemptions = self.core.preemption_attempts();
        let started = self.now();
        let action = self.core.next(started);
        if !is_decided {
            self.metrics.observe_algorithm(self.now() - started, self.core.preemption_attempts() - earlier_preemptions);
        }
        if let Some(action) = action {
            self.start_writes(action);
        }
    }

    fn start_writes(&mut self, action: Action) {
        let writer = self.writer.clone();
        match action {
            Action::Bind { pod, node } => {
                // The watch may remove the pod from the queue before the write has ended.
                let attempts = self.core.attempts(&pod.uid);
                self.writes.spawn(bind(writer, pod, node, attempts));
            }
            Action::BindVolumes { pod, writes } => {
                self.writes.spawn(write_volumes(writer, Arc::clone(&pod.uid), writes));
            }
            Action::ReserveResourceClaims { pod, node, writes } => {
                self.writes.spawn(reserve_claims(writer, pod, node, writes));
            }
            Action::ReleaseResourceClaims { pod, claims } => {
                self.writes.spawn(release_claims(writer, pod, claims));
            }
            Action::ReportGroup { group, condition } => {
                self.writes.spawn(async move {
                    writer.report_group(&group, condition).await;
                    WriteResult::Done
                });
            }
            Action::WarnBindingProblem { pod, message } => writer.record_failure(&pod, message),
            Action::ReportUnschedulable { pod, message, reason, preemption, no_longer_nominated } => {
                tracing::debug!(pod = pod.full_name(), message, "no node fits");
                let result = if reason == SCHEDULER_ERROR { AttemptResult::Error } else { AttemptResult::Unschedulable };
                self.metrics.observe_attempt(&pod.profile.name, result, self.core.attempts(&pod.uid), self.now());
                if let Some(plan) = &preemption {
                    self.metrics.observe_victims(plan.victims.len());
                }
                let report = self.reports.update(&pod.uid, pod.generation, message, self.clock.now());
                self.writes.spawn(async move {
                    writer.report_unschedulable(&pod, reason, &report, preemption.as_ref()).await;
                    if let Some(plan) = &preemption {
                        writer.preempt(&pod, plan).await;
                    }
                    for other in &no_longer_nominated {
                        writer.clear_nomination(other).await;
                    }
                    WriteResult::Done
                });
            }
        }
    }

    fn finish_write(&mut self, result: Result<WriteResult, tokio::task::JoinError>) {
        match result {
            Ok(WriteResult::Bound(pod, attempts)) => {
                self.metrics.observe_attempt(&pod.profile.name, AttemptResult::Scheduled, attempts, self.now());
                self.reports.remove(&pod.uid);
            }
            Ok(WriteResult::BindingFailed(pod, attempts)) => {
                self.metrics.observe_attempt(&pod.profile.name, AttemptResult::Error, attempts, self.now());
                self.core.on_binding_failed(&pod.uid, self.now());
            }
            Ok(WriteResult::VolumeWritesFailed(uid, writes, why)) => {
                self.core.on_volume_writes_failed(&uid, &writes, &why, self.now())
            }
            Ok(WriteResult::ClaimsWritten(uid, outcomes, result)) => {
                self.core.on_claims_written(&uid, &outcomes, result, self.now())
            }
            Ok(WriteResult::ClaimsReleased(uid)) => self.core.on_claims_released(&uid, self.now()),
            Ok(WriteResult::Done) => {}
            Err(error) => tracing::error!(%error, "a write task failed"),
        }
    }
}
