//! Sends a request to an endpoint, and to another one if that is safe.

use std::{error::Error, pin::pin, sync::Arc, time::Duration};

use http::{
    HeaderValue, Request, Response, StatusCode, Uri, Version,
    header::{CONTENT_LENGTH, HOST, TRANSFER_ENCODING, UPGRADE},
    request::Parts,
    uri::{Authority, Scheme},
};
use http_body::Body;
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use parking_lot::Mutex;
use tokio::{
    sync::mpsc,
    time::{Instant, timeout, timeout_at},
};
use trireme_gateway_rules::table::Timeouts;

use super::{
    body::{Copy, Download, Piece, Progress, Record, Upload},
    context::Context,
    refusal::Refusal,
    steps::Effects,
};
use crate::upstream::{Endpoint, Lease, Pool, RequestBody, SendError};

/// As in ingress-nginx.
pub const ATTEMPTS: usize = 3;
/// How many pieces of a body may wait for a mirror.
const MIRROR_PIECES: usize = 16;
const MIRROR_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Forward<'a> {
    pub pool: &'a Pool,
    /// The one that the client's cookie names.
    pub preferred: Option<Arc<Endpoint>>,
    pub timeouts: &'a Timeouts,
    pub effects: &'a Effects<'a>,
}

pub struct Forwarded {
    pub response: Response<Download>,
    pub endpoint: Arc<Endpoint>,
}

fn empty() -> RequestBody {
    Empty::new().map_err(|never| match never {}).boxed_unsync()
}

impl Forward<'_> {
    pub async fn send(mut self, head: Parts, body: Incoming, record: &mut Record) -> Result<Forwarded, Refusal> {
        let limit = self.effects.body_limit.unwrap_or(u64::MAX);
        if body.size_hint().lower() > limit {
            return Err(StatusCode::PAYLOAD_TOO_LARGE.into());
        }
        let has_body = !body.is_end_stream();
        let mirrors = self.effects.mirrors.iter().filter_map(|pool| mirror(&record.client.context, pool, &head, has_body));
        let mirrors = mirrors.collect();
        let progress = has_body.then(|| Arc::new(Mutex::new(Progress::Sending(record.began))));
        let body = progress
            .clone()
            .map_or_else(empty, |progress| Upload { body, remaining_bytes: limit, progress, mirrors }.boxed_unsync());
        let head = for_pool(head, self.pool, has_body)?;
        let spare = (!has_body && head.method.is_idempotent()).then(|| head.clone());
        let mut request = Request::from_parts(head, body);
        let mut failed = Vec::new();
        let mut refusal = Refusal::because(StatusCode::SERVICE_UNAVAILABLE, "the Service has no ready endpoint");
        for attempt in 0..ATTEMPTS {
            let Some(endpoint) = self.preferred.take().or_else(|| self.pool.choose(&failed)) else { break };
            record.endpoint = Some(endpoint.address);
            let began = if attempt == 0 { record.began } else { Instant::now() };
            let deadline = self.deadline(record.began, began);
            let sending = endpoint.send(request, Duration::from_millis(self.timeouts.connect), attempt == 0);
            let (again, is_stale, cause) = match self.in_time(sending, began, deadline, progress.as_deref()).await? {
                Ok((response, lease)) => return Ok(Forwarded { response: self.download(response, lease, deadline), endpoint }),
                Err(SendError::Unsent { request, cause, is_stale }) => (Some(*request), is_stale, gateway_failure(&cause)),
                Err(SendError::Failed { cause, is_stale }) => {
                    let again = spare.clone().map(|head| Request::from_parts(head, empty()));
                    (again, is_stale, client_failure(progress.as_deref()).unwrap_or_else(|| gateway_failure(&cause)))
                }
            };
            refusal = cause;
            let Some(again) = again else { break };
            request = again;
            record.client.context.metrics.retries.inc();
            // An endpoint that has closed an idle connection is well.
            if is_stale && !endpoint.lost.is_cancelled() {
                self.preferred = Some(endpoint);
            } else {
                failed.push(endpoint.address);
            }
        }
        Err(refusal)
    }

    /// When the exchange must be complete.
    fn deadline(&self, request_began: Instant, attempt_began: Instant) -> Option<Instant> {
        after(request_began, self.timeouts.request).into_iter().chain(after(attempt_began, self.timeouts.attempt)).min()
    }

    /// The time for the response starts when the request has been sent.
    async fn in_time<T>(
        &self,
        sending: impl Future<Output = T>,
        began: Instant,
        deadline: Option<Instant>,
        progress: Option<&Mutex<Progress>>,
    ) -> Result<T, Refusal> {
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
            let Some(wake) = due().into_iter().chain(next_look).min() else { return Ok(sending.await) };
            if let Ok(done) = timeout_at(wake, &mut sending).await {
                return Ok(done);
            }
            if due().is_some_and(|due| due <= Instant::now()) {
                return Err(Refusal::because(StatusCode::GATEWAY_TIMEOUT, "the request or its response took too long"));
            }
        }
    }

    fn download(&self, response: Response<Incoming>, lease: Lease, deadline: Option<Instant>) -> Response<Download> {
        let pause_limit = self.timeouts.read.map(Duration::from_millis);
        response.map(|body| Download { body, _lease: lease, pause_limit, deadline, timer: None })
    }
}

