//! The body of a request. It is passed on chunk by chunk, unless the backend needs its length or the request may have to be
//! repeated.

use std::{
    io,
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    task::{Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use http::StatusCode;
use http_body::{Body, Frame, SizeHint};
use http_body_util::{BodyExt, BodyStream, Empty, StreamBody};
use hyper::body::Incoming;
use parking_lot::Mutex;
use tokio::{
    sync::mpsc,
    time::{Instant, timeout},
};

use super::{
    context::{BoxedBody, Counts, ProxyContext},
    refusal::Refusal,
    spool::Spool,
};
use crate::filters::forwarded::{HeaderNames, remove_claims};

type Polled = Poll<Option<io::Result<Frame<Bytes>>>>;

/// How far a request's body has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// With the time of the last chunk.
    Sending(Instant),
    Sent(Instant),
    TooLarge,
    /// The client has broken off.
    Broken,
}

pub type SharedProgress = Arc<Mutex<Progress>>;

impl Progress {
    pub fn last_chunk(self) -> Option<Instant> {
        if let Progress::Sending(last) | Progress::Sent(last) = self { Some(last) } else { None }
    }

    /// The response, if the client is at fault.
    pub fn refusal(self) -> Option<Refusal> {
        match self {
            Progress::TooLarge => Some(StatusCode::PAYLOAD_TOO_LARGE.into()),
            Progress::Broken => Some(broken()),
            Progress::Sending(_) | Progress::Sent(_) => None,
        }
    }
}

fn broken() -> Refusal {
    Refusal::because(StatusCode::BAD_REQUEST, "the request's body is incomplete or invalid")
}

pub fn empty() -> BoxedBody {
    Empty::new().map_err(|never| match never {}).boxed_unsync()
}

/// What a client is sending.
pub struct ClientBody {
    pub body: Incoming,
    /// Where to note that the request with this number has been read. `None` if other bytes than a request may follow it.
    pub end: Option<(Arc<Counts>, usize)>,
}

impl Body for ClientBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut std::task::Context<'_>) -> Polled {
        let mut frame = ready!(Pin::new(&mut self.body).poll_frame(context)).transpose().map_err(io::Error::other)?;
        if let Some(trailers) = frame.as_mut().and_then(Frame::trailers_mut) {
            remove_claims(trailers, HeaderNames::Any);
        }
        if (frame.is_none() || self.body.is_end_stream())
            && let Some((counts, number)) = self.end.take()
        {
            counts.read.fetch_max(number, Ordering::Relaxed);
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A request's body: what has been buffered of it, and what is still to come.
#[derive(Default)]
pub struct Payload {
    buffered: Option<Arc<Spool>>,
    rest: Option<ClientBody>,
}

pub struct Buffering {
    pub memory_bytes: u64,
    /// A larger body is refused.
    pub limit_bytes: u64,
    pub pause_limit: Option<Duration>,
}

impl Payload {
    pub fn new(body: ClientBody) -> Payload {
        Payload { buffered: None, rest: (!body.is_end_stream()).then_some(body) }
    }

    /// For a small body of the gateway's own.
    pub fn of_bytes(bytes: &[u8]) -> Payload {
        Payload { buffered: Some(Arc::new(Spool::of_bytes(bytes))), rest: None }
    }

    pub fn is_empty(&self) -> bool {
        self.buffered.is_none() && self.rest.is_none()
    }

    /// Whether [`Payload::take`] yields all of it each time.
    pub fn is_whole(&self) -> bool {
        self.rest.is_none()
    }

    pub fn size_hint(&self) -> SizeHint {
        let buffered = self.buffered.as_ref().map_or(0, |spool| spool.bytes());
        let rest = self.rest.as_ref().map_or(SizeHint::with_exact(0), Body::size_hint);
        let mut hint = SizeHint::new();
        match rest.exact() {
            Some(rest) => hint.set_exact(buffered.saturating_add(rest)),
            None => hint.set_lower(buffered),
        }
        hint
    }

    /// Reads the body, up to the limit for buffered ones. Its trailers are dropped, as in nginx.
    pub async fn buffer(&mut self, buffering: &Buffering, context: &ProxyContext) -> Result<(), Refusal> {
        let (Some(rest), None) = (&mut self.rest, &self.buffered) else { return Ok(()) };
        let mut spool = Spool::default();
        while spool.bytes() <= context.limits.buffered_body_bytes {
            let next = timeout(buffering.pause_limit.unwrap_or(Duration::MAX), rest.frame()).await;
            let next = next.map_err(|_| Refusal::because(StatusCode::REQUEST_TIMEOUT, "the request's body has stalled"))?;
            let Some(frame) = next else {
                self.rest = None;
                break;
            };
            let Ok(data) = frame.map_err(|_| broken())?.into_data() else { continue };
            if spool.bytes() + data.len() as u64 > buffering.limit_bytes {
                return Err(StatusCode::PAYLOAD_TOO_LARGE.into());
            }
            let appended = spool.append(&data, buffering.memory_bytes, context).await;
            appended
                .map_err(|error| Refusal::because(StatusCode::SERVICE_UNAVAILABLE, format!("cannot buffer the body: {error}")))?;
        }
        self.buffered = Some(Arc::new(spool));
        Ok(())
    }

    /// What has not been buffered can be taken only once.
    pub fn take(&mut self) -> BoxedBody {
        let buffered = self.buffered.clone().map(|spool| spool.read().map_ok(Frame::data));
        match (buffered, self.rest.take()) {
            (None, None) => empty(),
            (None, Some(rest)) => rest.boxed_unsync(),
            (Some(buffered), None) => StreamBody::new(buffered).boxed_unsync(),
            (Some(buffered), Some(rest)) => StreamBody::new(buffered.chain(BodyStream::new(rest))).boxed_unsync(),
        }
    }
}

/// A chunk for a mirror. `None` is the end.
pub type MirrorChunk = Option<Bytes>;

/// A body on its way to one endpoint.
pub struct Upload {
    pub body: BoxedBody,
    pub remaining_bytes: u64,
    /// What is missing of the announced length. hyper asks for nothing after that.
    pub expected_bytes: Option<u64>,
    pub progress: SharedProgress,
    pub mirrors: Vec<mpsc::Sender<MirrorChunk>>,
}

impl Upload {
    /// A mirror that is behind gets nothing more.
    fn copy(&mut self, chunk: &MirrorChunk) {
        self.mirrors.retain(|mirror| mirror.try_send(chunk.clone()).is_ok());
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut std::task::Context<'_>) -> Polled {
        let Ok(frame) = ready!(Pin::new(&mut self.body).poll_frame(context)).transpose() else {
            *self.progress.lock() = Progress::Broken;
            return Poll::Ready(Some(Err(io::ErrorKind::UnexpectedEof.into())));
        };
        let data = frame.as_ref().and_then(Frame::data_ref);
        if let Some(data) = data {
            let Some(remaining) = self.remaining_bytes.checked_sub(data.len() as u64) else {
                *self.progress.lock() = Progress::TooLarge;
                return Poll::Ready(Some(Err(io::ErrorKind::FileTooLarge.into())));
            };
            self.remaining_bytes = remaining;
            self.expected_bytes = self.expected_bytes.map(|expected| expected.saturating_sub(data.len() as u64));
            self.copy(&Some(data.clone()));
        }
        if data.is_none() || self.expected_bytes == Some(0) || self.body.is_end_stream() {
            self.copy(&None);
            *self.progress.lock() = Progress::Sent(Instant::now());
        } else {
            *self.progress.lock() = Progress::Sending(Instant::now());
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
