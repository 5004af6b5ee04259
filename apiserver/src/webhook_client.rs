//! Calls webhooks: a POST of JSON over HTTPS, to a URL or to a pod of a Service.

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use bytes::Bytes;
use http::{Request, Response, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use serde_json::Value;
use tokio_rustls::TlsConnector;
use tokio_util::either::Either;
use trireme_schema::{json::Json, normalize::decode_base64};

use crate::{
    ApiServer,
    body::{BoxError, REQUEST_LIMIT_BYTES, read_start},
    pod_dialer::Destination,
    webhook_connections::{Client, Sender},
    work_pool::{self, run_blocking},
};

#[derive(Debug, thiserror::Error)]
pub enum WebhookError {
    #[error("too many requests are waiting for the webhook")]
    Busy,
    #[error("Post {url:?}: {why}")]
    Failed { url: String, why: BoxError },
}

impl ApiServer {
    /// Returns the body of the answer. `config` is a `WebhookClientConfig`; calls with the same `Arc` share connections. The webhook
    /// can get the request twice.
    pub(crate) async fn call_webhook(&self, config: &Arc<Value>, body: Bytes, timeout: Duration) -> Result<Bytes, WebhookError> {
        let client = self.webhooks.get(config);
        let _waiting = client.admit(body.len()).ok_or(WebhookError::Busy)?;
        work_pool::let_others_start();
        let url = format!("{}?timeout={}s", url_of(config), timeout.as_secs());
        let call = async { Call { server: self, client: &client, config, url: url.parse()?, body }.run().await };
        let answer = tokio::time::timeout(timeout, call).await.unwrap_or_else(|_| Err("context deadline exceeded".into()));
        answer.map_err(|why| WebhookError::Failed { url, why })
    }
}

struct Call<'a> {
    server: &'a ApiServer,
    client: &'a Client,
    config: &'a Arc<Value>,
    url: Uri,
    body: Bytes,
}

impl Call<'_> {
    async fn run(&self) -> Result<Bytes, BoxError> {
        let pod = self.config.get("service").map(|service| {
            self.server.pod_of_service(service["namespace"].text(), service["name"].text(), &service["port"].to_string())
        });
        let pod = pod.transpose().map_err(|status| status.message)?;
        let address = pod.as_ref().map(Destination::address);
        // The webhook may be closing an idle connection right now, so a new one gets the second try.
        let (sender, answer) = if let Some(idle) = self.client.take_idle(address)
            && let Ok(answered) = self.send(idle).await
        {
            answered
        } else {
            self.send(self.connect(pod.as_ref()).await?).await?
        };
        let (status, body) = (answer.status(), answer.into_body());
        if !status.is_success() {
            let why = read_start(body).await;
            return Err(format!("the webhook answered {status}: {}", String::from_utf8_lossy(&why).trim()).into());
        }
        let (mut body, mut bytes) = (Limited::new(body, REQUEST_LIMIT_BYTES + 2 * self.body.len()), Vec::new());
        while let Some(frame) = body.frame().await {
            bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
        }
        self.client.put_idle(address, sender);
        Ok(bytes.into())
    }

    async fn connect(&self, pod: Option<&Destination>) -> Result<Sender, BoxError> {
        let config = self.config.clone();
        let tls = self.client.tls.get_or_try_init(|| run_blocking(move || tls_connector(&config))).await?;
        let (host, port) = (self.url.host().unwrap_or_default().trim_matches(['[', ']']), self.url.port_u16().unwrap_or(443));
        let name = ServerName::try_from(host.to_owned())?;
        let stream = match pod {
            Some(pod) => self.server.dial(pod).await?,
            None => Either::Right(
                self.server.webhooks.dial(host, port).await.map_err(|why| format!("dial tcp {host}:{port}: {why}"))?,
            ),
        };
        let stream = tls.connect(name, stream).await.map_err(|why| format!("tls: {why}"))?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        // It ends when the sender is dropped.
        tokio::spawn(connection);
        Ok(sender)
    }

    async fn send(&self, mut sender: Sender) -> Result<(Sender, Response<Incoming>), BoxError> {
        let request = Request::post(format!("{}?{}", self.url.path(), self.url.query().unwrap_or_default()))
            .header(header::HOST, self.url.authority().map_or("", |authority| authority.as_str()))
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::ACCEPT, "application/json, */*")
            .body(Full::new(self.body.clone()))?;
        sender.ready().await?;
        let answer = sender.send_request(request).await?;
        Ok((sender, answer))
    }
}

fn url_of(config: &Value) -> String {
    let Some(service) = config.get("service") else { return config["url"].text().to_owned() };
    let [name, namespace, path] = ["name", "namespace", "path"].map(|field| service[field].text());
    format!("https://{name}.{namespace}.svc:{}{path}", service["port"])
}

/// Trusts the `caBundle`, or the authorities of the machine if there is none.
fn tls_connector(config: &Value) -> Result<TlsConnector, BoxError> {
    static SYSTEM: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| roots(rustls_native_certs::load_native_certs().certs));
    let bundle = decode_base64(config["caBundle"].text())?;
    let roots =
        if bundle.is_empty() { SYSTEM.clone() } else { roots(CertificateDer::pem_slice_iter(&bundle).map_while(Result::ok)) };
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    Ok(Arc::new(builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth()).into())
}

fn roots(certificates: impl IntoIterator<Item = CertificateDer<'static>>) -> Arc<RootCertStore> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    Arc::new(roots)
}
