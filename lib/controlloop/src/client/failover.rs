//! Chooses the master for new connections, and abandons a master after several failed requests in a row.
//!
//! A master without a connection to the other masters still accepts connections and responds to pings, but its requests time out
//! or return server errors. So only the results of requests show whether a master works.

use std::{
    error::Error,
    future::Future,
    pin::{Pin, pin},
    sync::{Arc, Weak},
    task::{Context, Poll},
    time::Duration,
};

use http::{Method, Request, Response, StatusCode};
use hyper_util::client::legacy;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tower::{Layer, Service};
use trireme_transport::tcp::TcpConnection;

use super::{patience::Patience, silence::PING_TIMEOUT};

/// After this many failures without a successful write in between, the client goes to another master.
const MAX_FAILURES: u32 = 3;
/// How long a master may take until it starts to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The same for a [`Heartbeat`]. As long as a kubelet waits.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(10);
/// A request that ends without an answer counts as a failure if it has waited for this long.
const MIN_FAILED_REQUEST_TIME: Duration = Duration::from_secs(5);
/// A master that is slow to answer pings is overloaded, and the next one would be too, once all its clients had moved there. So it gets
/// at most one failure for missing answers and refused heartbeats in this time.
const BUSY_FAILURE_INTERVAL: Duration = Duration::from_secs(40);
/// For this time, the client rather waits for a busy master than returns to the one that it has abandoned.
const AVOID_FOR: Duration = Duration::from_secs(30);
/// After this time new connections try the first master of the list again, so that clients stay distributed over the masters.
const RETURN_TO_FIRST_AFTER: Duration = Duration::from_secs(300);
/// How long the kernel of a master may take to accept a connection, which it also does while the master is busy.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(1);

/// A request with this extension times out sooner, so that its node leaves a master that is stuck. It keeps the usual time while pings
/// are slow: that master is only overloaded, and would have to begin the same work again. Its node also leaves a master that keeps
/// refusing it with 429.
#[derive(Clone, Copy)]
pub struct Heartbeat;

/// The masters in order of preference, and the state of the current one.
pub struct Masters {
    state: Mutex<State>,
    pub(super) ping_patience: Arc<Patience>,
}

struct State {
    /// Never empty.
    names: Vec<String>,
    /// The index of the master to try first.
    preferred: usize,
    /// When `preferred` last changed.
    changed_at: Instant,
    /// Increases each time a master is abandoned. Results of requests from earlier generations do not count for the current
    /// master.
    generation: u64,
    failures: u32,
    /// Requests without an answer are blamed only for their wait after this, so those that wait together count once. `None` while
    /// they wait for a connection.
    blame_from: Option<Instant>,
    /// Cancelled when the current master is abandoned. This ends its connections.
    abandoned: CancellationToken,
    last_abandoned: Option<(String, Instant)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestResult {
    /// A successful write, which needs a quorum.
    Written,
    /// A successful read. The master may have served it from its cache without a quorum.
    Read,
    /// A 429. Each master may give the same answer, as for an eviction that a budget forbids.
    Refused,
    /// A 429 for a [`Heartbeat`]. The master may have more than its share of the nodes.
    HeartbeatRefused,
    /// A server error, or a broken connection.
    Failed,
    /// The request timed out, or its caller cancelled it.
    Unanswered { started: Instant },
    /// No master took the connection.
    NotSent,
}

impl Masters {
    pub fn new(names: Vec<String>) -> Arc<Masters> {
        let state = State {
            names,
            preferred: 0,
            changed_at: Instant::now(),
            generation: 0,
            failures: 0,
            blame_from: None,
            abandoned: CancellationToken::new(),
            last_abandoned: None,
        };
        Arc::new(Masters { state: Mutex::new(state), ping_patience: Arc::new(Patience::new(PING_TIMEOUT)) })
    }

    /// Changes the list, unless the new one is empty. Open connections stay.
    pub fn replace(&self, names: Vec<String>) {
        let mut state = self.state.lock();
        if !names.is_empty() {
            state.preferred = names.iter().position(|name| *name == state.names[state.preferred]).unwrap_or(0);
            state.names = names;
        }
    }

    /// The masters to try for a new connection.
    pub fn candidates(&self) -> Vec<String> {
        let state = self.state.lock();
        let first = if state.changed_at.elapsed() < RETURN_TO_FIRST_AFTER { state.preferred } else { 0 };
        let mut names = state.names.clone();
        names.rotate_left(first);
        names
    }

    pub(super) fn is_avoided(&self, master: &str) -> bool {
        self.state.lock().last_abandoned.as_ref().is_some_and(|(name, at)| name == master && at.elapsed() < AVOID_FOR)
    }

