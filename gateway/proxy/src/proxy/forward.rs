//! Sends a request to an endpoint, and to another one if that is safe.

use std::{error::Error, io, net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use http::{
    HeaderMap, HeaderValue, Request, Response, StatusCode, Version,
    header::{CONTENT_LENGTH, CONTENT_TYPE, UPGRADE},
    request::Parts,
};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout_at},
};
use trireme_gateway_rules::table::{Handling, Retry, Timeouts};

use super::{
    context::{BoxedBody, ProxyContext},
    download::Download,
    mirror::Mirror,
    refusal::Refusal,
    upload::{Buffering, MirrorChunk, Payload, Progress, SharedProgress, Upload, empty},
};
use crate::upstream::{Endpoint, EndpointChoice, Pool, SendError, for_pool};

/// For a body that is buffered only so that it can be sent again.
const DEFAULT_MEMORY_BYTES: u64 = 64 * 1024;

pub struct Forward<'a> {
    pub context: &'a ProxyContext,
    pub pool: &'a Pool,
    pub choice: EndpointChoice,
    /// The one that the client's cookie names.
    pub preferred: Option<Arc<Endpoint>>,
    pub timeouts: &'a Timeouts,
    pub handling: &'a Handling,
    pub body_limit: u64,
    pub mirrors: Vec<Mirror>,
    /// When the client's request arrived.
    pub began: Instant,
}

pub struct BackendResponse {
    pub response: Response<Download>,
    pub endpoint: Arc<Endpoint>,
}

/// A request with the progress of its body.
type Attempt = (Request<BoxedBody>, Option<SharedProgress>);

/// How an attempt has failed.
struct FailedAttempt {
    /// What the client gets unless another attempt succeeds.
    outcome: Result<BackendResponse, Refusal>,
    next: NextAttempt,
}

enum NextAttempt {
    Stop,
    /// The endpoint has only closed an idle connection.
    SameEndpoint(Option<Box<Attempt>>),
    /// With the request, if the endpoint has not seen it.
    OtherEndpoint(Option<Box<Attempt>>),
}

impl NextAttempt {
    /// `is_stale` says that the error came from a reused connection, and `is_allowed` that the route retries such an error.
    fn after_error(endpoint: &Endpoint, is_stale: bool, is_allowed: bool, unsent: Option<Box<Attempt>>) -> Self {
        if is_stale && !endpoint.lost.is_cancelled() {
            Self::SameEndpoint(unsent)
        } else if is_allowed {
            Self::OtherEndpoint(unsent)
        } else {
            Self::Stop
        }
    }
}

impl<'a> Forward<'a> {
    /// For the gateway's own requests, and as the base for the requests of clients.
    pub fn new(
        context: &'a ProxyContext,
        pool: &'a Pool,
        timeouts: &'a Timeouts,
        handling: &'a Handling,
        began: Instant,
    ) -> Self {
        Forward {
            context,
            pool,
            choice: EndpointChoice::RoundRobin,
            preferred: None,
            timeouts,
            handling,
            body_limit: u64::MAX,
            mirrors: Vec::new(),
            began,
        }
    }

