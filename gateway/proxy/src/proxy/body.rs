//! Bodies on their way through the gateway. They are passed on piece by piece, and never kept.

use std::{
    io,
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderValue, Method, Uri, Version};
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use parking_lot::Mutex;
use tokio::{
    sync::mpsc,
    time::{Instant, Sleep, sleep_until},
};

use super::{access_log::Line, context::Client};
use crate::{
    filters::forwarded::{HeaderNames, remove_claims},
    filters::rate_limit::Running,
    routes::SourceState,
    upstream::Lease,
};

/// How far a request's body has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// With the time of the last piece.
    Sending(Instant),
    Sent(Instant),
    TooLarge,
    /// The client has broken off.
    Broken,
}

/// A piece for a mirror. `None` is the end.
pub type Piece = Option<Bytes>;

pub struct Upload {
    pub body: Incoming,
    pub remaining_bytes: u64,
    pub progress: Arc<Mutex<Progress>>,
    pub mirrors: Vec<mpsc::Sender<Piece>>,
}

impl Upload {
    /// A mirror that is behind gets nothing more.
    fn copy(&mut self, piece: &Piece) {
        self.mirrors.retain(|mirror| mirror.try_send(piece.clone()).is_ok());
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let Ok(mut frame) = ready!(Pin::new(&mut self.body).poll_frame(context)).transpose() else {
            *self.progress.lock() = Progress::Broken;
            return Poll::Ready(Some(Err(io::ErrorKind::UnexpectedEof.into())));
        };
        if let Some(trailers) = frame.as_mut().and_then(Frame::trailers_mut) {
            remove_claims(trailers, HeaderNames::Any);
        }
        let data = frame.as_ref().and_then(Frame::data_ref);
        if let Some(data) = data {
            let Some(remaining) = self.remaining_bytes.checked_sub(data.len() as u64) else {
                *self.progress.lock() = Progress::TooLarge;
                return Poll::Ready(Some(Err(io::ErrorKind::FileTooLarge.into())));
            };
            self.remaining_bytes = remaining;
            self.copy(&Some(data.clone()));
        }
        if data.is_none() || self.body.is_end_stream() {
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

/// The body of a mirror's request. It fails if the original does, so that the mirror takes no part for the whole.
pub struct Copy(pub mpsc::Receiver<Piece>);

impl Body for Copy {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.0.poll_recv(context).map(|piece| match piece {
            Some(piece) => piece.map(|data| Ok(Frame::data(data))),
            None => Some(Err(io::ErrorKind::UnexpectedEof.into())),
        })
    }
}

/// What is known of a request. When this is dropped, the request is counted and logged.
pub struct Record {
    pub client: Arc<Client>,
    pub began: Instant,
    pub method: Method,
    pub version: Version,
    pub uri: Uri,
    pub host: Option<HeaderValue>,
    pub source: Option<Arc<SourceState>>,
    pub running: Option<Running>,
    pub endpoint: Option<std::net::SocketAddr>,
    pub code: u16,
    pub bytes: u64,
    pub error: Option<String>,
}

impl Drop for Record {
    fn drop(&mut self) {
        let context = &self.client.context;
        self.client.ended_requests.fetch_add(1, Ordering::Relaxed);
        let took = self.began.elapsed();
        let state = self.source.as_ref().unwrap_or(&context.unrouted);
        state.count(self.code, took);
        context.log.add(&Line {
            client: self.client.forwarded.client.to_str().unwrap_or_default(),
            protocol: if self.version == Version::HTTP_2 { "HTTP/2" } else { "HTTP/1" },
            method: self.method.as_str(),
            host: self.host.as_ref().and_then(|host| host.to_str().ok()).unwrap_or_default(),
            path: self.uri.path(),
            code: Some(self.code),
            bytes: self.bytes,
            microseconds: took.as_micros() as u64,
            kind: &state.source.kind,
            namespace: &state.source.namespace,
            name: &state.source.name,
            endpoint: self.endpoint,
            error: self.error.as_deref(),
        });
    }
}

/// A backend's body, with the times that it may take.
pub struct Download {
    pub body: Incoming,
    /// Dropped after the body.
    pub _lease: Lease,
    pub pause_limit: Option<Duration>,
    pub deadline: Option<Instant>,
    /// Runs while the backend keeps the client waiting.
    pub timer: Option<Pin<Box<Sleep>>>,
}

impl Download {
    fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) {
            self.timer = None;
            return Poll::Ready(frame.map(|frame| frame.map_err(io::Error::other)));
        }
        if self.timer.is_none() {
            let due = self.pause_limit.map(|limit| Instant::now() + limit).into_iter().chain(self.deadline).min();
            self.timer = due.map(|due| Box::pin(sleep_until(due)));
        }
        match &mut self.timer {
            Some(timer) => timer.as_mut().poll(context).map(|()| Some(Err(io::ErrorKind::TimedOut.into()))),
            None => Poll::Pending,
        }
    }
}

pub enum Content {
    Text(Option<Bytes>),
    Backend(Download),
}

pub struct ResponseBody {
    pub content: Content,
    pub record: Box<Record>,
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let frame = match &mut self.content {
            Content::Text(text) => text.take().map(|text| Ok(Frame::data(text))),
            Content::Backend(download) => ready!(download.poll_frame(context)),
        };
        match &frame {
            Some(Ok(frame)) => self.record.bytes += frame.data_ref().map_or(0, |data| data.len() as u64),
            Some(Err(error)) => self.record.error = Some(format!("the response was interrupted: {error}")),
            None => {}
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        match &self.content {
            Content::Text(text) => text.is_none(),
            Content::Backend(download) => download.body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            Content::Text(text) => SizeHint::with_exact(text.as_ref().map_or(0, |text| text.len() as u64)),
            Content::Backend(download) => download.body.size_hint(),
        }
    }
}