    pub(super) fn on_connecting(&self) {
        self.state.lock().blame_from = None;
    }

    /// Prefers the master to which a connection was made. Returns the token that ends this connection.
    pub(super) fn on_connected(&self, master: &str) -> CancellationToken {
        let mut state = self.state.lock();
        state.blame_from = Some(Instant::now());
        if let Some(index) = state.names.iter().position(|name| name == master).filter(|index| *index != state.preferred) {
            state.preferred = index;
            state.changed_at = Instant::now();
        }
        state.abandoned.clone()
    }

    /// Abandons the current master if its machine does not answer. For a caller that knows of lost machines: pings alone need
    /// six seconds or more.
    pub async fn leave_if_unreachable(&self) {
        let (master, generation) = {
            let state = self.state.lock();
            (state.names[state.preferred].clone(), state.generation)
        };
        if matches!(timeout(ACCEPT_TIMEOUT, TcpConnection::connect(&master)).await, Ok(Ok(_))) {
            return;
        }
        let mut state = self.state.lock();
        if state.generation == generation && state.names[state.preferred] == master && state.names.len() > 1 {
            tracing::warn!(master, "failed to connect to a master; trying the next one");
            state.abandon_current();
        }
    }

    fn generation(&self) -> u64 {
        self.state.lock().generation
    }

    fn record_result(&self, generation: u64, result: RequestResult) {
        let mut state = self.state.lock();
        if state.generation != generation {
            return;
        }
        let interval = if self.ping_patience.is_raised() { BUSY_FAILURE_INTERVAL } else { MIN_FAILED_REQUEST_TIME };
        match result {
            RequestResult::Written => state.failures = 0,
            RequestResult::Read | RequestResult::Refused | RequestResult::NotSent => {}
            RequestResult::Failed => state.failures += 1,
            RequestResult::Unanswered { started } if started.elapsed() < MIN_FAILED_REQUEST_TIME => {}
            RequestResult::Unanswered { .. } | RequestResult::HeartbeatRefused => state.count_failure_once_in(interval),
        }
        if state.failures < MAX_FAILURES || state.names.len() < 2 {
            return;
        }
        let master = &state.names[state.preferred];
        tracing::warn!(master, failures = state.failures, "requests to a master failed; trying the next one");
        state.abandon_current();
    }
}

impl State {
    fn count_failure_once_in(&mut self, interval: Duration) {
        if self.blame_from.is_some_and(|from| from.elapsed() >= interval) {
            self.failures += 1;
            self.blame_from = Some(Instant::now());
        }
    }

    fn abandon_current(&mut self) {
        self.last_abandoned = Some((self.names[self.preferred].clone(), Instant::now()));
        self.preferred = (self.preferred + 1) % self.names.len();
        self.changed_at = Instant::now();
        self.generation += 1;
        self.failures = 0;
        std::mem::take(&mut self.abandoned).cancel();
    }
}

/// Records the results of a client's requests.
#[derive(Clone)]
pub struct FailoverLayer(pub Arc<Masters>);

impl<S> Layer<S> for FailoverLayer {
    type Service = Failover<S>;

    fn layer(&self, inner: S) -> Failover<S> {
        Failover { inner, masters: Arc::clone(&self.0) }
    }
}

#[derive(Clone)]
pub struct Failover<S> {
    inner: S,
    masters: Arc<Masters>,
}

type BoxError = Box<dyn Error + Send + Sync>;

impl<S, Body, ResponseBody> Service<Request<Body>> for Failover<S>
where
    S: Service<Request<Body>, Response = Response<ResponseBody>>,
    S::Future: Send + 'static,
    S::Error: Into<BoxError>,
{
    type Response = Response<ResponseBody>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Response<ResponseBody>, BoxError>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.inner.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let is_read = [Method::GET, Method::HEAD, Method::OPTIONS].contains(request.method());
        let is_heartbeat = request.extensions().get::<Heartbeat>().is_some();
        let first_limit = if is_heartbeat { HEARTBEAT_TIMEOUT } else { RESPONSE_TIMEOUT };
        let ping_patience = Arc::clone(&self.masters.ping_patience);
        let pending = PendingRequest::start(&self.masters);
        let response = self.inner.call(request);
        Box::pin(async move {
            let response: Result<_, BoxError> = in_time(response, first_limit, &ping_patience).await?.map_err(Into::into);
            pending.finish(match response.as_ref().map(Response::status) {
                Ok(status) if status.is_server_error() => RequestResult::Failed,
                Ok(StatusCode::TOO_MANY_REQUESTS) if is_heartbeat => RequestResult::HeartbeatRefused,
                Ok(StatusCode::TOO_MANY_REQUESTS) => RequestResult::Refused,
                Ok(_) if is_read => RequestResult::Read,
                Ok(_) => RequestResult::Written,
                Err(error) if error.downcast_ref().is_some_and(legacy::Error::is_connect) => RequestResult::NotSent,
                Err(_) => RequestResult::Failed,
            });
            response
        })
    }
}

