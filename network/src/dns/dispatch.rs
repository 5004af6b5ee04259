//! Decides whether a client's message is answered now, later or never.

use std::{net::SocketAddr, sync::Arc};

use super::{
    handler::{Handler, Pending, Reaction, Reply},
    quota::{Quota, Share},
    request::Transport,
};

/// What a client gets for a message.
pub enum Dispatched {
    Now(Reply),
    /// Another server must be asked first.
    Later {
        pending: Pending,
        share: Share,
    },
    Never,
}

/// A query that must be forwarded counts against the client's quota in `waiting`. If the quota is used up, the client gets the
/// same response as if no upstream server had responded.
pub fn dispatch(handler: &Handler, waiting: &Arc<Quota>, message: &[u8], client: SocketAddr, transport: Transport) -> Dispatched {
    match handler.handle(message, transport) {
        Reaction::Ignore => Dispatched::Never,
        Reaction::Respond(reply) => Dispatched::Now(reply),
        Reaction::Wait(pending) => match waiting.take(client.ip()) {
            Some(share) => Dispatched::Later { pending, share },
            None => Dispatched::Now(Reply::once(pending.respond(None))),
        },
    }
}
