//! Both sides of the APIs of this crate: JSON in bodies, and one line of text for a refusal.

use std::{fmt, net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use axum::{
    Extension,
    body::{Body, to_bytes},
    extract::Request,
    middleware::Next,
    response::{IntoResponse, Response},
};
use http::{Method, StatusCode, header};
use rustls::ClientConfig;
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::timeout;
use trireme_storage::store::StoreError;
use trireme_transport::{
    dial::dial,
    http1,
    identity::{Identity, MASTERS},
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// For a whole call with JSON, and for the body of such a request.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_LIMIT_BYTES: usize = 64 << 10;
const ANSWER_LIMIT_BYTES: usize = 64 << 20;

/// An answer that is no success.
#[derive(Debug)]
pub struct Refusal {
    pub status: StatusCode,
    pub message: String,
}

impl Refusal {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    /// Whether the server has decided against the request, so that repeating it is of no use.
    pub fn is_final(error: &anyhow::Error) -> bool {
        error.downcast_ref::<Self>().is_some_and(|refusal| refusal.status != StatusCode::SERVICE_UNAVAILABLE)
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}

impl std::error::Error for Refusal {}

impl From<anyhow::Error> for Refusal {
    fn from(error: anyhow::Error) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, format!("{error:#}"))
    }
}

impl From<StoreError> for Refusal {
    fn from(error: StoreError) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string())
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        (self.status, self.message).into_response()
    }
}

pub type Answer = Result<Response, Refusal>;

pub fn answer(value: &impl Serialize) -> Answer {
    let text = serde_json::to_string(value).context("cannot encode the response")?;
    Ok(([(header::CONTENT_TYPE, "application/json")], text).into_response())
}

pub async fn read_request<T: DeserializeOwned>(body: Body) -> Result<T, Refusal> {
    let reading =
        async { anyhow::Ok(serde_json::from_slice(&timeout(CALL_TIMEOUT, to_bytes(body, REQUEST_LIMIT_BYTES)).await??)?) };
    reading.await.map_err(|error| Refusal::new(StatusCode::BAD_REQUEST, format!("cannot read the request: {error}")))
}

/// A layer for routes that give root on a machine. No role is enough for them, and no token: `caller` is the owner of the
/// connection's certificate.
pub async fn only_administrators(Extension(caller): Extension<Option<Identity>>, request: Request, next: Next) -> Response {
    if caller.is_some_and(|caller| caller.is_in(MASTERS)) {
        return next.run(request).await;
    }
    Refusal::new(StatusCode::FORBIDDEN, format!("only members of {MASTERS} may do this, with their own client certificate"))
        .into_response()
}

/// A master or a node, as a client reaches it.
#[derive(Clone)]
pub struct Server {
    pub address: SocketAddr,
    /// A name in its certificate.
    pub name: String,
    pub tls: Arc<ClientConfig>,
}

impl Server {
    /// Returns when the answer starts. The error is a [`Refusal`] if the server has answered.
    pub async fn send(&self, method: Method, path: &str, body: Body) -> Result<Body> {
        let address = self.address;
        let stream = timeout(CONNECT_TIMEOUT, dial(address, &self.name, &self.tls)).await;
        let stream = stream.with_context(|| format!("{address} does not respond"))?;
        let stream = stream.with_context(|| format!("cannot connect to {address}"))?;
        let request = Request::builder().method(method).uri(path).header(header::HOST, &self.name).body(body)?;
        let response = http1::exchange(stream, request).await.with_context(|| format!("the connection to {address} broke"))?;
        let status = response.status();
        let body = Body::new(response.into_body());
        if status.is_success() {
            return Ok(body);
        }
        let text = to_bytes(body, REQUEST_LIMIT_BYTES).await.unwrap_or_default();
        // The API server's own refusals are a `Status`.
        let of_status = serde_json::from_slice::<serde_json::Value>(&text).ok();
        let of_status = of_status.and_then(|status| status["message"].as_str().map(str::to_owned));
        let message = of_status.unwrap_or_else(|| String::from_utf8_lossy(&text).into_owned());
        Err(Refusal::new(status, if message.is_empty() { status.to_string() } else { message.replace(char::is_control, " ") })
            .into())
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.call(Method::GET, path, Body::empty()).await
    }

    pub async fn post<T: DeserializeOwned>(&self, path: &str, request: &impl Serialize) -> Result<T> {
        self.call(Method::POST, path, serde_json::to_vec(request)?.into()).await
    }

    async fn call<T: DeserializeOwned>(&self, method: Method, path: &str, body: Body) -> Result<T> {
        let calling = async { read_answer(self.send(method, path, body).await?).await };
        timeout(CALL_TIMEOUT, calling).await.with_context(|| format!("{} does not respond", self.address))?
    }
}

pub async fn read_answer<T: DeserializeOwned>(body: Body) -> Result<T> {
    serde_json::from_slice(&to_bytes(body, ANSWER_LIMIT_BYTES).await?).context("cannot read the response")
}
