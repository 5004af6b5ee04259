//! Chooses the master for new connections, and abandons a master after several failed requests in a row.
//!
//! A master without a connection to the other masters still accepts connections and responds to pings, but its requests time out
//! or return server errors. So only the results of requests show whether a master works.

use std::{
    error::Error,
    future::Future,
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll},
    time::Duration,
};

use http::{Method, Request, Response};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tower::{Layer, Service};
use trireme_transport::tcp::TcpConnection;

/// After this many failures without a successful write in between, the client goes to another master.
const MAX_FAILURES: u32 = 3;
/// How long a master may take until it starts to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// A request that its caller cancels counts as a failure if it has run for this long.
const MIN_FAILED_REQUEST_TIME: Duration = Duration::from_secs(5);
/// After this time new connections try the first master of the list again, so that clients stay distributed over the masters.
const RETURN_TO_FIRST_AFTER: Duration = Duration::from_secs(300);
/// How long the kernel of a master may take to accept a connection, which it also does while the master is busy.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(1);

/// The masters in order of preference, and the state of the current one.
pub struct Masters {
    state: Mutex<State>,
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
    /// Cancelled when the current master is abandoned. This ends its connections.
    abandoned: CancellationToken,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestResult {
    /// A successful write, which needs a quorum.
    Written,
    /// A successful read. The master may have served it from its cache without a quorum.
    Read,
    /// No response, or a server error.
    Failed,
}

impl Masters {
    pub fn new(names: Vec<String>) -> Arc<Masters> {
        let changed_at = Instant::now();
        let abandoned = CancellationToken::new();
        let state = State { names, preferred: 0, changed_at, generation: 0, failures: 0, abandoned };
        Arc::new(Masters { state: Mutex::new(state) })
    }

    /// Changes the list, unless the new one is empty. Open connections stay.
    pub fn replace(&self, names: Vec<String>) {
        let mut state = self.state.lock();
        if !names.is_empty() {
            state.preferred = names.iter().position(|name| *name == state.names[state.preferred]).unwrap_or(0);
            state.names = names;
        }
    }

    /// The masters to try for a new connection, and the token that ends this connection.
    pub fn candidates(&self) -> (Vec<String>, CancellationToken) {
        let state = self.state.lock();
        let first = if state.changed_at.elapsed() < RETURN_TO_FIRST_AFTER { state.preferred } else { 0 };
        let mut names = state.names.clone();
        names.rotate_left(first);
        (names, state.abandoned.clone())
    }

    /// Prefers the master to which a connection was made, unless `abandoned`, the connection's token, was cancelled meanwhile.
    pub(super) fn on_connected(&self, master: &str, abandoned: &CancellationToken) {
        let mut state = self.state.lock();
        let Some(index) = state.names.iter().position(|name| name == master) else { return };
        if !abandoned.is_cancelled() && index != state.preferred {
            state.preferred = index;
            state.changed_at = Instant::now();
        }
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
            tracing::warn!(master, "a master accepts no connection; trying the next one");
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
        match result {
            RequestResult::Written => state.failures = 0,
            RequestResult::Read => {}
            RequestResult::Failed => state.failures += 1,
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
    fn abandon_current(&mut self) {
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
        let pending = PendingRequest::start(&self.masters);
        let response = self.inner.call(request);
        Box::pin(async move {
            let response = match timeout(RESPONSE_TIMEOUT, response).await {
                Ok(response) => response.map_err(Into::into),
                Err(_) => Err(format!("the master did not respond within {RESPONSE_TIMEOUT:?}").into()),
            };
            pending.finish(match &response {
                Ok(response) if response.status().is_server_error() => RequestResult::Failed,
                Ok(_) if is_read => RequestResult::Read,
                Ok(_) => RequestResult::Written,
                Err(_) => RequestResult::Failed,
            });
            response
        })
    }
}

/// Records the result of one request, also if the caller cancels it.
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
        if let Some(masters) = self.masters.upgrade()
            && self.started.elapsed() >= MIN_FAILED_REQUEST_TIME
        {
            masters.record_result(self.generation, RequestResult::Failed);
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
        masters.candidates().0[0].clone()
    }

    #[test]
    fn a_master_is_abandoned_after_failures_without_a_write_in_between() {
        use RequestResult::{Failed, Read, Written};
        for (results, expected) in [
            (vec![Failed, Failed], "a"),
            (vec![Failed, Failed, Failed], "b"),
            (vec![Failed, Failed, Written, Failed, Failed], "a"),
            // A master without a quorum can still serve reads from its cache.
            (vec![Failed, Read, Failed, Read, Failed], "b"),
        ] {
            let masters = masters();
            let (_, abandoned) = masters.candidates();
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
        let (_, abandoned) = masters.candidates();
        for _ in 0..10 {
            masters.record_result(0, RequestResult::Failed);
        }
        assert_eq!(first(&masters), "b");
        masters.on_connected("a", &abandoned);
        assert_eq!(first(&masters), "b", "a connection that started earlier does not count");
        masters.on_connected("c", &masters.candidates().1);
        assert_eq!(first(&masters), "c");
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_master_is_tried_again_after_a_while() {
        let masters = masters();
        masters.on_connected("c", &masters.candidates().1);
        assert_eq!(first(&masters), "c");
        tokio::time::advance(RETURN_TO_FIRST_AFTER).await;
        assert_eq!(first(&masters), "a");
    }

    #[test]
    fn a_new_list_keeps_the_current_master_unless_it_lacks_it() {
        let masters = masters();
        masters.on_connected("c", &masters.candidates().1);
        masters.replace(["d", "c"].map(str::to_owned).to_vec());
        assert_eq!(masters.candidates().0, ["c", "d"]);
        masters.replace(vec!["e".to_owned()]);
        masters.replace(Vec::new());
        assert_eq!(masters.candidates().0, ["e"]);
    }

    #[tokio::test]
    async fn a_master_is_left_at_once_only_if_it_accepts_no_connection() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let masters = Masters::new(vec![address.clone(), "b".to_owned()]);
        let (_, abandoned) = masters.candidates();
        masters.leave_if_unreachable().await;
        assert_eq!((first(&masters), abandoned.is_cancelled()), (address, false), "a master that is only busy");
        drop(listener);
        masters.leave_if_unreachable().await;
        assert_eq!((first(&masters).as_str(), abandoned.is_cancelled()), ("b", true));
    }

    #[test]
    fn the_only_master_is_never_abandoned() {
        let masters = Masters::new(vec!["a".to_owned()]);
        let (_, abandoned) = masters.candidates();
        for _ in 0..10 {
            masters.record_result(0, RequestResult::Failed);
        }
        assert!(!abandoned.is_cancelled());
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_request_counts_as_a_failure_only_after_a_while() {
        let masters = masters();
        for _ in 0..10 {
            drop(PendingRequest::start(&masters));
        }
        assert_eq!(first(&masters), "a");
        let requests: Vec<PendingRequest> = (0..3).map(|_| PendingRequest::start(&masters)).collect();
        tokio::time::advance(MIN_FAILED_REQUEST_TIME).await;
        drop(requests);
        assert_eq!(first(&masters), "b");
    }
}
