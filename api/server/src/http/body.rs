//! The bodies of requests and responses.

use std::convert::Infallible;

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt};
use http_body::Frame;
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::Incoming;
use trireme_kinds::status::Status;

use crate::{fairness::Seat, limits::work_pool::HEAVY_BYTES};

pub type BoxError = Box<dyn std::error::Error + Send + Sync>;
/// The body of a request, from a socket or from a caller in this process.
pub type RequestBody = UnsyncBoxBody<Bytes, BodyError>;
pub type ResponseBody = UnsyncBoxBody<Bytes, BodyError>;

/// The connection failed while a body was read.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct BodyError(BoxError);

impl BodyError {
    pub fn new(error: impl Into<BoxError>) -> Self {
        Self(error.into())
    }
}

/// The largest request body, as in Kubernetes.
pub const REQUEST_LIMIT_BYTES: usize = 3 * 1024 * 1024;
/// How much of an oversized body the server reads and discards. A client sends the whole body before it reads the response, so it
/// gets the error only if the server reads on, and can then reuse the connection. The server closes the connection after this
/// many bytes.
const DISCARD_LIMIT_BYTES: usize = 64 * 1024 * 1024;

/// How much of another server's error message is read.
const ERROR_LIMIT_BYTES: usize = 64 * 1024;

/// A body in one chunk.
pub fn full(bytes: impl Into<Bytes>) -> ResponseBody {
    Full::new(bytes.into()).map_err(|never: Infallible| match never {}).boxed_unsync()
}

pub fn empty() -> ResponseBody {
    full("")
}

/// The body that another server sends.
pub fn received(body: Incoming) -> ResponseBody {
    body.map_err(BodyError::new).boxed_unsync()
}

/// The same body. It also owns `kept`.
pub fn keeping<Kept: Send + 'static>(body: ResponseBody, kept: Kept) -> ResponseBody {
    let keep = move |error| {
        let _ = &kept;
        error
    };
    body.map_err(keep).boxed_unsync()
}

/// The same body, which fails if it has not ended before `limit` has.
pub fn until(body: ResponseBody, limit: impl Future<Output = ()> + Send + 'static) -> ResponseBody {
    let frames = futures::stream::try_unfold((body, Box::pin(limit)), |(mut body, mut limit)| async move {
        tokio::select! {
            frame = body.frame() => Ok(frame.transpose()?.map(|frame| (frame, (body, limit)))),
            () = &mut limit => Err(BodyError::new("timed out while sending the response")),
        }
    });
    StreamBody::new(frames).boxed_unsync()
}

/// A body that is sent in chunks.
pub fn stream(chunks: impl Stream<Item = Bytes> + Send + 'static) -> ResponseBody {
    StreamBody::new(chunks.map(|chunk| Ok::<_, BodyError>(Frame::data(chunk)))).boxed_unsync()
}

/// The same for a body that can fail. The client then sees a broken response, not a complete one.
pub fn try_stream(chunks: impl Stream<Item = Result<Bytes, BodyError>> + Send + 'static) -> ResponseBody {
    StreamBody::new(chunks.map(|chunk| chunk.map(Frame::data))).boxed_unsync()
}

/// Reads a request body. Waits before it reads more of a large one if too many large bodies are in memory.
///
/// # Errors
/// 413 when the body is too large, 429 when there are too many other large ones, 400 when the connection fails.
pub async fn read(mut body: RequestBody, seat: &mut Seat) -> Result<Bytes, Status> {
    let mut whole = BytesMut::new();
    let mut received = 0;
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| Status::bad_request(format!("the request body could not be read: {error}")))?;
        let Ok(data) = frame.into_data() else { continue };
        received += data.len();
        if received > DISCARD_LIMIT_BYTES {
            break;
        } else if received > REQUEST_LIMIT_BYTES {
            whole = BytesMut::new();
        } else if whole.is_empty() {
            whole = BytesMut::from(data);
        } else {
            whole.extend_from_slice(&data);
        }
        if received > HEAVY_BYTES {
            seat.admit_large_body().await?;
        }
    }
    if received > REQUEST_LIMIT_BYTES {
        return Err(Status::too_large(format!("Request entity too large: limit is {REQUEST_LIMIT_BYTES}")));
    }
    Ok(whole.freeze())
}

/// Reads the start of another server's error message. The limit protects this server from one without end.
pub async fn read_start<B>(mut body: B) -> Vec<u8>
where
    B: http_body::Body<Data = Bytes> + Unpin,
{
    let mut text = Vec::new();
    while let Some(Ok(frame)) = body.frame().await {
        let Some(data) = frame.data_ref() else { continue };
        let room = ERROR_LIMIT_BYTES - text.len();
        text.extend_from_slice(&data[..data.len().min(room)]);
        if text.len() == ERROR_LIMIT_BYTES {
            break;
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body(chunks: usize) -> RequestBody {
        let chunk = Bytes::from(vec![b'x'; 1024 * 1024]);
        stream(futures::stream::iter(std::iter::repeat_n(chunk, chunks)))
    }

    async fn read(body: RequestBody) -> Result<Bytes, Status> {
        super::read(body, &mut Seat::default()).await
    }

    #[tokio::test]
    async fn a_body_is_limited_in_size() {
        assert_eq!(read(body(0)).await.unwrap(), Bytes::new());
        assert_eq!(read(body(3)).await.unwrap().len(), REQUEST_LIMIT_BYTES);
        for chunks in [4, 70] {
            assert_eq!(read(body(chunks)).await.unwrap_err().code, 413);
        }
    }

    #[tokio::test]
    async fn an_oversized_body_is_read_to_its_end() {
        let (read_to_end, mut ended) = tokio::sync::oneshot::channel();
        let chunk = Bytes::from(vec![b'x'; 1024 * 1024]);
        let last = futures::stream::once(async move {
            read_to_end.send(()).unwrap();
            Bytes::from_static(b"end")
        });
        let chunks = futures::stream::iter(std::iter::repeat_n(chunk, 8)).chain(last);
        assert_eq!(read(stream(chunks)).await.unwrap_err().code, 413);
        ended.try_recv().unwrap();
    }

    #[tokio::test]
    async fn a_long_error_message_is_cut() {
        let chunk = Bytes::from(vec![b'x'; 1000]);
        assert_eq!(read_start(stream(futures::stream::repeat(chunk))).await.len(), ERROR_LIMIT_BYTES);
        assert_eq!(read_start(full("no")).await, b"no");
    }
}