    /// Sends the request, and repeats it as the route's [`Retry`] allows. `last_endpoint` follows the attempts, for the access
    /// log.
    ///
    /// A request is sent again only if the endpoint has not seen it, or if its method may be repeated and its whole body is
    /// buffered. If the first attempt fails because a reused connection was closed, the same endpoint gets the request on a new
    /// connection, and that does not count as an attempt. If no attempt succeeds, the client gets the outcome of the last one.
    pub async fn send(
        &mut self,
        mut head: Parts,
        payload: &mut Payload,
        last_endpoint: &mut Option<SocketAddr>,
    ) -> Result<BackendResponse, Refusal> {
        if !payload.is_empty() {
            Box::pin(self.prepare_body(&mut head, payload)).await?;
        }
        if self.pool.is_external() {
            Box::pin(self.pool.look_up()).await.map_err(|error| Refusal::because(StatusCode::SERVICE_UNAVAILABLE, error))?;
        }
        let mirrors = self.mirrors.drain(..).filter_map(|mirror| mirror.send(self.context, &head, payload)).collect();
        let mut head =
            for_pool(head, self.pool, !payload.is_empty()).map_err(|error| Refusal::because(StatusCode::BAD_REQUEST, error))?;
        if self.handling.uses_http_1_0 && head.version == Version::HTTP_11 && payload.size_hint().exact().is_some() {
            head.version = Version::HTTP_10;
        }
        let retry = &self.handling.retry;
        let spare = (payload.is_whole() && may_repeat(retry, &head)).then(|| head.clone());
        let mut attempt = self.attempt(head, payload, mirrors);
        let mut tried = Vec::new();
        let mut outcome = None;
        let mut may_reuse = true;
        let mut attempts = 0;
        loop {
            let Some(endpoint) = self.next_endpoint(&tried, outcome.is_some()) else { break };
            drop(outcome.take());
            *last_endpoint = Some(endpoint.address);
            let failure = match self.try_endpoint(&endpoint, attempt, may_reuse).await {
                Ok(forwarded) => return Ok(forwarded),
                Err(failure) => *failure,
            };
            outcome = Some(failure.outcome);
            let unsent = match failure.next {
                NextAttempt::SameEndpoint(unsent) if may_reuse => {
                    self.preferred = Some(endpoint);
                    unsent
                }
                NextAttempt::OtherEndpoint(unsent) | NextAttempt::SameEndpoint(unsent) if self.may_try_again(attempts + 1) => {
                    attempts += 1;
                    tried.push(endpoint.address);
                    unsent
                }
                _ => break,
            };
            attempt = match (unsent, &spare) {
                (Some(unsent), _) => *unsent,
                (None, Some(head)) => self.attempt(head.clone(), payload, Vec::new()),
                (None, None) => break,
            };
            may_reuse = false;
            self.context.metrics.retries.inc();
            if retry.backoff_ms > 0 && self.preferred.is_none() {
                Box::pin(sleep(Duration::from_millis(retry.backoff_ms))).await;
            }
        }
        outcome.unwrap_or_else(|| Err(Refusal::because(StatusCode::SERVICE_UNAVAILABLE, "the Service has no ready endpoint")))
    }

    fn next_endpoint(&mut self, tried: &[SocketAddr], has_failed: bool) -> Option<Arc<Endpoint>> {
        if let Some(endpoint) = self.preferred.take().or_else(|| self.pool.choose(self.choice, tried)) {
            return Some(endpoint);
        }
        // An endpoint that has returned an error may get the request again if there is no other.
        if has_failed && retries_delivered_requests(&self.handling.retry) { self.pool.choose(self.choice, &[]) } else { None }
    }

    /// Buffers the body if that is needed, and gives the head its length.
    async fn prepare_body(&self, head: &mut Parts, payload: &mut Payload) -> Result<(), Refusal> {
        let size = payload.size_hint();
        if size.lower() > self.body_limit {
            return Err(StatusCode::PAYLOAD_TOO_LARGE.into());
        }
        let retry = &self.handling.retry;
        // Servers in the style of WSGI take a body in chunks for an empty one.
        let lacks_length = size.exact().is_none() && self.handling.buffer_bytes.is_some() && !self.pool.is_http2;
        let is_repeated = retries_delivered_requests(retry) && may_repeat(retry, head) && size.exact().is_some();
        let fits = size.lower() <= self.context.limits.buffered_body_bytes;
        if (lacks_length || is_repeated) && fits && !is_stream(&head.headers) && !self.pool.is_empty() {
            let buffering = Buffering {
                memory_bytes: self.handling.buffer_bytes.unwrap_or(DEFAULT_MEMORY_BYTES),
                limit_bytes: self.body_limit,
                pause_limit: self.timeouts.send.map(Duration::from_millis),
            };
            payload.buffer(&buffering, self.context).await?;
        }
        if payload.is_whole()
            && let Some(bytes) = payload.size_hint().exact()
        {
            head.headers.insert(CONTENT_LENGTH, bytes.into());
        }
        Ok(())
    }

    fn attempt(&self, head: Parts, payload: &mut Payload, mirrors: Vec<mpsc::Sender<MirrorChunk>>) -> Attempt {
        let expected_bytes = payload.size_hint().exact();
        if expected_bytes == Some(0) && payload.is_whole() {
            return (Request::from_parts(head, empty()), None);
        }
        let progress = Arc::new(Mutex::new(Progress::Sending(Instant::now())));
        let upload = Upload {
            body: payload.take(),
            remaining_bytes: self.body_limit,
            expected_bytes,
            progress: progress.clone(),
            mirrors,
        };
        (Request::from_parts(head, upload.boxed_unsync()), Some(progress))
    }