/// Waits for `first_limit`, and up to [`RESPONSE_TIMEOUT`] in all if pings are slow by then.
async fn in_time<T>(response: impl Future<Output = T>, first_limit: Duration, ping_patience: &Patience) -> Result<T, BoxError> {
    let mut response = pin!(response);
    if let Ok(response) = timeout(first_limit, &mut response).await {
        return Ok(response);
    }
    let limit = if ping_patience.is_raised() { RESPONSE_TIMEOUT } else { first_limit };
    timeout(limit - first_limit, response).await.map_err(|_| format!("the master did not respond within {limit:?}").into())
}

/// Records the result of one request. If it is dropped before, the request had no answer.
struct PendingRequest {
    masters: Weak<Masters>,
    generation: u64,
    started: Instant,
}

impl PendingRequest {
    fn start(masters: &Arc<Masters>) -> PendingRequest {
        PendingRequest { masters: Arc::downgrade(masters), generation: masters.generation(), started: Instant::now() }
    }

    fn finish(mut self, result: RequestResult) {
        // Without its masters, `drop` records nothing.
        if let Some(masters) = std::mem::take(&mut self.masters).upgrade() {
            masters.record_result(self.generation, result);
        }
    }
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        if let Some(masters) = self.masters.upgrade() {
            masters.record_result(self.generation, RequestResult::Unanswered { started: self.started });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masters() -> Arc<Masters> {
        Masters::new(["a", "b", "c"].map(str::to_owned).to_vec())
    }

    fn first(masters: &Masters) -> String {
        masters.candidates()[0].clone()
    }

    #[test]
    fn a_master_is_abandoned_after_failures_without_a_write_in_between() {
        use RequestResult::{Failed, NotSent, Read, Written};
        for (results, expected) in [
            (vec![Failed, Failed], "a"),
            (vec![Failed, Failed, Failed], "b"),
            (vec![Failed, Failed, Written, Failed, Failed], "a"),
            (vec![Failed, Failed, NotSent], "a"),
            // A master without a quorum can still serve reads from its cache.
            (vec![Failed, Read, Failed, Read, Failed], "b"),
        ] {
            let masters = masters();
            let abandoned = masters.on_connected("a");
            for result in &results {
                masters.record_result(masters.generation(), *result);
            }
            assert_eq!(first(&masters), expected, "{results:?}");
            assert_eq!(abandoned.is_cancelled(), expected != "a", "connections to an abandoned master end");
        }
    }

    #[test]
    fn late_results_of_an_abandoned_master_do_not_count_for_the_next() {
        let masters = masters();
        for _ in 0..10 {
            masters.record_result(0, RequestResult::Failed);
        }
        assert_eq!(first(&masters), "b");
        assert!(!masters.on_connected("c").is_cancelled());
        assert_eq!(first(&masters), "c");
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_master_is_tried_again_after_a_while() {
        let masters = masters();
        masters.on_connected("c");
        assert_eq!(first(&masters), "c");
        tokio::time::advance(RETURN_TO_FIRST_AFTER).await;
        assert_eq!(first(&masters), "a");
    }

    #[test]
    fn a_new_list_keeps_the_current_master_unless_it_lacks_it() {
        let masters = masters();
        masters.on_connected("c");
        masters.replace(["d", "c"].map(str::to_owned).to_vec());
        assert_eq!(masters.candidates(), ["c", "d"]);
        masters.replace(vec!["e".to_owned()]);
        masters.replace(Vec::new());
        assert_eq!(masters.candidates(), ["e"]);
    }

    #[tokio::test]
    async fn a_master_is_left_at_once_only_if_it_accepts_no_connection() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let masters = Masters::new(vec![address.clone(), "b".to_owned()]);
        let abandoned = masters.on_connected(&address);
        masters.leave_if_unreachable().await;
        assert_eq!((first(&masters), abandoned.is_cancelled()), (address, false), "a master that is only busy");
        drop(listener);
        masters.leave_if_unreachable().await;
        assert_eq!((first(&masters).as_str(), abandoned.is_cancelled()), ("b", true));
    }

    #[test]
    fn the_only_master_is_never_abandoned() {
        let masters = Masters::new(vec!["a".to_owned()]);
        let abandoned = masters.on_connected("a");
        for _ in 0..10 {
            masters.record_result(0, RequestResult::Failed);
        }
        assert!(!abandoned.is_cancelled());
    }

    async fn cancel_ten_requests_after(masters: &Arc<Masters>, wait: Duration) {
        let _requests: Vec<PendingRequest> = (0..10).map(|_| PendingRequest::start(masters)).collect();
        tokio::time::advance(wait).await;
    }

    #[tokio::test(start_paused = true)]
    async fn cancelled_requests_count_only_after_a_while_and_once_if_they_waited_together() {
        let masters = masters();
        masters.on_connected("a");
        for _ in 0..10 {
            cancel_ten_requests_after(&masters, MIN_FAILED_REQUEST_TIME / 2).await;
        }
        for expected in ["a", "a", "b"] {
            cancel_ten_requests_after(&masters, MIN_FAILED_REQUEST_TIME).await;
            assert_eq!(first(&masters), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_heartbeat_times_out_sooner_unless_pings_are_slow() {
        for (is_heartbeat, ping_ms, expected) in [(true, 10, 10), (true, 1000, 30), (false, 10, 30), (false, 1000, 30)] {
            let masters = masters();
            masters.ping_patience.on_answer(Duration::from_millis(ping_ms));
            let stuck = tower::service_fn(|_| std::future::pending::<Result<Response<()>, BoxError>>());
            let mut request = Request::new(());
            if is_heartbeat {
                request.extensions_mut().insert(Heartbeat);
            }
            let started = Instant::now();
            let error = FailoverLayer(masters).layer(stuck).call(request).await.unwrap_err();
            assert_eq!(error.to_string(), format!("the master did not respond within {expected}s"));
            assert_eq!(started.elapsed().as_secs(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_a_connection_is_no_failure() {
        let masters = masters();
        masters.on_connected("a");
        masters.on_connecting();
        for _ in 0..MAX_FAILURES {
            cancel_ten_requests_after(&masters, MIN_FAILED_REQUEST_TIME).await;
        }
        assert_eq!((first(&masters).as_str(), masters.state.lock().failures), ("a", 0));
    }

    #[tokio::test(start_paused = true)]
    async fn an_abandoned_master_is_avoided_for_a_while() {
        let masters = masters();
        masters.state.lock().abandon_current();
        assert_eq!(["a", "b"].map(|master| masters.is_avoided(master)), [true, false]);
        tokio::time::advance(AVOID_FOR).await;
        assert!(!masters.is_avoided("a"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_master_that_is_slow_to_answer_pings_has_minutes_to_answer_a_write() {
        for (request_seconds, expected) in [(10, 120), (30, 180)] {
            let masters = masters();
            masters.on_connected("a");
            let started = Instant::now();
            while first(&masters) == "a" {
                let _request = PendingRequest::start(&masters);
                tokio::time::advance(Duration::from_secs(request_seconds)).await;
                masters.ping_patience.on_answer(Duration::from_secs(1));
            }
            assert_eq!(started.elapsed().as_secs(), expected);
        }
    }

    async fn answer_a_write(masters: &Arc<Masters>, is_heartbeat: bool, status: u16) {
        let master = tower::service_fn(|_| std::future::ready(Response::builder().status(status).body(())));
        let mut request = Request::patch("/").body(()).unwrap();
        if is_heartbeat {
            request.extensions_mut().insert(Heartbeat);
        }
        FailoverLayer(masters.clone()).layer(master).call(request).await.unwrap();
    }

    #[tokio::test]
    async fn a_refused_write_does_not_make_up_for_failures() {
        for (status, expected) in [(200, "a"), (429, "b")] {
            let masters = masters();
            masters.on_connected("a");
            for status in [503, 503, status, 503] {
                answer_a_write(&masters, false, status).await;
            }
            assert_eq!(first(&masters), expected, "{status}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_master_that_keeps_refusing_heartbeats_is_left_after_a_while() {
        for (is_heartbeat, ping_ms, expected) in [(true, 10, Some(15)), (true, 1000, Some(120)), (false, 10, None)] {
            let masters = masters();
            let abandoned = masters.on_connected("a");
            let mut left_after = None;
            for second in 1..300 {
                tokio::time::advance(Duration::from_secs(1)).await;
                masters.ping_patience.on_answer(Duration::from_millis(ping_ms));
                answer_a_write(&masters, is_heartbeat, 429).await;
                left_after = left_after.or(abandoned.is_cancelled().then_some(second));
            }
            assert_eq!(left_after, expected, "heartbeat: {is_heartbeat}, pings of {ping_ms} ms");
        }
    }
}
