//! A webhook that a kubeconfig file describes: its current context has the URL, the CA and this server's credentials.

use std::{path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Method, Uri, header};
use rustls::{ClientConfig, sign::SingleCertAndKey};
use serde_json::Value;
use tokio::time::{sleep, timeout};
use trireme_schema::{json::Json, normalize::decode_base64};
use trireme_text::yaml;
use trireme_transport::unverified_tls;
use trireme_x509::private_key;

use super::{
    connections::Client,
    exchange,
    exchange::{CONFIGURED_SERVERS, Refused},
    redirects::{self, Hop},
};
use crate::{
    http::body::BoxError,
    watched_file,
    watched_file::{FileError, FileProblem, WatchedFile, WatchedFiles},
};

/// For all tries together.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(100);
const UNSUPPORTED: [&str; 4] = ["exec", "auth-provider", "password", "proxy-url"];

pub struct KubeconfigWebhook {
    url: Uri,
    pub(crate) server_name: String,
    /// The delay before the second and last retry is four times as long.
    pub(crate) first_retry_delay: Duration,
    skips_verification: bool,
    // These four are empty if the kubeconfig has none.
    ca: WatchedFile<String>,
    certificate: WatchedFile<String>,
    key: WatchedFile<String>,
    token: WatchedFile<String>,
    connections: Client,
}

impl KubeconfigWebhook {
    /// Reads the kubeconfig once, and watches the files that it names.
    ///
    /// # Errors
    /// When one of the files is missing or invalid.
    pub fn load(path: &Path, files: &WatchedFiles) -> Result<Self, FileError> {
        Self::parse(path, files)
            .map_err(|why| FileError { path: path.to_owned(), problem: FileProblem::Invalid(why.to_string()) })
    }

    fn parse(path: &Path, files: &WatchedFiles) -> Result<Self, BoxError> {
        let config: Value = yaml::from_str(&watched_file::read(path)?)?;
        let context = entry(&config, "context", &config["current-context"]);
        let cluster = entry(&config, "cluster", &context["cluster"]);
        let user = entry(&config, "user", &context["user"]);
        if let Some(field) = UNSUPPORTED.iter().find(|field| user.has(field) || cluster.has(field)) {
            return Err(format!("`{field}` is not supported; connect directly, with a client certificate or a token").into());
        }
        let url = cluster["server"].text().parse().ok().filter(|url: &Uri| matches!(url.scheme_str(), Some("https" | "http")));
        let url = url.ok_or("`current-context` must name a context whose cluster has the webhook's URL as its `server`")?;
        let file_or = |file: &Value, inline: String| match file.text() {
            name if name.is_empty() || !inline.is_empty() => Ok(WatchedFile::fixed(inline)),
            name => files.load(&path.with_file_name(name), |text| match text.trim() {
                "" => Err("the file is empty"),
                text => Ok(text.to_owned()),
            }),
        };
        let pem = |part: &Value, name: &str| -> Result<_, BoxError> {
            let inline = decode_base64(part[format!("{name}-data")].text()).ok().and_then(|bytes| String::from_utf8(bytes).ok());
            Ok(file_or(&part[name], inline.ok_or_else(|| format!("`{name}-data` must be PEM in base64"))?)?)
        };
        let webhook = Self {
            server_name: cluster["tls-server-name"]
                .as_str()
                .filter(|name| !name.is_empty())
                .unwrap_or(exchange::host(&url))
                .to_owned(),
            url,
            first_retry_delay: FIRST_RETRY_DELAY,
            skips_verification: cluster["insecure-skip-tls-verify"].flag(),
            ca: pem(cluster, "certificate-authority")?,
            certificate: pem(user, "client-certificate")?,
            key: pem(user, "client-key")?,
            token: file_or(&user["tokenFile"], user["token"].text().to_owned())?,
            connections: Client::default(),
        };
        webhook.tls().map(|_| webhook)
    }

    fn tls(&self) -> Result<ClientConfig, BoxError> {
        let builder = exchange::trusting(self.ca.get().as_bytes())?;
        let certificate = self.certificate.get();
        let mut tls = if certificate.is_empty() {
            builder.with_no_client_auth()
        } else {
            let pair = private_key::with_chain(&certificate, &self.key.get());
            let pair = pair.map_err(|why| format!("cannot use `client-certificate` and `client-key`: {why}"))?;
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(pair)))
        };
        if self.skips_verification {
            tls.dangerous().set_certificate_verifier(unverified_tls::verifier());
        }
        Ok(tls)
    }

    /// Sends JSON, and returns the body of a 2xx response. It retries failures that may pass. The caller limits concurrent calls.
    pub(crate) async fn post(&self, body: Bytes) -> Result<Bytes, BoxError> {
        let tries = async {
            for delay in [self.first_retry_delay, 4 * self.first_retry_delay] {
                let error = match self.post_once(body.clone()).await {
                    Ok(response) => return Ok(response),
                    Err(error) => error,
                };
                let refused: Option<&Refused> = error.downcast_ref();
                let delay = delay.max(refused.and_then(|refused| refused.retry_after).unwrap_or_default());
                if !refused.is_none_or(Refused::is_temporary) || delay >= CALL_TIMEOUT {
                    return Err(error);
                }
                sleep(delay).await;
            }
            self.post_once(body.clone()).await
        };
        let response = timeout(CALL_TIMEOUT, tries).await.map_err(|_| "the webhook did not respond in time")?;
        response.map_err(|error| match error.downcast_ref::<Refused>() {
            // The body may repeat a token from the request.
            Some(refused) => format!("the webhook responded with {}", refused.status).into(),
            None => error,
        })
    }

    async fn post_once(&self, body: Bytes) -> Result<Bytes, BoxError> {
        redirects::follow(Method::POST, &self.url, body, |hop| self.send(hop)).await
    }

    async fn send(&self, Hop { url, mut request, is_first_server }: Hop) -> Result<Bytes, BoxError> {
        let token = self.token.get();
        let has_tls = url.scheme_str() == Some("https");
        if has_tls && is_first_server && !token.is_empty() {
            request.headers_mut().insert(header::AUTHORIZATION, HeaderValue::try_from(format!("Bearer {token}"))?);
        }
        let connect = async {
            let stream = exchange::dial(&CONFIGURED_SERVERS, &url).await?;
            if !has_tls {
                return exchange::start(stream).await;
            }
            let tls = Arc::new(self.tls()?).into();
            exchange::start_tls(stream, &tls, if is_first_server { &self.server_name } else { exchange::host(&url) }).await
        };
        let unshared = Client::default();
        exchange::exchange(if is_first_server { &self.connections } else { &unshared }, None, request, connect).await
    }
}

/// The cluster, user or context with a name.
fn entry<'a>(config: &'a Value, kind: &str, name: &Value) -> &'a Value {
    let entries = config[format!("{kind}s")].items();
    entries.iter().find(|entry| entry["name"].text() == name.text()).map_or(&Value::Null, |entry| &entry[kind])
}
