//! Events for a WebSocket client that sends nothing, such as those of a watch. Each message is one whole event.

use std::io;

use bytes::Bytes;
use http::{HeaderMap, Response, header::SEC_WEBSOCKET_PROTOCOL};
use hyper::upgrade::OnUpgrade;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};

use super::{
    connection::{Frame, FrameQueue},
    output::send_only,
    reader::MAX_PART_BYTES,
    upgrade::{Refusal, listed},
    websocket::{frames, handshake},
};

/// Where an event ends in a stream of bytes.
#[derive(Clone, Copy, Debug)]
pub enum Delimiter {
    /// Each line becomes a text message.
    Newline,
    /// Four bytes give the length of a binary message, which follows them.
    Length,
}

/// The response that opens the WebSocket. A subprotocol has no meaning here, so the client gets the first that it names.
///
/// # Errors
/// The response to a request that is not a valid handshake.
pub fn accept(headers: &HeaderMap) -> Result<Response<()>, Refusal> {
    let protocol = listed(headers, &SEC_WEBSOCKET_PROTOCOL).next().unwrap_or_default();
    handshake::accept(headers, &[(protocol, ())]).map(|(response, ())| response)
}

/// Sends events until they end or the client leaves. The caller limits their size.
///
/// # Errors
/// If the connection breaks, or the client does not keep to the protocol.
pub async fn serve(upgrade: OnUpgrade, mut events: impl AsyncBufRead + Unpin, delimiter: Delimiter) -> io::Result<()> {
    // The queue fails only when the connection is closed. Then this future is dropped.
    let work = |queue: FrameQueue| async move {
        while let Some(frame) = next_frame(&mut events, delimiter).await {
            let is_large = frame.len() > MAX_PART_BYTES;
            let _ = queue.send(Frame::More(frame)).await;
            if is_large {
                // The queue counts frames, not bytes, so wait until it is empty.
                let _ = queue.reserve_many(queue.max_capacity()).await;
            }
        }
    };
    send_only(upgrade, work).await
}

async fn next_frame(events: &mut (impl AsyncBufRead + Unpin), delimiter: Delimiter) -> Option<Bytes> {
    match delimiter {
        Delimiter::Newline => {
            let mut line = Vec::new();
            events.read_until(b'\n', &mut line).await.ok()?;
            line.ends_with(b"\n").then(|| frames::text(&[&line]))
        }
        Delimiter::Length => {
            let mut event = vec![0; events.read_u32().await.ok()? as usize];
            events.read_exact(&mut event).await.ok()?;
            Some(frames::binary(&[&event]))
        }
    }
}
