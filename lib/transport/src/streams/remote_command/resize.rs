//! The sizes of the client's terminal: a stream of JSON objects.

use std::convert::Infallible;

use serde_json::Deserializer;
use tokio::{io::AsyncReadExt, sync::watch};

use crate::streams::{Reader, TerminalSize};

/// One object has about 25 bytes.
const MAX_OBJECT_BYTES: usize = 256;

/// Publishes each size. Never returns, so that the end of this stream does not end anything else.
pub(super) async fn publish_sizes(stream: Option<Reader>, sizes: watch::Sender<TerminalSize>) -> Infallible {
    if let Some(mut stream) = stream {
        let mut text = Vec::with_capacity(MAX_OBJECT_BYTES);
        while let Ok(1..) = (&mut stream).take((MAX_OBJECT_BYTES - text.len()) as u64).read_buf(&mut text).await {
            let mut objects = Deserializer::from_slice(&text).into_iter::<TerminalSize>();
            while let Some(Ok(size)) = objects.next() {
                sizes.send_replace(size);
            }
            let parsed = objects.byte_offset();
            text.drain(..parsed);
        }
    }
    std::future::pending().await
}
