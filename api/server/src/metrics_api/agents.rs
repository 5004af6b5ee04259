//! Calls of node agents, with limits for their time, their size and their number.

use std::{sync::LazyLock, time::Duration};

use bytes::Bytes;
use futures::{StreamExt, stream};
use http::Request;
use http_body_util::{BodyExt, Limited};
use tokio::time::{sleep, timeout};
use trireme_kinds::names::BuiltIn;
use trireme_schema::{json::Json, projection::Projection};

use super::state::MetricsApi;
use crate::http::{body, body::BoxError};

/// Longer than the time that an agent waits for its pods.
const CALL_TIMEOUT: Duration = Duration::from_secs(4);
/// After this time, a request goes on with the responses that it has.
const ALL_CALLS_TIMEOUT: Duration = Duration::from_secs(15);
const CALLS_PER_REQUEST_LIMIT: usize = 64;
/// Enough for the summary of about 4,000 containers.
const RESPONSE_LIMIT_BYTES: usize = 2 << 20;

/// The results in any order. Some are missing if many nodes are slow.
pub async fn gather<Call: Future>(calls: Vec<Call>) -> Vec<Call::Output> {
    stream::iter(calls).buffer_unordered(CALLS_PER_REQUEST_LIMIT).take_until(sleep(ALL_CALLS_TIMEOUT)).collect().await
}

/// The body of the agent's response to a GET; `None` after any failure.
pub async fn get(api: &MetricsApi, node: &str, path: &str) -> Option<Bytes> {
    if is_unreachable(api, node) {
        return None;
    }
    let call = async {
        let agent = api.outbound.node_agent(node).map_err(|status| status.message)?;
        let response = agent.send(Request::get(path).body(body::empty())?).await?;
        if !response.status().is_success() {
            return Err(BoxError::from(response.status().to_string()));
        }
        Ok(Limited::new(response.into_body(), RESPONSE_LIMIT_BYTES).collect().await?.to_bytes())
    };
    let reply = timeout(CALL_TIMEOUT, call).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
    reply.inspect_err(|error| tracing::debug!(node, %error, "failed to get metrics from a node")).ok()
}

/// Whether the node has missed its heartbeats. Without this check, a lost zone would make every request wait.
fn is_unreachable(api: &MetricsApi, node: &str) -> bool {
    static CONDITIONS: LazyLock<Projection> = LazyLock::new(|| Projection::new(["status.conditions"]));
    let node = api.objects.cached(BuiltIn::Nodes, node).and_then(|node| CONDITIONS.parse(&node.json).ok()).unwrap_or_default();
    node.at("status.conditions").items().iter().any(|condition| condition["type"] == "Ready" && condition["status"] == "Unknown")
}
