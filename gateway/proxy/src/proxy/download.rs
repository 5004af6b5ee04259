//! The bodies of responses. They are passed on chunk by chunk, and never kept.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use tokio::time::{Instant, Sleep, sleep_until};

use super::{context::BoxedBody, record::Record, upload::SharedProgress};
use crate::upstream::ConnectionGuard;

type Polled = Poll<Option<io::Result<Frame<Bytes>>>>;

/// A backend's body, with the times that it may take.
pub struct Download {
    pub body: Incoming,
    /// Dropped after the body.
    pub _connection_guard: ConnectionGuard,
    pub pause_limit: Option<Duration>,
    pub deadline: Option<Instant>,
    /// A backend may stay silent while it is still getting the request, as it does during a gRPC upload.
    pub upload: Option<SharedProgress>,
    /// Runs while the backend keeps the client waiting.
    pub timer: Option<Pin<Box<Sleep>>>,
}

impl Download {
    fn poll_frame(&mut self, context: &mut Context<'_>) -> Polled {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) {
            self.timer = None;
            return Poll::Ready(frame.map(|frame| frame.map_err(io::Error::other)));
        }
        if self.timer.is_none() {
            self.timer = self.due(Instant::now()).map(|due| Box::pin(sleep_until(due)));
        }
        loop {
            let Some(timer) = &mut self.timer else { return Poll::Pending };
            ready!(timer.as_mut().poll(context));
            let last_sent = self.upload.as_ref().and_then(|progress| progress.lock().last_chunk());
            match last_sent.and_then(|last| self.due(last)).filter(|due| *due > Instant::now()) {
                Some(due) => self.timer = Some(Box::pin(sleep_until(due))),
                None => return Poll::Ready(Some(Err(io::ErrorKind::TimedOut.into()))),
            }
        }
    }

    fn due(&self, last_activity: Instant) -> Option<Instant> {
        self.pause_limit.map(|limit| last_activity + limit).into_iter().chain(self.deadline).min()
    }
}

pub enum Content {
    Text(Option<Bytes>),
    Backend(Download),
    /// Compressed or throttled.
    Changed(BoxedBody),
}

impl Body for Content {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        match self.get_mut() {
            Content::Text(text) => Poll::Ready(text.take().map(|text| Ok(Frame::data(text)))),
            Content::Backend(download) => download.poll_frame(context),
            Content::Changed(body) => Pin::new(body).poll_frame(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Content::Text(text) => text.is_none(),
            Content::Backend(download) => download.body.is_end_stream(),
            Content::Changed(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Content::Text(text) => SizeHint::with_exact(text.as_ref().map_or(0, |text| text.len() as u64)),
            Content::Backend(download) => download.body.size_hint(),
            Content::Changed(body) => body.size_hint(),
        }
    }
}

pub struct ResponseBody {
    pub content: Content,
    pub record: Box<Record>,
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        let frame = ready!(Pin::new(&mut self.content).poll_frame(context));
        match &frame {
            Some(Ok(frame)) => self.record.bytes += frame.data_ref().map_or(0, |data| data.len() as u64),
            Some(Err(error)) => self.record.error = Some(format!("the response was interrupted: {error}")),
            None => {}
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.content.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.content.size_hint()
    }
}
