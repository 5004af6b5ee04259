//! The server side of WebSockets (RFC 6455). Messages are passed on in parts, so that a large one needs no large buffer.

pub(super) mod channels;
pub(super) mod frames;
pub(super) mod handshake;
pub(super) mod messages;
#[cfg(test)]
mod tests;
pub(super) mod tunnel;
