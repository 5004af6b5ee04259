//! `kubectl exec` and `kubectl attach`: the streams of one process, its terminal size and its exit code.
//!
//! The protocols and their texts are the kubelet's (`k8s.io/cri-streaming/pkg/streaming/remotecommand`).

mod resize;
mod spdy;
mod status;
mod streams;
mod websocket;

use std::io;

use http::{Request, Response, StatusCode};
use hyper::upgrade::OnUpgrade;

use self::status::StatusFormat;
pub use self::{status::Outcome, streams::Streams};
use super::{
    StreamOptions,
    spdy::negotiation::{self, SPDY},
    upgrade::{Refusal, asks_for, refuse, upgraded},
    websocket::{channels::Codec, handshake},
};

/// A request whose response is not sent yet.
pub struct Session {
    upgrade: OnUpgrade,
    options: StreamOptions,
    protocol: Protocol,
}

#[derive(Clone, Copy)]
enum Protocol {
    WebSocket(Codec, StatusFormat),
    Spdy(spdy::Version),
}

const WEBSOCKET_PROTOCOLS: &[(&str, Protocol)] = &[
    ("v5.channel.k8s.io", Protocol::WebSocket(Codec::BinaryWithEnds, StatusFormat::Json)),
    ("v4.channel.k8s.io", Protocol::WebSocket(Codec::Binary, StatusFormat::Json)),
    ("v4.base64.channel.k8s.io", Protocol::WebSocket(Codec::Base64, StatusFormat::Json)),
    ("channel.k8s.io", Protocol::WebSocket(Codec::Binary, StatusFormat::Text)),
    ("base64.channel.k8s.io", Protocol::WebSocket(Codec::Base64, StatusFormat::Text)),
    ("", Protocol::WebSocket(Codec::Binary, StatusFormat::Text)),
];

const SPDY_PROTOCOLS: &[(&str, Protocol)] = &[
    ("v4.channel.k8s.io", Protocol::Spdy(spdy::Version { status: StatusFormat::Json, can_resize: true })),
    ("v3.channel.k8s.io", Protocol::Spdy(spdy::Version { status: StatusFormat::Text, can_resize: true })),
    ("v2.channel.k8s.io", Protocol::Spdy(spdy::Version { status: StatusFormat::Text, can_resize: false })),
    ("channel.k8s.io", Protocol::Spdy(spdy::Version { status: StatusFormat::Text, can_resize: false })),
];

/// Accepts a request to upgrade its connection. The caller sends the response, and serves the session at the same time.
///
/// # Errors
/// The response to a request that cannot be served.
pub fn accept<B>(request: &mut Request<B>, options: StreamOptions) -> Result<(Response<()>, Session), Refusal> {
    let (response, protocol) = if asks_for(request.headers(), "websocket") {
        handshake::accept(request.headers(), WEBSOCKET_PROTOCOLS)?
    } else if asks_for(request.headers(), SPDY) {
        negotiation::accept(request.headers(), SPDY_PROTOCOLS)?
    } else {
        return Err(refuse(StatusCode::BAD_REQUEST, "Upgrade request required"));
    };
    Ok((response, Session { upgrade: hyper::upgrade::on(request), options, protocol }))
}

impl Session {
    /// Connects the client with a process: `run` gets the streams and returns how the process has ended, which the client is told.
    /// When the client leaves or does not answer for a minute, `run` is dropped.
    ///
    /// # Errors
    /// If the connection breaks, or the client does not keep to the protocol.
    pub async fn serve<Running>(self, run: impl FnOnce(Streams) -> Running) -> io::Result<()>
    where
        Running: Future<Output = Outcome>,
    {
        let stream = upgraded(self.upgrade).await?;
        match self.protocol {
            Protocol::WebSocket(codec, status) => websocket::serve(stream, codec, status, self.options, run).await,
            Protocol::Spdy(version) => spdy::serve(stream, version, self.options, run).await,
        }
    }
}
