//! HTTPS requests to one particular master, to ask whether it is ready. Everything else uses [`trireme_controlloop::client`].

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Empty};
use rustls::ClientConfig;
use tokio::time::timeout;
use trireme_transport::{
    dial::{MASTER, dial},
    http1,
};

/// Reads `path` from the master at `address`. `limit` is for the whole request.
pub async fn get(address: SocketAddr, tls: &Arc<ClientConfig>, path: &str, limit: Duration) -> Result<(StatusCode, Bytes)> {
    timeout(limit, get_unbounded(address, tls, path))
        .await
        .with_context(|| format!("{address} did not respond within {limit:?}"))?
}

/// Fails unless the master at `address` answers that it is ready.
pub async fn ready(address: SocketAddr, tls: &Arc<ClientConfig>, limit: Duration) -> Result<()> {
    let (status, body) = get(address, tls, "/readyz", limit).await?;
    if status != StatusCode::OK {
        bail!("{address} is not ready: {}", String::from_utf8_lossy(&body));
    }
    Ok(())
}

async fn get_unbounded(address: SocketAddr, tls: &Arc<ClientConfig>, path: &str) -> Result<(StatusCode, Bytes)> {
    let stream = dial(address, MASTER, tls).await.with_context(|| format!("cannot connect to {address}"))?;
    let request = Request::get(path).header(http::header::HOST, MASTER).body(Empty::<Bytes>::new())?;
    let response = http1::exchange(stream, request).await?;
    let status = response.status();
    Ok((status, response.into_body().collect().await?.to_bytes()))
}
