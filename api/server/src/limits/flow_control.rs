//! Limits the number of concurrent requests, as Kubernetes' API Priority and Fairness does. Node agents and other callers have
//! separate limits, and each caller has a lower one, so that no client can block the others. The control loops and members of
//! `system:masters` have no limit. Health checks do not pass through here. The heartbeats of nodes have limits of their own, so that
//! they never wait behind the statuses of pods.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use trireme_kinds::{registry::Resource, status::Status};
use trireme_transport::identity::MASTERS;

use crate::caller::context::{CONTROLLER_MANAGER, Origin, RequestContext, SCHEDULER};

/// A class of callers that share a limit of requests, and threads for heavy work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CallerClass {
    Masters,
    /// The scheduler and the controllers.
    ControlLoops,
    Nodes,
    Others,
}

impl CallerClass {
    pub const ALL: [Self; 4] = [Self::Masters, Self::ControlLoops, Self::Nodes, Self::Others];

    pub fn of(context: &RequestContext) -> Self {
        match context.user.name.as_str() {
            _ if context.origin != Origin::Client => Self::ControlLoops,
            SCHEDULER | CONTROLLER_MANAGER => Self::ControlLoops,
            _ if context.is_in(MASTERS) => Self::Masters,
            _ if context.node_name().is_some() => Self::Nodes,
            _ => Self::Others,
        }
    }
}

/// The limits of one class.
#[derive(Clone, Copy, Debug)]
struct Limits {
    /// Concurrent requests of one class.
    requests_per_class: usize,
    /// Concurrent requests of one caller.
    requests_per_caller: usize,
    /// Requests of one caller that wait.
    queued_per_caller: usize,
    /// How long a request waits. `k8s.io/apiserver` allows a quarter of the request's timeout.
    queue_timeout: Duration,
    /// Large bodies in memory.
    large_bodies_per_class: usize,
    large_bodies_per_caller: usize,
}

impl Limits {
    const OTHERS: Self = Self {
        requests_per_class: 600,
        requests_per_caller: 30,
        queued_per_caller: 500,
        queue_timeout: Duration::from_secs(15),
        large_bodies_per_class: 16,
        large_bodies_per_caller: 2,
    };

    /// Thousands of nodes can write at once, and each step of another request waits for a step of all that run. Nodes give up after
    /// 10 s, so a longer wait would only admit requests that are about to be cancelled.
    const NODES: Self =
        Self { requests_per_class: 160, requests_per_caller: 8, queue_timeout: Duration::from_secs(5), ..Self::OTHERS };

    /// Enough for 5,000 nodes on one master while each write takes a second.
    const HEARTBEATS: Self = Self { requests_per_class: 600, ..Self::NODES };
}

/// When a class has this many callers in memory, those without a request are removed.
const CALLERS_BEFORE_CLEANUP: usize = 10_000;

pub struct FlowControl {
    /// For the requests of nodes to Leases. They need no watch cache, so they must not wait behind reads that do.
    heartbeats: ClassState,
    /// For their requests to Nodes, like `node-high` in Kubernetes.
    node_objects: ClassState,
    nodes: ClassState,
    others: ClassState,
}

/// The free capacity of a class.
struct ClassState {
    limits: Limits,
    requests: Arc<Semaphore>,
    large_bodies: Arc<Semaphore>,
    callers: Mutex<HashMap<String, Arc<Caller>>>,
}

struct Caller {
    requests: Arc<Semaphore>,
    /// For running and waiting requests.
    running_or_queued: Arc<Semaphore>,
    large_bodies: Arc<Semaphore>,
}

/// The permission to process one request, until it is dropped.
#[derive(Default)]
pub struct Seat {
    queue_timeout: Duration,
    /// The semaphores of the caller and of the class for a large body. Empty for callers without limits.
    large_bodies: Vec<Arc<Semaphore>>,
    permits: Vec<OwnedSemaphorePermit>,
}

impl Default for FlowControl {
    fn default() -> Self {
        Self::new(Limits::HEARTBEATS, Limits::NODES, Limits::OTHERS)
    }
}

