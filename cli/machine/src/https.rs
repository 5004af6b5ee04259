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
use hyper::body::Incoming;
use rustls::ClientConfig;
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::timeout;
use tokio_util::either::Either;
use trireme_consensus::{ConsensusError, Refusal as GroupRefusal};
use trireme_storage::store::StoreError;
use trireme_transport::{
    dial::{MASTER, secure},
    http1,
    identity::{Identity, MASTERS},
    node_tunnel::{self, Tunnel},
    streams::upgrade::upgraded,
    tcp::TcpConnection,
};

/// The machines of a cluster, on a master. The tunnel to a node is below it.
pub const MACHINES: &str = "/trireme/v1/machines";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// For a whole call with JSON, and for the body of such a request.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_LIMIT_BYTES: usize = 64 << 10;
const RESPONSE_LIMIT_BYTES: usize = 64 << 20;

/// A response that is no success.
#[derive(Debug)]
pub struct Refusal {
    pub status: StatusCode,
    pub message: String,
}

impl Refusal {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub fn has_status(error: &anyhow::Error, status: StatusCode) -> bool {
        error.downcast_ref::<Self>().is_some_and(|refusal| refusal.status == status)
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

impl From<ConsensusError> for Refusal {
    fn from(error: ConsensusError) -> Self {
        let is_final = matches!(error, ConsensusError::Refused(GroupRefusal::LastVoter(_) | GroupRefusal::LastMaster(_)));
        Self::new(if is_final { StatusCode::CONFLICT } else { StatusCode::SERVICE_UNAVAILABLE }, error.to_string())
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        (self.status, self.message).into_response()
    }
}

pub type HandlerResult = Result<Response, Refusal>;

pub fn respond(value: &impl Serialize) -> HandlerResult {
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
    /// For a node behind NAT: the API of the master that has its tunnel.
    pub via: Option<SocketAddr>,
}

impl Server {
    pub fn new(address: SocketAddr, name: &str, tls: Arc<ClientConfig>) -> Self {
        Self { address, name: name.to_owned(), tls, via: None }
    }

    /// Returns when the response starts. The error is a [`Refusal`] if the server has answered.
    pub async fn send(&self, method: Method, path: &str, body: Body) -> Result<Body> {
        let stream = match self.via {
            Some(master) => {
                let master = Self::new(master, MASTER, self.tls.clone());
                Either::Right(master.open_tunnel(&format!("{MACHINES}/{}/tunnel", self.name)).await?)
            }
            None => Either::Left(self.connect().await?),
        };
        let request = Request::builder().method(method).uri(path).body(body)?;
        Ok(Body::new(self.exchange(stream, request).await?.into_body()))
    }

    /// Upgrades a connection to this master at `path`.
    pub async fn open_tunnel(&self, path: &str) -> Result<Tunnel> {
        let request = Request::get(path).header(header::CONNECTION, "Upgrade").header(header::UPGRADE, node_tunnel::PROTOCOL);
        let opening = async {
            let response = self.exchange(Either::Left(self.connect().await?), request.body(Body::empty())?).await?;
            anyhow::Ok(upgraded(hyper::upgrade::on(response)).await?)
        };
        timeout(CALL_TIMEOUT, opening).await.with_context(|| format!("{} does not respond", self.address))?
    }

    async fn connect(&self) -> Result<TcpConnection> {
        self.while_connecting(TcpConnection::connect(self.address)).await
    }

    async fn while_connecting<T>(&self, step: impl Future<Output = std::io::Result<T>>) -> Result<T> {
        let address = self.address;
        let connected = timeout(CONNECT_TIMEOUT, step).await.with_context(|| format!("{address} does not respond"))?;
        connected.with_context(|| format!("cannot connect to {address}"))
    }

    async fn exchange(&self, stream: Either<TcpConnection, Tunnel>, mut request: Request) -> Result<Response<Incoming>> {
        let stream = self.while_connecting(secure(stream, &self.name, &self.tls)).await?;
        request.headers_mut().insert(header::HOST, self.name.parse()?);
        let response =
            http1::exchange(stream, request).await.with_context(|| format!("the connection to {} broke", self.address))?;
        let status = response.status();
        if status.is_success() || status == StatusCode::SWITCHING_PROTOCOLS {
            return Ok(response);
        }
        let text = to_bytes(Body::new(response.into_body()), REQUEST_LIMIT_BYTES).await.unwrap_or_default();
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
        let calling = async { read_response(self.send(method, path, body).await?).await };
        timeout(CALL_TIMEOUT, calling).await.with_context(|| format!("{} does not respond", self.address))?
    }
}

pub async fn read_response<T: DeserializeOwned>(body: Body) -> Result<T> {
    serde_json::from_slice(&to_bytes(body, RESPONSE_LIMIT_BYTES).await?).context("cannot read the response")
}
