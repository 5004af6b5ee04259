//! Limits how long a request waits for its response, and reports how it ended to the client's [`Masters`].

use std::{
    error::Error,
    future::Future,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use http::{Method, Request, Response, StatusCode};
use hyper_util::client::legacy;
use tokio::time::{Instant, timeout};
use tower::{Layer, Service};

use super::{
    failover::{Generation, NORMAL_TIMEOUTS, Observation, RequestResult},
    masters::Masters,
};

/// How long a master may take until it starts to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const REVIEW_PATHS: [&str; 2] = ["/apis/authentication.k8s.io/", "/apis/authorization.k8s.io/"];

/// A request with this extension times out sooner, so that its node leaves a master that is stuck. It gets more time while the
/// masters are busy, because they would have to begin the same work again. Its node also leaves a master that keeps refusing it with 429.
#[derive(Clone, Copy)]
pub struct Heartbeat;

/// Records the results of a client's requests.
#[derive(Clone)]
pub struct FailoverLayer(pub Arc<Masters>);

impl<S> Layer<S> for FailoverLayer {
    type Service = FailoverService<S>;

    fn layer(&self, inner: S) -> FailoverService<S> {
        FailoverService { inner, masters: Arc::clone(&self.0) }
    }
}

#[derive(Clone)]
pub struct FailoverService<S> {
    inner: S,
    masters: Arc<Masters>,
}

type BoxError = Box<dyn Error + Send + Sync>;

impl<S, Body, ResponseBody> Service<Request<Body>> for FailoverService<S>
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
        let is_write = is_write(&request);
        let is_heartbeat = request.extensions().get::<Heartbeat>().is_some();
        let pending = PendingRequest::start(&self.masters);
        let response = self.inner.call(request);
        Box::pin(async move {
            let response = if is_heartbeat {
                wait_for_heartbeat(response, &pending.masters).await
            } else {
                timeout(RESPONSE_TIMEOUT, response).await.map_err(|_| RESPONSE_TIMEOUT)
            };
            let response = response.map_err(|limit| format!("the master did not respond within {limit:?}"))?;
            let response: Result<_, BoxError> = response.map_err(Into::into);
            pending.finish(match response.as_ref().map(Response::status) {
                Ok(status) if status.is_server_error() => RequestResult::Failed,
                Ok(StatusCode::TOO_MANY_REQUESTS) if is_heartbeat => RequestResult::HeartbeatThrottled,
                Ok(status) if is_write && needs_quorum(status) => RequestResult::Written,
                Ok(_) => RequestResult::Inconclusive,
                Err(error) if error.downcast_ref().is_some_and(legacy::Error::is_connect) => RequestResult::Inconclusive,
                Err(_) => RequestResult::Failed,
            });
            response
        })
    }
}

/// A review is a POST that stores nothing, so it can succeed without a quorum.
fn is_write<Body>(request: &Request<Body>) -> bool {
    let is_read = [Method::GET, Method::HEAD, Method::OPTIONS].contains(request.method());
    let is_review = REVIEW_PATHS.iter().any(|prefix| request.uri().path().starts_with(prefix));
    !is_read && !is_review
}

/// Whether a master returns this status for a write only if it has a quorum. It confirms a conflict or a missing object with a
/// linearizable read, but it can reject a bad, forbidden or throttled request by itself.
fn needs_quorum(status: StatusCode) -> bool {
    status.is_success() || matches!(status, StatusCode::CONFLICT | StatusCode::NOT_FOUND)
}

/// The masters can become busy while the heartbeat waits, so its timeout is read again when the normal one has passed.
///
/// # Errors
/// The timeout, when it has passed.
async fn wait_for_heartbeat<T>(response: impl Future<Output = T>, masters: &Masters) -> Result<T, Duration> {
    let mut response = pin!(response);
    if let Ok(response) = timeout(NORMAL_TIMEOUTS.heartbeat, &mut response).await {
        return Ok(response);
    }
    let limit = masters.timeouts().heartbeat;
    timeout(limit - NORMAL_TIMEOUTS.heartbeat, response).await.map_err(|_| limit)
}

