//! Where a pod exports its metrics, and one request for them.

use std::net::{IpAddr, SocketAddr};

use axum::BoxError;
use bytes::Bytes;
use http::{Request, StatusCode, uri::PathAndQuery};
use http_body_util::{BodyExt, Empty, Limited};
use k8s_openapi::api::core::v1::Pod;
use tokio::net::TcpStream;
use trireme_transport::http1;

use super::exposition::{Metric, Reading, SeriesSum};
use crate::pod::model;

const BODY_LIMIT_BYTES: usize = 8 << 20;
const BUFFER_LIMIT_BYTES: usize = 32 << 10;

pub struct ScrapeTarget {
    pub(super) address: SocketAddr,
    pub(super) path: PathAndQuery,
}

impl ScrapeTarget {
    /// `address` must come from the runtime or the node, and not from the pod's status, which clients can write.
    pub fn of(pod: &Pod, address: IpAddr) -> Result<Self, &'static str> {
        if annotation(pod, "prometheus.io/scrape") != Some("true") {
            return Err("prometheus.io/scrape is not \"true\"");
        }
        let declared = model::tcp_ports(pod);
        let port = match annotation(pod, "prometheus.io/port") {
            Some(text) => text.parse().or(Err("prometheus.io/port is not a port number"))?,
            None => *declared.first().ok_or("the pod has neither prometheus.io/port nor a TCP port")?,
        };
        if model::host_network(pod) && !declared.contains(&port) {
            return Err("a pod on the node's network must declare the port of its metrics");
        }
        let path = format!("/{}", annotation(pod, "prometheus.io/path").unwrap_or("metrics").trim_start_matches('/'));
        Ok(Self { address: SocketAddr::new(address, port), path: path.parse().or(Err("prometheus.io/path is not a path"))? })
    }

    pub(super) async fn read(&self, metric: &Metric) -> Result<Option<Reading>, BoxError> {
        let stream = TcpStream::connect(self.address).await?;
        let mut sender = http1::connect_limited(stream, BUFFER_LIMIT_BYTES).await?;
        let request = Request::get(self.path.clone()).header("host", self.address.to_string());
        let request = request.header("accept", "text/plain;version=0.0.4,*/*;q=0.1").body(Empty::<Bytes>::new())?;
        let response = sender.send_request(request).await?;
        if response.status() != StatusCode::OK {
            return Err(format!("server returned HTTP status {}", response.status()).into());
        }
        let mut body = Limited::new(response.into_body(), BODY_LIMIT_BYTES);
        let mut sum = SeriesSum::new(metric);
        while let Some(frame) = body.frame().await {
            if let Some(data) = frame?.data_ref() {
                sum.feed(data);
            }
        }
        Ok(sum.finish())
    }
}

fn annotation<'a>(pod: &'a Pod, name: &str) -> Option<&'a str> {
    pod.metadata.annotations.as_ref()?.get(name).map(String::as_str)
}
