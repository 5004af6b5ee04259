//! Decides whether a client's message is answered now, later or never.

use std::{net::SocketAddr, sync::Arc};

use super::{
    handler::{Handler, Pending, Reaction, Reply},
    quota::{Quota, Share},
    request::Transport,
};

/// What a client gets for a message.
pub enum Answer {
    Now(Reply),
    /// Another server must be asked first.
    Later {
        pending: Pending,
        share: Share,
    },
    Never,
}

pub fn answer(handler: &Handler, waiting: &Arc<Quota>, message: &[u8], client: SocketAddr, transport: Transport) -> Answer {
    match handler.handle(message, transport) {
        Reaction::Ignore => Answer::Never,
        Reaction::Respond(reply) => Answer::Now(reply),
        Reaction::Wait(pending) => match waiting.take(client.ip()) {
            Some(share) => Answer::Later { pending, share },
            None => Answer::Now(Reply::once(pending.respond(None))),
        },
    }
}
