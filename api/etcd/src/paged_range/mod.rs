//! Responses to ranges that may be large: read and sent page by page, all at one revision. So the memory for a response does not
//! depend on its size, and a client that reads slowly delays only its own response. To the client it is an ordinary unary
//! response.
//!
//! gRPC sends the length of a message before its first byte. So a first scan visits the whole range: it encodes the first page
//! and adds up the sizes of the other rows. [`RangeSizeCache`] often makes this scan unnecessary for the next request. `encode`
//! writes rows from the engine directly into frames, `reader` reads pages, and `body` sends one page while the next one is read.

mod body;
mod encode;
mod reader;
mod size_cache;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use http::Response;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use trireme_storage::{
    model::{RangeRequest, Revision},
    store::Store,
};

use self::{body::PagedBody, reader::PageReader, size_cache::SizeAtRevision};
pub use self::{reader::PageBytes, size_cache::RangeSizeCache};
use crate::{error::EtcdError, proto::etcdserverpb::ResponseHeader};

/// An extension of requests: the transport sends a [`ReplacementBody`] if the response has one.
#[derive(Clone, Copy, Debug)]
pub struct AcceptsReplacementBody;

/// An extension of responses: the body to send instead of the encoded message. tonic's handlers can only return messages.
#[derive(Clone)]
pub struct ReplacementBody(Arc<Mutex<Option<Body>>>);

impl ReplacementBody {
    pub fn new(body: Body) -> Self {
        Self(Arc::new(Mutex::new(Some(body))))
    }

    /// Replaces the body of a response that has this extension.
    pub fn apply(response: &mut Response<Body>) {
        if let Some(body) = response.extensions_mut().remove::<Self>().and_then(|replacement| replacement.0.lock().take()) {
            *response.body_mut() = body;
        }
    }
}

/// Reads the first page of a range, and the size of the whole range unless it is cached. Returns the body that sends all pages.
pub async fn start(
    store: Arc<dyn Store>,
    sizes: Arc<RangeSizeCache>,
    request: RangeRequest,
    pages: PageBytes,
    header_at: impl Fn(Revision) -> Option<ResponseHeader> + Clone + Send + 'static,
) -> Result<Body, EtcdError> {
    let cancelled = CancellationToken::new();
    // Cancels the reads when the client disconnects: dropped with this call before the response starts, and with the body
    // afterwards.
    let cancel_on_drop = cancelled.clone().drop_guard();
    let reader = Arc::new(PageReader::new(store, sizes, request, pages, cancelled));
    let read_first = async |size: Option<SizeAtRevision>| {
        let reader = reader.clone();
        let header_at = header_at.clone();
        let first = trireme_system::spawn_blocking(move || reader.read_first(size, header_at)).await;
        first.map_err(|error| EtcdError::Internal(error.to_string())).flatten()
    };
    let size = reader.cached_size().await;
    let first = match read_first(size).await {
        // The revision of the cached size was compacted meanwhile: read the newest one.
        Err(EtcdError::Compacted) if size.is_some() => read_first(None).await?,
        first => first?,
    };
    Ok(Body::new(PagedBody::new(reader, first, cancel_on_drop)))
}
