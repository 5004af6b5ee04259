//! The check of a gRPC probe: the call `Check` of the gRPC health protocol (`grpc.health.v1`).

use std::time::Duration;

use http::uri::PathAndQuery;
use prost::{Enumeration, Message};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{
    Code, Request,
    client::Grpc,
    transport::{Channel, Endpoint},
};
use tonic_prost::ProstCodec;

use crate::{pod::backoff::go_duration, probe::USER_AGENT};

const METHOD: &str = "/grpc.health.v1.Health/Check";
/// gRPC's first back-off.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);
/// A response has a few bytes.
const MAX_RESPONSE_BYTES: usize = 4096;

/// Why a check failed. The messages are the kubelet's.
#[derive(Debug, thiserror::Error)]
pub enum HealthError {
    #[error("error: failed to connect service at {authority:?}: {cause}")]
    Connect { authority: String, cause: tonic::transport::Error },
    #[error("timeout: failed to connect service {authority:?} within {}: context deadline exceeded", go_duration(*.timeout))]
    ConnectTimeout { authority: String, timeout: Duration },
    #[error("timeout: health rpc did not complete within {}", go_duration(*.timeout))]
    CallTimeout { timeout: Duration },
    #[error("service unhealthy (responded with {status:?})")]
    Unhealthy { status: &'static str },
    #[error("error: this server does not implement the grpc health protocol (grpc.health.v1.Health): {message}")]
    Unimplemented { message: String },
    #[error("error: health rpc probe failed: rpc error: code = {code:?} desc = {message}")]
    Call { code: Code, message: String },
}

#[derive(Clone, PartialEq, Eq, Message)]
struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct HealthCheckResponse {
    #[prost(enumeration = "ServingStatus", tag = "1")]
    status: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
enum ServingStatus {
    Unknown = 0,
    Serving = 1,
    NotServing = 2,
    ServiceUnknown = 3,
}

/// Asks the server at `authority` whether a service is healthy. An empty name stands for the whole server.
///
/// # Errors
/// If the service is not healthy, or the server does not respond in time.
pub async fn check(authority: &str, service: &str, timeout: Duration) -> Result<(), HealthError> {
    let deadline = Instant::now() + timeout;

    let client = match timeout_at(deadline, connect(authority)).await {
        Ok(Ok(client)) => client,
        Ok(Err(cause)) => return Err(HealthError::Connect { authority: authority.to_owned(), cause }),
        Err(_) => return Err(HealthError::ConnectTimeout { authority: authority.to_owned(), timeout }),
    };
    let response = timeout_at(deadline, call_check(client, service)).await;
    response.unwrap_or(Err(HealthError::CallTimeout { timeout }))
}

/// Tries until the server accepts a connection, as the kubelet does.
async fn connect(authority: &str) -> Result<Grpc<Channel>, tonic::transport::Error> {
    let endpoint = Endpoint::from_shared(format!("http://{authority}"))?.user_agent(USER_AGENT)?;
    loop {
        if let Ok(channel) = endpoint.connect().await {
            let mut client = Grpc::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
            client.ready().await?;
            return Ok(client);
        }
        sleep(RECONNECT_DELAY).await;
    }
}

async fn call_check(mut client: Grpc<Channel>, service: &str) -> Result<(), HealthError> {
    let request = Request::new(HealthCheckRequest { service: service.to_owned() });
    let codec = ProstCodec::<HealthCheckRequest, HealthCheckResponse>::default();
    let reply = client.unary(request, PathAndQuery::from_static(METHOD), codec).await;
    match reply.map(|response| response.into_inner().status()) {
        Ok(ServingStatus::Serving) => Ok(()),
        Ok(status) => Err(HealthError::Unhealthy { status: name(status) }),
        Err(status) if status.code() == Code::Unimplemented => {
            Err(HealthError::Unimplemented { message: status.message().to_owned() })
        }
        Err(status) => Err(HealthError::Call { code: status.code(), message: status.message().to_owned() }),
    }
}

fn name(status: ServingStatus) -> &'static str {
    match status {
        ServingStatus::Unknown => "UNKNOWN",
        ServingStatus::Serving => "SERVING",
        ServingStatus::NotServing => "NOT_SERVING",
        ServingStatus::ServiceUnknown => "SERVICE_UNKNOWN",
    }
}