impl FlowControl {
    fn new(heartbeats: Limits, nodes: Limits, others: Limits) -> Self {
        let state = |limits: Limits| ClassState {
            limits,
            requests: Arc::new(Semaphore::new(limits.requests_per_class)),
            large_bodies: Arc::new(Semaphore::new(limits.large_bodies_per_class)),
            callers: Mutex::default(),
        };
        Self { heartbeats: state(heartbeats), node_objects: state(nodes), nodes: state(nodes), others: state(others) }
    }

    /// Waits until the caller may make another request. `resource` is `None` for a path that is not that of a resource.
    ///
    /// # Errors
    /// 429 when too many other requests are running or waiting.
    pub async fn admit(&self, context: &RequestContext, resource: Option<&Resource>) -> Result<Seat, Status> {
        let class = match CallerClass::of(context) {
            CallerClass::Nodes => match resource.map(|resource| (resource.group.as_str(), resource.plural.as_str())) {
                Some(("coordination.k8s.io", "leases")) => &self.heartbeats,
                Some(("", "nodes")) => &self.node_objects,
                _ => &self.nodes,
            },
            CallerClass::Others => &self.others,
            CallerClass::Masters | CallerClass::ControlLoops => return Ok(Seat::default()),
        };
        let queue_timeout = class.limits.queue_timeout;
        let caller = class.caller(&context.user.name);
        let queued = caller.running_or_queued.clone().try_acquire_owned().map_err(|_| too_many_requests())?;
        let mut permits = acquire([&caller.requests, &class.requests], queue_timeout).await?;
        permits.push(queued);
        let large_bodies = vec![caller.large_bodies.clone(), class.large_bodies.clone()];
        Ok(Seat { queue_timeout, large_bodies, permits })
    }
}

impl ClassState {
    fn caller(&self, user: &str) -> Arc<Caller> {
        let limits = &self.limits;
        let mut callers = self.callers.lock();
        if let Some(caller) = callers.get(user) {
            return caller.clone();
        }
        if callers.len() >= CALLERS_BEFORE_CLEANUP {
            // A caller with a request has fewer permits than at the start.
            let all_permits = limits.requests_per_caller + limits.queued_per_caller;
            callers.retain(|_, caller| caller.running_or_queued.available_permits() < all_permits);
        }
        let caller = Arc::new(Caller {
            requests: Arc::new(Semaphore::new(limits.requests_per_caller)),
            running_or_queued: Arc::new(Semaphore::new(limits.requests_per_caller + limits.queued_per_caller)),
            large_bodies: Arc::new(Semaphore::new(limits.large_bodies_per_caller)),
        });
        callers.insert(user.to_owned(), caller.clone());
        caller
    }
}

impl Seat {
    /// Waits until another large body may be in memory. The body counts until the seat is dropped.
    ///
    /// # Errors
    /// 429 when that takes too long.
    pub async fn admit_large_body(&mut self) -> Result<(), Status> {
        let wanted = std::mem::take(&mut self.large_bodies);
        self.permits.extend(acquire(&wanted, self.queue_timeout).await?);
        Ok(())
    }
}

/// Acquires one permit of each semaphore in order. The caller's own semaphore must come first: a request that waits for it must
/// not hold a permit that other callers need.
async fn acquire<'a>(
    semaphores: impl IntoIterator<Item = &'a Arc<Semaphore>>,
    queue_timeout: Duration,
) -> Result<Vec<OwnedSemaphorePermit>, Status> {
    let acquired = async {
        let mut permits = Vec::new();
        for semaphore in semaphores {
            permits.push(semaphore.clone().acquire_owned().await.map_err(|_| too_many_requests())?);
        }
        Ok(permits)
    };
    tokio::time::timeout(queue_timeout, acquired).await.unwrap_or_else(|_| Err(too_many_requests()))
}

