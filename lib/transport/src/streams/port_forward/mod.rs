//! `kubectl port-forward`: connections to ports of a pod, many over one connection of the client.
//!
//! The protocols are the kubelet's (`k8s.io/cri-streaming/pkg/streaming/portforward`).

mod dial;
mod spdy;
mod websocket;

use std::io;

use http::{Request, Response, StatusCode};
use hyper::upgrade::OnUpgrade;

pub use self::dial::Dial;
use super::{
    spdy::negotiation::{self, SPDY},
    upgrade::{Refusal, asks_for, refuse, upgraded},
    websocket::{channels::Codec, handshake, tunnel::tunnel},
};

/// Buffers between a WebSocket and the SPDY in it.
const TUNNEL_BYTES: usize = 64 * 1024;

/// A request whose response is not sent yet.
pub struct Session {
    upgrade: OnUpgrade,
    protocol: Protocol,
    /// The ports in the request. Only clients of the WebSocket protocol with channels name them there.
    ports: Vec<u16>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Spdy,
    SpdyInWebSocket,
    WebSocket(Codec),
}

const WEBSOCKET_PROTOCOLS: &[(&str, Protocol)] = &[
    ("SPDY/3.1+portforward.k8s.io", Protocol::SpdyInWebSocket),
    ("v4.channel.k8s.io", Protocol::WebSocket(Codec::Binary)),
    ("v4.base64.channel.k8s.io", Protocol::WebSocket(Codec::Base64)),
    ("", Protocol::WebSocket(Codec::Binary)),
];

/// Accepts a request to upgrade its connection. `ports` are the values of the query's `port`. The caller sends the response, and
/// serves the session at the same time.
///
/// # Errors
/// The response to a request that cannot be served.
pub fn accept<B>(request: &mut Request<B>, ports: &[&str]) -> Result<(Response<()>, Session), Refusal> {
    let (response, protocol) = if asks_for(request.headers(), "websocket") {
        handshake::accept(request.headers(), WEBSOCKET_PROTOCOLS)?
    } else if asks_for(request.headers(), SPDY) {
        negotiation::accept(request.headers(), &[("portforward.k8s.io", Protocol::Spdy)])?
    } else {
        return Err(refuse(StatusCode::BAD_REQUEST, "Upgrade request required"));
    };
    let ports = match protocol {
        Protocol::Spdy | Protocol::SpdyInWebSocket => Vec::new(),
        Protocol::WebSocket(_) => websocket::parse_ports(ports).map_err(|message| refuse(StatusCode::BAD_REQUEST, message))?,
    };
    Ok((response, Session { upgrade: hyper::upgrade::on(request), protocol, ports }))
}

impl Session {
    /// Connects the client with ports of a pod, each time through `dial`, until it leaves or does not answer for a minute, or
    /// `stop` is ready.
    ///
    /// # Errors
    /// If the connection breaks, or the client does not keep to the protocol.
    pub async fn serve(self, dial: impl Dial, stop: impl Future<Output = ()>) -> io::Result<()> {
        let stream = upgraded(self.upgrade).await?;
        match self.protocol {
            Protocol::Spdy => spdy::serve(stream, dial, stop).await,
            Protocol::SpdyInWebSocket => {
                let (inner, outer) = tokio::io::duplex(TUNNEL_BYTES);
                let (served, tunnelled) = tokio::join!(spdy::serve(inner, dial, stop), tunnel(stream, outer));
                served.and(tunnelled)
            }
            Protocol::WebSocket(codec) => websocket::serve(stream, codec, &self.ports, dial, stop).await,
        }
    }
}