    async fn try_endpoint(
        &self,
        endpoint: &Arc<Endpoint>,
        attempt: Attempt,
        may_reuse: bool,
    ) -> Result<BackendResponse, Box<FailedAttempt>> {
        let (request, progress) = attempt;
        let retry = &self.handling.retry;
        let began = Instant::now();
        let deadline = after(self.began, self.timeouts.request).into_iter().chain(after(began, self.timeouts.attempt)).min();
        let sending = endpoint.send(request, Duration::from_millis(self.timeouts.connect), may_reuse);
        let sent = self.in_time(sending, began, deadline, progress.as_deref()).await;
        if self.choice == EndpointChoice::LeastLatency {
            endpoint.note_latency(began.elapsed());
        }

        let (outcome, next) = match sent {
            Some(Ok((response, connection_guard))) => {
                let pause_limit = self.timeouts.read.map(Duration::from_millis);
                let response = response.map(|body| Download {
                    body,
                    _connection_guard: connection_guard,
                    pause_limit,
                    deadline,
                    upload: progress,
                    timer: None,
                });
                let forwarded = BackendResponse { response, endpoint: endpoint.clone() };
                if !retry.after_codes.contains(&forwarded.response.status().as_u16()) {
                    return Ok(forwarded);
                }
                (Ok(forwarded), NextAttempt::OtherEndpoint(None))
            }
            Some(Err(SendError::Unsent { request, cause, is_stale })) => {
                let is_allowed = retry.after_errors || (retry.after_timeouts && cause.kind() == io::ErrorKind::TimedOut);
                (
                    Err(gateway_failure(&cause)),
                    NextAttempt::after_error(endpoint, is_stale, is_allowed, Some(Box::new((*request, progress)))),
                )
            }
            Some(Err(SendError::Failed { cause, is_stale })) => match progress.and_then(|progress| progress.lock().refusal()) {
                Some(refusal) => (Err(refusal), NextAttempt::Stop),
                None => (Err(gateway_failure(&cause)), NextAttempt::after_error(endpoint, is_stale, retry.after_errors, None)),
            },
            None => {
                let refusal = Refusal::because(StatusCode::GATEWAY_TIMEOUT, "the request or its response took too long");
                (Err(refusal), NextAttempt::after_error(endpoint, false, retry.after_timeouts, None))
            }
        };
        Err(Box::new(FailedAttempt { outcome, next }))
    }

    fn may_try_again(&self, attempts: u32) -> bool {
        let retry = &self.handling.retry;
        let next_start = Instant::now() + Duration::from_millis(retry.backoff_ms);
        let mut ends = [retry.within_ms, self.timeouts.request].into_iter().filter_map(|limit| after(self.began, limit));
        attempts < retry.attempts && ends.all(|end| next_start < end)
    }

    /// The time for the response starts when the request has been sent. `None` if it is over.
    async fn in_time<T>(
        &self,
        sending: impl Future<Output = T>,
        began: Instant,
        deadline: Option<Instant>,
        progress: Option<&Mutex<Progress>>,
    ) -> Option<T> {
        let due = || {
            let pause = match progress.map(|progress| *progress.lock()) {
                Some(Progress::Sending(last)) => after(last.max(began), self.timeouts.send),
                Some(Progress::Sent(last)) => after(last, self.timeouts.read),
                _ => after(began, self.timeouts.read),
            };
            pause.into_iter().chain(deadline).min()
        };
        let mut sending = pin!(sending);
        loop {
            // When a body ends, the next limit may be a shorter one.
            let next_look = progress.and_then(|_| after(Instant::now(), self.timeouts.read));
            let Some(wake) = due().into_iter().chain(next_look).min() else { return Some(sending.await) };
            if let Ok(done) = timeout_at(wake, &mut sending).await {
                return Some(done);
            }
            if due().is_some_and(|due| due <= Instant::now()) {
                return None;
            }
        }
    }
}

fn may_repeat(retry: &Retry, head: &Parts) -> bool {
    retry.repeats_any_method || head.method.is_idempotent()
}

/// Whether the route asks to repeat requests that an endpoint has got.
fn retries_delivered_requests(retry: &Retry) -> bool {
    retry.after_timeouts || !retry.after_codes.is_empty()
}

/// Its sender waits for a part of the response before it ends the body.
fn is_stream(headers: &HeaderMap) -> bool {
    let media_type = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
    let is_grpc = media_type.starts_with(b"application/grpc") && !media_type.starts_with(b"application/grpc-web");
    headers.contains_key(UPGRADE) || is_grpc
}

fn after(start: Instant, milliseconds: Option<u64>) -> Option<Instant> {
    start.checked_add(Duration::from_millis(milliseconds?))
}

fn gateway_failure(error: &(dyn Error + 'static)) -> Refusal {
    let causes: Vec<String> = std::iter::successors(Some(error), |error| (*error).source()).map(ToString::to_string).collect();
    let is_timeout = error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::TimedOut);
    Refusal::because(if is_timeout { StatusCode::GATEWAY_TIMEOUT } else { StatusCode::BAD_GATEWAY }, causes.join(": "))
}
