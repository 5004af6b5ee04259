//! The plain HTTP endpoints that etcd has beside its gRPC API: `/health`, `/metrics` and `/version`.

use bytes::Bytes;
use http::{HeaderValue, Method, Response, StatusCode, header};
use http_body_util::Full;
use tonic::body::Body;

use crate::{
    caller::Caller,
    server::{EtcdServer, SERVED_VERSION},
};

const JSON: &str = "application/json";
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpEndpoint {
    Health,
    Metrics,
    Version,
}

impl HttpEndpoint {
    pub fn from_path(path: &str) -> Option<Self> {
        match path {
            "/health" => Some(Self::Health),
            "/metrics" => Some(Self::Metrics),
            "/version" => Some(Self::Version),
            _ => None,
        }
    }
}

fn text(code: StatusCode, content_type: &'static str, text: String) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(Bytes::from(text))));
    *response.status_mut() = code;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

impl EtcdServer {
    pub(crate) async fn serve_endpoint(&self, endpoint: HttpEndpoint, method: &Method, caller: &Caller) -> Response<Body> {
        if method != Method::GET && method != Method::HEAD {
            return text(StatusCode::METHOD_NOT_ALLOWED, "text/plain", "Method Not Allowed\n".to_owned());
        }
        match endpoint {
            HttpEndpoint::Health => match self.health_problem().await {
                None => text(StatusCode::OK, JSON, r#"{"health":"true","reason":""}"#.to_owned()),
                Some(reason) => {
                    let reason = reason.replace(['"', '\\'], "'");
                    text(StatusCode::SERVICE_UNAVAILABLE, JSON, format!(r#"{{"health":"false","reason":"{reason}"}}"#))
                }
            },
            // They include the metrics of the Kubernetes API, where a role is needed to read them.
            HttpEndpoint::Metrics if *caller != Caller::Administrator => {
                text(StatusCode::FORBIDDEN, "text/plain", "Forbidden\n".to_owned())
            }
            HttpEndpoint::Metrics => text(StatusCode::OK, OPEN_METRICS, (self.inner.metrics)()),
            HttpEndpoint::Version => {
                let cluster = SERVED_VERSION.rsplit_once('.').map_or(SERVED_VERSION, |(minor, _)| minor);
                let body = format!(r#"{{"etcdserver":"{SERVED_VERSION}","etcdcluster":"{cluster}.0"}}"#);
                text(StatusCode::OK, JSON, body)
            }
        }
    }

    /// Why this member is unhealthy: an alarm, no leader, or a failed linearizable read. The texts are etcd's.
    async fn health_problem(&self) -> Option<String> {
        if let Some(alarm) = self.inner.group.alarms().await.first() {
            return Some(format!("ALARM {:?}", alarm.kind).to_uppercase());
        }
        if self.inner.group.leader().is_none() {
            return Some("RAFT NO LEADER".to_owned());
        }
        self.inner.store.read_barrier().await.err().map(|error| format!("RANGE ERROR:{error}"))
    }
}
