//! Connections that leave HTTP: the client and another server change to a protocol that only they understand, and this server
//! passes the bytes on.

use std::io;

use http::{Response, StatusCode, header};
use hyper::{body::Incoming, upgrade::on};
use hyper_util::rt::TokioIo;
use tokio_util::sync::CancellationToken;
use trireme_kinds::status::Status;
use trireme_transport::splice::splice;

use super::{body, body::ResponseBody, headers::remove_connection_headers, stream_request::ClientUpgrade};

/// Answers a client's upgrade request with the response of the other server. If that agrees, connects both until one of them ends
/// the connection, or this server shuts down.
///
/// # Errors
/// 500 when the other server responds neither with the upgrade nor with an error.
pub fn join(
    client: ClientUpgrade,
    mut response: Response<Incoming>,
    shutdown: &CancellationToken,
) -> Result<Response<ResponseBody>, Status> {
    let code = response.status();
    if code.is_client_error() || code.is_server_error() {
        remove_connection_headers(response.headers_mut());
        return Ok(response.map(body::received));
    }
    if code != StatusCode::SWITCHING_PROTOCOLS {
        return Err(Status::internal(format!("invalid upgrade response: status code {}", code.as_u16())));
    }
    let other = on(&mut response);
    let joined = async move {
        let _open = client.permit;
        let (client, other) = tokio::try_join!(client.connection, other).map_err(io::Error::other)?;
        splice(TokioIo::new(client), TokioIo::new(other)).await
    };
    let joined = shutdown.clone().run_until_cancelled_owned(joined);
    tokio::spawn(async move {
        if let Some(Err(error)) = joined.await {
            tracing::debug!(%error, "an upgraded connection failed");
        }
    });
    for name in [header::CONTENT_LENGTH, header::TRANSFER_ENCODING] {
        response.headers_mut().remove(name);
    }
    Ok(response.map(|_| body::empty()))
}