fn after(start: Instant, milliseconds: Option<u64>) -> Option<Instant> {
    start.checked_add(Duration::from_millis(milliseconds?))
}

fn client_failure(progress: Option<&Mutex<Progress>>) -> Option<Refusal> {
    match *progress?.lock() {
        Progress::TooLarge => Some(StatusCode::PAYLOAD_TOO_LARGE.into()),
        Progress::Broken => Some(Refusal::because(StatusCode::BAD_REQUEST, "the request's body is incomplete or invalid")),
        Progress::Sending(_) | Progress::Sent(_) => None,
    }
}

fn gateway_failure(error: &(dyn Error + 'static)) -> Refusal {
    let causes: Vec<String> = std::iter::successors(Some(error), |error| (*error).source()).map(ToString::to_string).collect();
    let is_timeout = error.downcast_ref::<std::io::Error>().is_some_and(|error| error.kind() == std::io::ErrorKind::TimedOut);
    Refusal::because(if is_timeout { StatusCode::GATEWAY_TIMEOUT } else { StatusCode::BAD_GATEWAY }, causes.join(": "))
}

/// Gives the head the form of the pool's version of HTTP. Only HTTP/1 can switch to another protocol.
fn for_pool(mut head: Parts, pool: &Pool, has_body: bool) -> Result<Parts, Refusal> {
    head.version = Version::HTTP_11;
    if pool.is_http2 && !head.headers.contains_key(UPGRADE) {
        head.version = Version::HTTP_2;
        let mut parts = std::mem::take(&mut head.uri).into_parts();
        parts.scheme = Some(if pool.has_tls { Scheme::HTTPS } else { Scheme::HTTP });
        parts.authority = head.headers.remove(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
        head.uri = Uri::from_parts(parts).map_err(|error| Refusal::because(StatusCode::BAD_REQUEST, error))?;
    } else if has_body && !head.headers.contains_key(CONTENT_LENGTH) {
        // Without it, hyper would drop the body of a GET.
        head.headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    Ok(head)
}

/// Sends a copy of the request, and ignores the answer. Returns where the pieces of the body go.
fn mirror(context: &Context, pool: &Pool, head: &Parts, has_body: bool) -> Option<mpsc::Sender<Piece>> {
    let permit = context.free_mirrors.clone().try_acquire_owned().ok()?;
    let endpoint = pool.choose(&[])?;
    let (pieces, received) = mpsc::channel(MIRROR_PIECES);
    let body = if has_body { Copy(received).boxed_unsync() } else { empty() };
    let request = Request::from_parts(for_pool(head.clone(), pool, has_body).ok()?, body);
    tokio::spawn(timeout(MIRROR_TIMEOUT, async move {
        let _permit = permit;
        let Ok((mut response, _lease)) = endpoint.send(request, MIRROR_TIMEOUT, true).await else { return };
        while let Some(Ok(_)) = response.frame().await {}
    }));
    Some(pieces)
}
