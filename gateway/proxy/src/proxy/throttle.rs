//! Limits the speed of one response.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http_body::{Body, Frame};
use http_body_util::BodyExt;
use tokio::time::{Instant, Sleep, sleep};

use super::download::Content;

const CHUNKS_PER_SECOND: u64 = 10;

pub fn throttle(body: Content, bytes_per_second: u64, after_bytes: u64) -> Content {
    let timer = Box::pin(sleep(Duration::ZERO));
    Content::Changed(Throttled { body, bytes_per_second, free_bytes: after_bytes, unsent: Bytes::new(), timer }.boxed_unsync())
}

struct Throttled {
    body: Content,
    bytes_per_second: u64,
    /// What may still be sent at full speed.
    free_bytes: u64,
    unsent: Bytes,
    timer: Pin<Box<Sleep>>,
}

impl Body for Throttled {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let this = self.get_mut();
        while this.unsent.is_empty() {
            match ready!(Pin::new(&mut this.body).poll_frame(context)?).map(Frame::into_data) {
                Some(Ok(data)) => this.unsent = data,
                other => return Poll::Ready(other.and_then(Result::err).map(Ok)),
            }
        }
        ready!(this.timer.as_mut().poll(context));
        let allowed = this.free_bytes + (this.bytes_per_second / CHUNKS_PER_SECOND).max(1);
        let chunk = this.unsent.split_to(allowed.min(this.unsent.len() as u64) as usize);
        let limited_bytes = (chunk.len() as u64).saturating_sub(this.free_bytes);
        this.free_bytes = this.free_bytes.saturating_sub(chunk.len() as u64);
        let pause = Duration::from_secs_f64(limited_bytes as f64 / this.bytes_per_second.max(1) as f64);
        this.timer.as_mut().reset(Instant::now() + pause);
        Poll::Ready(Some(Ok(Frame::data(chunk))))
    }
}
