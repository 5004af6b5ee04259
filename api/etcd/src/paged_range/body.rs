//! The HTTP body of a response in pages. It sends one page while the next one is read.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body, Frame};
use tokio::task::JoinHandle;
use tokio_util::sync::DropGuard;
use tonic::Status;

use super::reader::{FirstPage, Page, PageReader, Remainder};
use crate::error::{EtcdError, refuse};

/// The body of a response. It holds at most the rest of one page and the whole next page.
pub struct PagedBody {
    /// The unsent frames of the current page.
    frames: VecDeque<Bytes>,
    /// How many bytes of the message have not been read yet.
    unread_bytes: u64,
    next: Next,
    reader: Arc<PageReader>,
    /// Cancels the read of the next page when the body is dropped.
    _cancel_on_drop: DropGuard,
}

/// What follows the current page.
enum Next {
    Page(JoinHandle<Result<Page, EtcdError>>),
    Trailers,
    End,
}

impl PagedBody {
    pub fn new(reader: Arc<PageReader>, first: FirstPage, cancel_on_drop: DropGuard) -> Self {
        let FirstPage { frames, unread_bytes, remainder } = first;
        let next = start_next(&reader, remainder);
        Self { frames, unread_bytes, next, reader, _cancel_on_drop: cancel_on_drop }
    }

    /// Makes `page` the current one and starts to read the page after it.
    fn advance(&mut self, page: Page) -> Result<(), EtcdError> {
        let unread = self.unread_bytes.checked_sub(page.bytes).filter(|unread| page.remainder.is_some() || *unread == 0);
        // The message must have the length that the client was told.
        self.unread_bytes = unread.ok_or_else(|| {
            self.reader.forget_size();
            EtcdError::Internal("the pages of a range do not have the expected size".to_owned())
        })?;
        self.frames = page.frames;
        self.next = start_next(&self.reader, page.remainder);
        Ok(())
    }

    fn end(&mut self, status: &Status) -> Option<Result<Frame<Bytes>, Status>> {
        self.next = Next::End;
        let mut trailers = HeaderMap::new();
        Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)))
    }
}

fn start_next(reader: &Arc<PageReader>, remainder: Option<Remainder>) -> Next {
    match remainder {
        None => Next::Trailers,
        Some(remainder) => {
            let reader = reader.clone();
            Next::Page(trireme_system::spawn_blocking(move || reader.read_next(remainder)))
        }
    }
}

impl Body for PagedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let body = self.get_mut();
        loop {
            if let Some(frame) = body.frames.pop_front() {
                return Poll::Ready(Some(Ok(Frame::data(frame))));
            }
            let page = match &mut body.next {
                Next::End => return Poll::Ready(None),
                Next::Trailers => return Poll::Ready(body.end(&Status::ok(""))),
                Next::Page(page) => ready!(Pin::new(page).poll(context)),
            };
            let page = page.map_err(|error| EtcdError::Internal(error.to_string())).flatten();
            if let Err(error) = page.and_then(|page| body.advance(page)) {
                return Poll::Ready(body.end(&refuse(error)));
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.frames.is_empty() && matches!(self.next, Next::End)
    }
}
