//! Watches over WebSocket. Web pages use them, and so does the Java client of Spark and of many operators (fabric8).

use std::{io, sync::Arc};

use futures::TryStreamExt;
use http::{HeaderMap, request::Parts};
use http_body_util::BodyExt;
use hyper::upgrade::OnUpgrade;
use tokio_util::{io::StreamReader, sync::CancellationToken};
use trireme_kinds::status::Status;
use trireme_transport::streams::{
    events::{self, Delimiter},
    upgrade::asks_for,
};

use super::{body, negotiate::Encoding, response::ApiResponse};
use crate::{caller::context::RequestContext, limits::Limits, query::Query};

/// A request to get the events of a watch as messages.
pub struct WatchSocket {
    headers: HeaderMap,
    connection: OnUpgrade,
    caller: String,
}

impl WatchSocket {
    /// The parameter `accept`, for web pages, which cannot give a WebSocket that header.
    pub fn accept<'a>(parts: &Parts, query: &'a Query) -> Option<&'a str> {
        let accept = query.non_empty("accept")?;
        if query.flag("watch") && asks_for(&parts.headers, "websocket") { Some(accept) } else { None }
    }

    pub fn requested(parts: &mut Parts, context: &RequestContext) -> Option<Box<Self>> {
        let connection = parts.extensions.remove()?;
        if !asks_for(&parts.headers, "websocket") {
            return None;
        }
        Some(Box::new(Self { headers: parts.headers.clone(), connection, caller: context.user.name.clone() }))
    }

    /// Sends the events of a watch that has started. Returns the response that opens the WebSocket.
    ///
    /// # Errors
    /// 429 when too many streams are open.
    pub fn serve(
        self,
        limits: &Limits,
        shutdown: &CancellationToken,
        watch: ApiResponse,
        encoding: Encoding,
    ) -> Result<ApiResponse, Status> {
        let ApiResponse::Stream { body: frames, .. } = watch else { return Ok(watch) };
        let mut response = match events::accept(&self.headers) {
            Ok(response) => response,
            Err(refusal) => return Ok(ApiResponse::Response(refusal.map(body::full))),
        };
        let permit = limits.open_stream(&self.caller)?;
        response.extensions_mut().insert(Arc::downgrade(&permit));
        let delimiter = if encoding == Encoding::Protobuf { Delimiter::Length } else { Delimiter::Newline };
        let frames = StreamReader::new(frames.into_data_stream().map_err(io::Error::other));
        let sent = async move {
            let _open = permit;
            if let Err(error) = events::serve(self.connection, frames, delimiter).await {
                tracing::debug!(%error, "failed to send a watch over WebSocket");
            }
        };
        tokio::spawn(shutdown.clone().run_until_cancelled_owned(sent));
        Ok(ApiResponse::Response(response.map(|()| body::empty())))
    }
}