fn too_many_requests() -> Status {
    Status::too_many_requests("Too many requests, please try again later.", 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_of_a_controllers_account_does_not_lift_the_limits() {
        let controller = RequestContext::controller("node-controller");
        assert_eq!(CallerClass::of(&controller), CallerClass::ControlLoops);
        assert_eq!(CallerClass::of(&RequestContext::of(controller.user)), CallerClass::Others);
    }

    const LOW_LIMITS: Limits = Limits {
        requests_per_class: 3,
        requests_per_caller: 2,
        queued_per_caller: 1,
        queue_timeout: Duration::from_secs(15),
        large_bodies_per_class: 2,
        large_bodies_per_caller: 1,
    };
    const LOW_NODE_LIMITS: Limits = Limits { queue_timeout: Duration::from_secs(5), ..LOW_LIMITS };

    fn node(name: &str) -> RequestContext {
        RequestContext::authenticated(format!("system:node:{name}"), ["system:nodes".to_owned()])
    }

    #[test]
    fn the_leaders_control_loops_are_a_class_of_their_own() {
        for (user, class) in [(SCHEDULER, CallerClass::ControlLoops), ("admin", CallerClass::Masters)] {
            assert_eq!(CallerClass::of(&RequestContext::master(user)), class, "{user}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_waits_only_for_its_own_requests() {
        let control = Arc::new(FlowControl::new(LOW_NODE_LIMITS, LOW_NODE_LIMITS, LOW_LIMITS));
        let first = control.admit(&node("a"), None).await.expect("a seat");
        let _second = control.admit(&node("a"), None).await.expect("a seat");
        let waiting = tokio::spawn({
            let control = control.clone();
            async move { control.admit(&node("a"), None).await.map(drop) }
        });
        tokio::task::yield_now().await;
        let refused = control.admit(&node("a"), None).await.map(drop).expect_err("one waits already");
        assert_eq!((refused.code, refused.details.and_then(|details| details.retry_after_seconds)), (429, Some(1)));
        let _other = control.admit(&node("b"), None).await.expect("a seat for another node");
        for who in [RequestContext::master("admin"), RequestContext::authenticated(SCHEDULER, []), node("")] {
            assert!(control.admit(&who, None).await.is_ok(), "{}", who.user.name);
        }
        drop(first);
        assert_eq!(waiting.await.expect("it ends"), Ok(()));
        let full = control.admit(&node("c"), None).await.expect("the last seat of the class");
        let refused = control.admit(&node("d"), None).await.map(drop);
        assert_eq!(refused.map_err(|status| status.code), Err(429), "after the queue timeout");
        drop(full);
        assert!(control.admit(&node("d"), None).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeats_do_not_wait_behind_other_requests_of_nodes() {
        let control = FlowControl::new(LOW_NODE_LIMITS, LOW_NODE_LIMITS, LOW_LIMITS);
        let registry = trireme_kinds::builtin::default_registry();
        let admit =
            async |name, group, plural| control.admit(&node(name), registry.get(group, "v1", plural).map(|it| &**it)).await;
        let all_seats = async |plural| [admit("a", "", plural).await, admit("a", "", plural).await, admit("b", "", plural).await];
        let started = tokio::time::Instant::now();
        let taken = [all_seats("pods").await, all_seats("nodes").await];
        assert!(taken.iter().flatten().all(Result::is_ok));
        assert!(admit("a", "coordination.k8s.io", "leases").await.is_ok());
        assert!(admit("b", "", "pods").await.is_err());
        assert_eq!(started.elapsed(), LOW_NODE_LIMITS.queue_timeout);
    }

    #[tokio::test(start_paused = true)]
    async fn large_bodies_are_limited() {
        let control = FlowControl::new(LOW_NODE_LIMITS, LOW_NODE_LIMITS, LOW_LIMITS);
        let mut first = control.admit(&node("a"), None).await.expect("a seat");
        first.admit_large_body().await.expect("the first");
        first.admit_large_body().await.expect("it is counted once");
        let mut second = control.admit(&node("a"), None).await.expect("a seat");
        assert_eq!(second.admit_large_body().await.map_err(|status| status.code), Err(429));
        let mut admin = control.admit(&RequestContext::master("admin"), None).await.expect("a seat");
        admin.admit_large_body().await.expect("no limit");
    }
}