/// Reports the result of one request when it is dropped.
struct PendingRequest {
    masters: Arc<Masters>,
    generation: Generation,
    started: Instant,
    /// `None` while there is no response.
    result: Option<RequestResult>,
}

impl PendingRequest {
    fn start(masters: &Arc<Masters>) -> PendingRequest {
        PendingRequest { masters: Arc::clone(masters), generation: masters.generation(), started: Instant::now(), result: None }
    }

    fn finish(mut self, result: RequestResult) {
        self.result = Some(result);
    }
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        let result = self.result.unwrap_or(RequestResult::Unanswered { waited: self.started.elapsed() });
        self.masters.observe(Observation::Request(self.generation, result));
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

    async fn cancel_ten_requests_after(masters: &Arc<Masters>, wait: Duration) {
        let _requests: Vec<PendingRequest> = (0..10).map(|_| PendingRequest::start(masters)).collect();
        tokio::time::advance(wait).await;
    }

    #[tokio::test(start_paused = true)]
    async fn cancelled_requests_count_only_after_a_while_and_once_if_they_waited_together() {
        let masters = masters();
        masters.on_connected("a");
        for _ in 0..10 {
            cancel_ten_requests_after(&masters, NORMAL_TIMEOUTS.failure_interval / 2).await;
        }
        for expected in ["a", "a", "b"] {
            cancel_ten_requests_after(&masters, NORMAL_TIMEOUTS.failure_interval).await;
            assert_eq!(first(&masters), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_heartbeat_times_out_sooner_unless_pings_are_slow() {
        for (is_heartbeat, ping_ms, expected) in [(true, 10, 10), (true, 1000, 30), (false, 10, 30), (false, 1000, 30)] {
            let masters = masters();
            masters.observe(Observation::PingAnswered { round_trip: Duration::from_millis(ping_ms) });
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

    async fn send_write(masters: &Arc<Masters>, is_heartbeat: bool, status: u16) {
        let master = tower::service_fn(|_| std::future::ready(Response::builder().status(status).body(())));
        let mut request = Request::patch("/").body(()).unwrap();
        if is_heartbeat {
            request.extensions_mut().insert(Heartbeat);
        }
        FailoverLayer(masters.clone()).layer(master).call(request).await.unwrap();
    }

    #[tokio::test]
    async fn a_refused_write_does_not_make_up_for_failures() {
        for (status, expected) in [(200, "a"), (404, "a"), (409, "a"), (400, "b"), (401, "b"), (403, "b"), (429, "b")] {
            let masters = masters();
            masters.on_connected("a");
            for status in [503, 503, status, 503] {
                send_write(&masters, false, status).await;
            }
            assert_eq!(first(&masters), expected, "{status}");
        }
    }

    #[tokio::test]
    async fn a_review_does_not_make_up_for_failures() {
        for path in ["/apis/authentication.k8s.io/v1/tokenreviews", "/apis/authorization.k8s.io/v1/subjectaccessreviews"] {
            let masters = masters();
            masters.on_connected("a");
            send_write(&masters, false, 503).await;
            send_write(&masters, false, 503).await;
            let master = tower::service_fn(|_| std::future::ready(Response::builder().status(201).body(())));
            FailoverLayer(masters.clone()).layer(master).call(Request::post(path).body(()).unwrap()).await.unwrap();
            send_write(&masters, false, 503).await;
            assert_eq!(first(&masters), "b", "{path}");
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
                masters.observe(Observation::PingAnswered { round_trip: Duration::from_millis(ping_ms) });
                send_write(&masters, is_heartbeat, 429).await;
                left_after = left_after.or(abandoned.is_cancelled().then_some(second));
            }
            assert_eq!(left_after, expected, "heartbeat: {is_heartbeat}, pings of {ping_ms} ms");
        }
    }
}
