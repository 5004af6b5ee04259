//! The flow of a request, and its seat.

use std::{cell::RefCell, pin::pin, sync::Arc, time::Duration};

use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, oneshot},
    time::{Instant, timeout},
};
use trireme_kinds::status::Status;

use super::{
    level::Level,
    metrics::SchemaMetrics,
    queues::{Claim, EnterOutcome, Queues},
};
use crate::limits::timed_permit::TimedPermit;

const UID_HEADERS: [HeaderName; 2] =
    [HeaderName::from_static("x-kubernetes-pf-flowschema-uid"), HeaderName::from_static("x-kubernetes-pf-prioritylevel-uid")];
/// As in Kubernetes.
const LIST_BYTES_PER_SEAT: u64 = 100_000;
/// How long a request keeps its seat while it waits for another server.
const UPSTREAM_WAIT_LIMIT: Duration = Duration::from_millis(500);

/// What all requests of one FlowSchema share.
pub struct Class {
    pub level: Arc<Level>,
    /// Of the FlowSchema and of the level. A default that is not stored yet has none.
    pub uids: [Option<HeaderValue>; 2],
    pub metrics: SchemaMetrics,
    pub queues: Arc<Mutex<Queues>>,
}

#[derive(Clone)]
pub struct Flow {
    pub class: Arc<Class>,
    pub id: u64,
    pub most_seats: u64,
    pub queue_timeout: Duration,
}

/// The permission to carry out one request, until it is dropped. The default value stands for a request without limits.
#[derive(Default)]
pub struct Seat(Option<Held>);

struct Held {
    flow: Flow,
    claim: Claim,
    /// Set while the request waits.
    ticket: Option<u64>,
    since: Instant,
    large_body: Vec<OwnedSemaphorePermit>,
}

tokio::task_local! {
    static SEAT: RefCell<Seat>;
}

impl Flow {
    pub fn add_headers(&self, headers: &mut HeaderMap) {
        for (name, uid) in UID_HEADERS.into_iter().zip(&self.class.uids) {
            headers.extend(uid.clone().map(|uid| (name, uid)));
        }
    }

    /// # Errors
    /// 429 when too many requests wait, or this one has waited too long.
    pub async fn wait_for_seat(&self) -> Result<Seat, Status> {
        let Class { level, metrics, queues, .. } = &*self.class;
        if level.is_exempt {
            metrics.dispatched.inc();
            return Ok(Seat::default());
        }
        let claim = Claim { level: level.clone(), flow: self.id, flow_seats: self.most_seats, seats: 1 };
        let entry = queues.lock().enter(&claim);
        let waiting = match entry {
            EnterOutcome::Seated => None,
            EnterOutcome::Waiting(ticket, seated) => Some((ticket, seated)),
            EnterOutcome::Refused => {
                return Err(
                    self.refusal(if level.waiting_limit == 0 { "concurrency-limit" } else { "queue-full" }, Duration::ZERO)
                );
            }
        };
        let mut held = Held { flow: self.clone(), claim, ticket: None, since: Instant::now(), large_body: Vec::new() };
        held.wait(waiting).await?;
        metrics.dispatched.inc();
        metrics.waits.observe(held.since.elapsed().as_secs_f64());
        held.since = Instant::now();
        Ok(Seat(Some(held)))
    }

    fn refusal(&self, reason: &str, waited: Duration) -> Status {
        self.class.metrics.count_rejection(reason, waited.as_secs_f64());
        Status::too_many_requests("Too many requests, please try again later.", 1)
    }
}

impl Held {
    async fn wait(&mut self, waiting: Option<(u64, oneshot::Receiver<()>)>) -> Result<(), Status> {
        if let Some((ticket, seated)) = waiting {
            self.ticket = Some(ticket);
            self.count(1);
            let limit = self.flow.queue_timeout;
            timeout(limit, seated).await.map(drop).map_err(|_| self.flow.refusal("time-out", limit))?;
            self.count(-1);
            self.ticket = None;
        }
        self.count(1);
        Ok(())
    }

    /// Adds the request to the gauges of its state, or takes it out.
    fn count(&self, change: i64) {
        let metrics = &self.flow.class.metrics;
        if self.ticket.is_some() {
            metrics.waiting.inc_by(change);
        } else {
            metrics.running.inc_by(change);
            metrics.seats.inc_by(change * self.claim.seats.cast_signed());
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.flow.class.queues.lock().leave(&self.claim, self.ticket);
        self.count(-1);
        if self.ticket.is_none() {
            self.flow.class.metrics.runs.observe(self.since.elapsed().as_secs_f64());
        }
    }
}

impl Seat {
    /// Waits until another large body may be in memory. The body counts until the seat is dropped.
    ///
    /// # Errors
    /// 429 when that takes too long.
    pub async fn admit_large_body(&mut self) -> Result<(), Status> {
        let Some(held) = self.0.as_mut().filter(|held| held.large_body.is_empty()) else { return Ok(()) };
        let semaphores = held.flow.class.queues.lock().large_bodies(&held.claim);
        let limit = held.flow.queue_timeout;
        // The flow's permit comes first: a request that waits for it must not hold a permit that other flows need.
        let acquired = async {
            for semaphore in semaphores {
                held.large_body.extend(semaphore.acquire_owned().await);
            }
        };
        timeout(limit, acquired).await.map_err(|_| held.flow.refusal("time-out", limit))
    }

    /// Waits for the seats of a list, by its size. Returns a value that frees them when it is dropped; `None` for a small list.
    ///
    /// # Errors
    /// 429 when that takes too long.
    pub async fn admit_list(self, size_bytes: impl FnOnce() -> usize) -> Result<Option<TimedPermit>, Status> {
        let Some(mut held) = self.0 else { return Ok(None) };
        // Kubernetes' limit is 15% of the level. A flow can also run four lists at a time.
        let most = (held.claim.level.nominal_seats * 15).div_ceil(100).min(held.claim.flow_seats / 4);
        let seats = (size_bytes() as u64).div_ceil(LIST_BYTES_PER_SEAT).min(most);
        if seats <= 1 {
            return Ok(None);
        }
        held.count(-1);
        held.claim.seats = seats;
        let waiting = held.flow.class.queues.lock().enlarge(&held.claim, 1);
        held.wait(Some(waiting)).await?;
        Ok(Some(TimedPermit::holding(held)))
    }

    /// Holds the seat while `work` runs, unless that calls [`give_up_seat_if_slow`].
    pub async fn hold_during<T>(self, work: impl Future<Output = T>) -> T {
        SEAT.scope(RefCell::new(self), work).await
    }
}

/// For a call to another server, or for work that many requests share. If it hangs, it must not use up the seats of requests that
/// have nothing to do with it.
pub async fn give_up_seat_if_slow<T>(call: impl Future<Output = T>) -> T {
    let mut call = pin!(call);
    if let Ok(response) = timeout(UPSTREAM_WAIT_LIMIT, call.as_mut()).await {
        return response;
    }
    let _ = SEAT.try_with(RefCell::take);
    call.await
}
