//! The webhook backend: sends the events in order, as one `EventList` at a time.

use std::time::Duration;

use bytes::Bytes;
use prometheus_client::metrics::counter::Counter;
use tokio::time::sleep;

use super::{policy::API_VERSION, queue::Events};
use crate::{http::body::BoxError, outbound::webhook::kubeconfig::KubeconfigWebhook};

/// kube-apiserver's default.
const BATCH_EVENTS: usize = 400;
/// Events gather for this long, unless a batch is full.
const BATCH_PAUSE: Duration = Duration::from_millis(100);
/// Long enough for a restart of the webhook.
const RETRY_PAUSES_SECONDS: [u64; 4] = [1, 4, 15, 40];

/// Runs until the queue is dropped.
pub async fn run(webhook: KubeconfigWebhook, mut events: Events, lost: Counter) {
    let head = format!("{{\"kind\":\"EventList\",\"apiVersion\":\"{API_VERSION}\",\"metadata\":{{}},\"items\":[");
    let mut batch = Vec::new();
    while events.recv_many(&mut batch, BATCH_EVENTS).await > 0 {
        let items = batch.iter().flat_map(|event| [b",", event.line.trim_ascii_end()]).skip(1);
        let list = [head.as_bytes()].into_iter().chain(items).chain([&b"]}"[..]]).collect::<Vec<_>>().concat();
        if let Err(error) = send(&webhook, list.into()).await {
            tracing::error!(%error, events = batch.len(), "failed to send audit events to the webhook; dropping them");
            lost.inc_by(batch.len() as u64);
        }
        batch.clear();
        if events.len() < BATCH_EVENTS {
            sleep(BATCH_PAUSE).await;
        }
    }
}

async fn send(webhook: &KubeconfigWebhook, list: Bytes) -> Result<(), BoxError> {
    for seconds in RETRY_PAUSES_SECONDS {
        let Err(error) = webhook.post(list.clone()).await else { return Ok(()) };
        tracing::warn!(%error, "failed to send audit events to the webhook; retrying");
        sleep(Duration::from_secs(seconds)).await;
    }
    webhook.post(list).await.map(drop)
}
