//! Calls webhooks: a POST of JSON over HTTPS, to a URL or to a pod of a Service.

use std::{
    collections::VecDeque,
    io,
    net::{IpAddr, SocketAddr, ToSocketAddrs},
    sync::{Arc, LazyLock, Weak},
    time::Duration,
};

use bytes::Bytes;
use http::{Request, Response, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use serde_json::Value;
use tokio::sync::{OnceCell, Semaphore};
use tokio_rustls::TlsConnector;
use tokio_util::either::Either;
use trireme_schema::{json::Json, normalize::decode_base64};
use trireme_transport::tcp::TcpConnection;

use crate::{
    ApiServer,
    body::{BoxError, REQUEST_LIMIT_BYTES, read_start},
    pod_dialer::Destination,
    work_pool::{self, run_blocking},
};

/// The requests that wait for one webhook. Further calls fail at once, so that a slow webhook cannot fill the memory.
const WAITING_LIMIT_BYTES: usize = 32 * 1024 * 1024;
/// Smaller requests count as this much, which limits the number of connections.
const CALL_MINIMUM_BYTES: usize = 128 * 1024;
const IDLE_CONNECTIONS_LIMIT: usize = 32;
/// Each lookup of a name blocks one of the runtime's few threads for blocking work.
const CONCURRENT_LOOKUPS: usize = 2;

type Sender = http1::SendRequest<Full<Bytes>>;

#[derive(Debug, thiserror::Error)]
pub enum WebhookError {
    #[error("too many requests are waiting for the webhook")]
    Busy,
    #[error("Post {url:?}: {why}")]
    Failed { url: String, why: BoxError },
}

/// The connections to all webhooks.
pub struct WebhookClients {
    /// With the `WebhookClientConfig` of each.
    clients: Mutex<Vec<(Weak<Value>, Arc<Client>)>>,
    lookups: Arc<Semaphore>,
}

struct Client {
    tls: OnceCell<TlsConnector>,
    /// The oldest first. Connections to a URL have no pod.
    idle: Mutex<VecDeque<(Option<Destination>, Sender)>>,
    waiting_bytes: Semaphore,
}

impl Default for WebhookClients {
    fn default() -> Self {
        Self { clients: Mutex::default(), lookups: Arc::new(Semaphore::new(CONCURRENT_LOOKUPS)) }
    }
}

impl WebhookClients {
    /// Also drops the clients of configurations that no longer exist.
    fn get(&self, config: &Arc<Value>) -> Arc<Client> {
        let mut clients = self.clients.lock();
        clients.retain(|(known, _)| known.strong_count() > 0);
        if let Some((_, client)) = clients.iter().find(|(known, _)| known.as_ptr() == Arc::as_ptr(config)) {
            return client.clone();
        }
        let client =
            Arc::new(Client { tls: OnceCell::new(), idle: Mutex::default(), waiting_bytes: Semaphore::new(WAITING_LIMIT_BYTES) });
        clients.push((Arc::downgrade(config), client.clone()));
        client
    }

    async fn dial(&self, host: &str, port: u16) -> io::Result<TcpConnection> {
        if let Ok(address) = host.parse::<IpAddr>() {
            return TcpConnection::connect((address, port)).await;
        }
        let (permit, name) = (self.lookups.clone().acquire_owned().await, (host.to_owned(), port));
        let lookup = run_blocking(move || {
            let _permit = permit;
            name.to_socket_addrs()
        });
        let addresses: Vec<SocketAddr> = lookup.await?.collect();
        TcpConnection::connect(addresses.as_slice()).await
    }
}

impl Client {
    fn take_idle(&self, pod: Option<&Destination>) -> Option<Sender> {
        let mut idle = self.idle.lock();
        idle.retain(|(_, sender)| !sender.is_closed());
        let position = idle.iter().rposition(|(known, _)| known.as_ref() == pod)?;
        idle.remove(position).map(|(_, sender)| sender)
    }

    fn put_idle(&self, pod: Option<Destination>, sender: Sender) {
        let mut idle = self.idle.lock();
        if idle.len() == IDLE_CONNECTIONS_LIMIT {
            idle.pop_front();
        }
        idle.push_back((pod, sender));
    }
}

impl ApiServer {
    /// Returns the body of the answer. `config` is a `WebhookClientConfig`; calls with the same `Arc` share connections. The webhook
    /// can get the request twice.
    pub(crate) async fn call_webhook(&self, config: &Arc<Value>, body: Bytes, timeout: Duration) -> Result<Bytes, WebhookError> {
        let client = self.webhooks.get(config);
        let size_bytes = u32::try_from(body.len().max(CALL_MINIMUM_BYTES)).unwrap_or(u32::MAX);
        let _waiting = client.waiting_bytes.try_acquire_many(size_bytes).map_err(|_| WebhookError::Busy)?;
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
        // The webhook may be closing an idle connection right now, so a new one gets the second try.
        let (sender, answer) = if let Some(idle) = self.client.take_idle(pod.as_ref())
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
        self.client.put_idle(pod, sender);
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
