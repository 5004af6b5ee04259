//! Sends a copy of a request, and ignores the response.

use std::{io, sync::Arc, time::Duration};

use futures::stream;
use http::{
    HeaderValue, Request, Uri,
    header::{CONTENT_LENGTH, HOST},
    request::Parts,
};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use tokio::{sync::mpsc, time::timeout};

use super::{
    context::{BoxedBody, ProxyContext},
    upload::{MirrorChunk, Payload, empty},
};
use crate::upstream::{EndpointChoice, Pool, for_pool};

/// How many chunks of a body may wait for a mirror.
const WAITING_CHUNKS: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(30);

pub struct Mirror {
    pub pool: Arc<Pool>,
    /// In place of the request's own.
    pub uri: Option<Uri>,
    pub host: Option<HeaderValue>,
    pub has_body: bool,
}

impl Mirror {
    /// Returns where the chunks of the body must go, unless the mirror can read them itself.
    pub fn send(self, context: &ProxyContext, head: &Parts, payload: &mut Payload) -> Option<mpsc::Sender<MirrorChunk>> {
        let permit = context.free_mirrors.clone().try_acquire_owned().ok()?;
        let mut head = head.clone();
        head.uri = self.uri.unwrap_or(head.uri);
        if let Some(host) = self.host {
            head.headers.insert(HOST, host);
        }
        let has_body = self.has_body && !payload.is_empty();
        let mut chunks = None;
        let body = if !has_body {
            head.headers.remove(CONTENT_LENGTH);
            empty()
        } else if payload.is_whole() {
            payload.take()
        } else {
            let (sender, receiver) = mpsc::channel(WAITING_CHUNKS);
            chunks = Some(sender);
            copied(receiver)
        };
        let pool = self.pool;
        let request = Request::from_parts(for_pool(head, &pool, has_body).ok()?, body);
        tokio::spawn(timeout(TIMEOUT, async move {
            let _permit = permit;
            let endpoint = pool.look_up().await.ok().and_then(|()| pool.choose(EndpointChoice::RoundRobin, &[]))?;
            let (mut response, _connection_guard) = endpoint.send(request, TIMEOUT, true).await.ok()?;
            while let Some(Ok(_)) = response.frame().await {}
            Some(())
        }));
        chunks
    }
}

/// It fails if the original does, so that the mirror takes no part for the whole.
fn copied(mut chunks: mpsc::Receiver<MirrorChunk>) -> BoxedBody {
    let frames = stream::poll_fn(move |context| {
        chunks.poll_recv(context).map(|chunk| match chunk {
            Some(chunk) => chunk.map(|data| Ok(Frame::data(data))),
            None => Some(Err(io::ErrorKind::UnexpectedEof.into())),
        })
    });
    StreamBody::new(frames).boxed_unsync()
}
