//! Calls webhooks: a POST of JSON over HTTPS, to a URL or to a pod of a Service.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, Uri};
use serde_json::Value;
use tokio_rustls::TlsConnector;
use trireme_schema::{json::Json, normalize::decode_base64};

use super::{
    connections::{Client, Connected},
    exchange,
};
use crate::{
    fairness::give_up_seat_if_slow,
    http::body::BoxError,
    limits::{work_pool, work_pool::run_blocking},
    outbound::{Outbound, service_endpoint::Server},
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
        let call = async {
            let call = Call::new(self, &client, config, &url)?;
            let request = exchange::request(Method::POST, &call.url, body)?;
            exchange::exchange(&client, call.server.pod_address(), request, call.connect()).await
        };
        give_up_seat_if_slow(within(timeout, call)).await.map_err(|why| WebhookError::Failed { url, why })
    }

    /// Connects to a webhook, and sends nothing.
    pub async fn check_webhook(&self, config: &Arc<Value>, timeout: Duration) -> Result<(), BoxError> {
        let client = self.webhooks.get(config);
        within(timeout, Call::new(self, &client, config, &url_of(config))?.connect()).await.map(drop)
    }
}

pub async fn within<T>(timeout: Duration, call: impl Future<Output = Result<T, BoxError>>) -> Result<T, BoxError> {
    tokio::time::timeout(timeout, call).await.unwrap_or_else(|_| Err("context deadline exceeded".into()))
}

struct Call<'a> {
    outbound: &'a Outbound,
    client: &'a Client,
    config: &'a Arc<Value>,
    url: Uri,
    server: Server,
}

impl<'a> Call<'a> {
    fn new(outbound: &'a Outbound, client: &'a Client, config: &'a Arc<Value>, url: &str) -> Result<Self, BoxError> {
        let url: Uri = url.parse()?;
        let server = match config.get("service") {
            Some(service) => outbound.server_of_service(service).map_err(|status| status.message)?,
            None => Server::Host(url.clone()),
        };
        Ok(Self { outbound, client, config, url, server })
    }

    async fn connect(&self) -> Result<Connected, BoxError> {
        let config = self.config.clone();
        let tls = self.client.tls.get_or_try_init(|| run_blocking(move || tls_connector(&config))).await?;
        self.outbound.connect_securely(&self.server, tls, exchange::host(&self.url)).await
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
