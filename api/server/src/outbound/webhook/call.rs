//! Calls webhooks: a POST of JSON over HTTPS, to a URL or to a pod of a Service.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, Uri};
use serde_json::Value;
use tokio_rustls::TlsConnector;
use tokio_util::either::Either;
use trireme_schema::{json::Json, normalize::decode_base64};

use super::{
    connections::{Client, Sender},
    exchange,
};
use crate::{
    http::body::BoxError,
    limits::{work_pool, work_pool::run_blocking},
    outbound::{Outbound, pod_dialer::Destination},
};

#[derive(Debug, thiserror::Error)]
pub enum WebhookError {
    #[error("too many requests are waiting for the webhook")]
    Busy,
    #[error("Post {url:?}: {why}")]
    Failed { url: String, why: BoxError },
}

impl Outbound {
    /// Returns the body of the answer. `config` is a `WebhookClientConfig`; calls with the same `Arc` share connections. The webhook
    /// can get the request twice.
    pub async fn call_webhook(&self, config: &Arc<Value>, body: Bytes, timeout: Duration) -> Result<Bytes, WebhookError> {
        let client = self.webhooks.get(config);
        let _waiting = client.admit(body.len()).ok_or(WebhookError::Busy)?;
        work_pool::let_others_start();
        let url = format!("{}?timeout={}s", url_of(config), timeout.as_secs());
        let call = async { Call { outbound: self, client: &client, config, url: url.parse()?, body }.run().await };
        let answer = tokio::time::timeout(timeout, call).await.unwrap_or_else(|_| Err("context deadline exceeded".into()));
        answer.map_err(|why| WebhookError::Failed { url, why })
    }
}

struct Call<'a> {
    outbound: &'a Outbound,
    client: &'a Client,
    config: &'a Arc<Value>,
    url: Uri,
    body: Bytes,
}

impl Call<'_> {
    async fn run(&self) -> Result<Bytes, BoxError> {
        let pod = self.config.get("service").map(|service| {
            self.outbound.pod_of_service(service["namespace"].text(), service["name"].text(), &service["port"].to_string())
        });
        let pod = pod.transpose().map_err(|status| status.message)?;
        let request = exchange::request(Method::POST, &self.url, self.body.clone())?;
        exchange::exchange(self.client, pod.as_ref().map(Destination::address), request, self.connect(pod.as_ref())).await
    }

    async fn connect(&self, pod: Option<&Destination>) -> Result<Sender, BoxError> {
        let config = self.config.clone();
        let tls = self.client.tls.get_or_try_init(|| run_blocking(move || tls_connector(&config))).await?;
        let stream = match pod {
            Some(pod) => self.outbound.dial(pod).await?,
            None => Either::Right(exchange::dial(&self.outbound.webhooks, &self.url).await?),
        };
        exchange::start_tls(stream, tls, exchange::host(&self.url)).await
    }
}

fn url_of(config: &Value) -> String {
    let Some(service) = config.get("service") else { return config["url"].text().to_owned() };
    let [name, namespace, path] = ["name", "namespace", "path"].map(|field| service[field].text());
    format!("https://{name}.{namespace}.svc:{}{path}", service["port"])
}

/// Trusts the `caBundle`, or the authorities of the machine if there is none.
fn tls_connector(config: &Value) -> Result<TlsConnector, BoxError> {
    Ok(Arc::new(exchange::trusting(&decode_base64(config["caBundle"].text())?)?.with_no_client_auth()).into())
}
