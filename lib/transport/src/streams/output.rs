//! Output for a WebSocket client that sends nothing, such as a log for a web page. Each message is a part of it.

use std::io;

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode};
use hyper::upgrade::OnUpgrade;
use tokio::io::AsyncBufRead;

use super::{
    connection::{self, Frame, FrameQueue},
    upgrade::{Refusal, asks_for, refuse, upgraded},
    websocket::{frames, handshake, messages::Messages},
    writer::{Framing, StreamWriter},
};

/// A request whose response is not sent yet.
pub struct Session {
    upgrade: OnUpgrade,
    encoding: Encoding,
}

/// How messages are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    Binary,
    Base64,
}

const PROTOCOLS: &[(&str, Encoding)] =
    &[("binary.k8s.io", Encoding::Binary), ("base64.binary.k8s.io", Encoding::Base64), ("", Encoding::Binary)];

/// There is only one stream, and messages do not name it.
const OUTPUT: u32 = 0;

impl Framing for Encoding {
    fn data(self, _: u32, data: &[u8]) -> Bytes {
        match self {
            Encoding::Binary => frames::binary(&[data]),
            Encoding::Base64 => frames::text(&[BASE64_STANDARD.encode(data).as_bytes()]),
        }
    }

    fn end(self, _: u32) -> Option<Bytes> {
        None
    }
}

/// Accepts a request to upgrade its connection. The caller sends the response, and serves the session at the same time.
///
/// # Errors
/// The response to a request that cannot be served.
pub fn accept(headers: &HeaderMap, upgrade: OnUpgrade) -> Result<(Response<()>, Session), Refusal> {
    if !asks_for(headers, "websocket") {
        return Err(refuse(StatusCode::BAD_REQUEST, "this connection can only be upgraded to WebSocket"));
    }
    let (response, encoding) = handshake::accept(headers, PROTOCOLS)?;
    Ok((response, Session { upgrade, encoding }))
}

impl Session {
    /// Sends `output` until it ends or fails, or the client leaves.
    ///
    /// # Errors
    /// If the connection breaks, or the client does not keep to the protocol.
    pub async fn serve(self, mut output: impl AsyncBufRead + Unpin) -> io::Result<()> {
        let work = |queue: FrameQueue| async move {
            // Tells the client that the output exists. It fails only when the connection is closed. Then this future is dropped.
            let _ = queue.send(Frame::More(self.encoding.data(OUTPUT, &[]))).await;
            let _ = tokio::io::copy_buf(&mut output, &mut StreamWriter::new(OUTPUT, self.encoding, queue)).await;
        };
        send_only(self.upgrade, work).await
    }
}

/// Runs a WebSocket until `work` has sent everything or the client leaves. Ignores the client's messages.
pub(super) async fn send_only<Work: Future<Output = ()>>(
    upgrade: OnUpgrade,
    work: impl FnOnce(FrameQueue) -> Work,
) -> io::Result<()> {
    let (input, sender, queue) = connection::split(upgraded(upgrade).await?, frames::ping());
    let mut messages = Messages::new(input.without_silence_limit(), queue.clone());
    let receive = async {
        while messages.next().await?.is_some() {}
        Ok(())
    };
    connection::run(receive, sender, queue.clone(), frames::close(), work(queue)).await
}

#[cfg(test)]
mod tests {
    use http::header::{SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION};

    use super::*;

    #[test]
    fn the_first_supported_protocol_is_used() {
        let choose = |offered: &'static str| {
            let headers = [(SEC_WEBSOCKET_VERSION, "13"), (SEC_WEBSOCKET_KEY, "key"), (SEC_WEBSOCKET_PROTOCOL, offered)];
            let headers = headers.into_iter().map(|(name, value)| (name, value.parse().unwrap())).collect();
            let (response, encoding) = handshake::accept(&headers, PROTOCOLS).map_err(|refusal| refusal.status().as_u16())?;
            let protocol = response.headers().get(SEC_WEBSOCKET_PROTOCOL).map(|name| name.to_str().unwrap().to_owned());
            Ok((protocol, encoding))
        };
        assert_eq!(choose(""), Ok((None, Encoding::Binary)));
        let base64 = Some("base64.binary.k8s.io".to_owned());
        assert_eq!(choose("x, base64.binary.k8s.io, binary.k8s.io"), Ok((base64, Encoding::Base64)));
        assert_eq!(choose("v4.channel.k8s.io"), Err(403));
    }
}
