//! Calls webhooks: a POST of JSON over HTTPS, to a URL or to a pod of a Service.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, Uri};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::Value;
use tokio_rustls::TlsConnector;
use trireme_schema::{json::Json, normalize::decode_base64};

use super::{
    connections::{Client, Connected},
    exchange,
    redirects::{self, Hop},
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
    /// Returns the body of the response. `config` is a `WebhookClientConfig`; calls with the same `Arc` share connections. The
    /// webhook can get the request twice.
    pub async fn call_webhook(&self, config: &Arc<Value>, body: Bytes, timeout: Duration) -> Result<Bytes, WebhookError> {
        let client = self.webhooks.get(config);
        let _waiting = client.admit(body.len()).ok_or(WebhookError::Busy)?;
        work_pool::let_others_start();
        let url = format!("{}?timeout={}s", url_of(config), timeout.as_secs());
        let client = &*client;
        let send = |Hop { url, request, is_first_server }| async move {
            // The owner of a Service's pods must not be able to lead a master to other servers.
            if !is_first_server && config.has("service") {
                return Err(format!("the webhook redirects to {url}, which is not its Service").into());
            }
            let call = Call::new(self, client, config, url)?;
            let unshared = Client::default();
            let connections = if is_first_server { client } else { &unshared };
            exchange::exchange(connections, call.server.pod_address(), request, call.connect()).await
        };
        let call = async { redirects::follow(Method::POST, &url.parse()?, body, send).await };
        give_up_seat_if_slow(within(timeout, call)).await.map_err(|why| WebhookError::Failed { url, why })
    }

    /// Connects to a webhook, and sends nothing.
    pub async fn check_webhook(&self, config: &Arc<Value>, timeout: Duration) -> Result<(), BoxError> {
        let client = self.webhooks.get(config);
        within(timeout, Call::new(self, &client, config, url_of(config).parse()?)?.connect()).await.map(drop)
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
    fn new(outbound: &'a Outbound, client: &'a Client, config: &'a Arc<Value>, url: Uri) -> Result<Self, BoxError> {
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
    if let Some(service) = config.get("service") {
        let [name, namespace, path] = ["name", "namespace", "path"].map(|field| service[field].text());
        return format!("https://{name}.{namespace}.svc:{}{}", service["port"], clean_path(path));
    }
    let url = config["url"].text().trim_end_matches(['?', '#']);
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    format!("{scheme}://{authority}{}", clean_path(&percent_decode_str(path).decode_utf8_lossy()))
}

/// kube-apiserver calls `/mutate` when the configuration says `/mutate/`, and webhooks have their routes accordingly.
fn clean_path(path: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'_')
        .remove(b'.')
        .remove(b'~')
        .remove(b'/')
        .remove(b'$')
        .remove(b'&')
        .remove(b'+')
        .remove(b',')
        .remove(b':')
        .remove(b';')
        .remove(b'=')
        .remove(b'@');
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    format!("/{}", utf8_percent_encode(&segments.join("/"), ESCAPED))
}

/// Trusts the `caBundle`, or the CAs of the machine if there is none.
fn tls_connector(config: &Value) -> Result<TlsConnector, BoxError> {
    Ok(Arc::new(exchange::trusting(&decode_base64(config["caBundle"].text())?)?.with_no_client_auth()).into())
}
