//! SPDY/3.1, as far as Kubernetes uses it: many streams over one connection, each opened by the client.
//!
//! Kubernetes' clients have no flow control: they neither announce windows nor keep to ours, so a sender that waits for
//! WINDOW_UPDATE would stop after 64 KiB. As in the kubelet, a full buffer stops the whole connection instead.
//!
//! <https://www.chromium.org/spdy/spdy-protocol/spdy-protocol-draft3-1/>

pub(super) mod connection;
mod dictionary;
pub(super) mod frames;
pub(super) mod headers;
pub(super) mod negotiation;
#[cfg(test)]
mod tests;
