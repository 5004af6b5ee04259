//! One of the two servers.

use http::{HeaderMap, HeaderName, Request};
use http_body_util::BodyExt;
use kube::config::{KubeConfigOptions, Kubeconfig};
use serde_json::Value;
use trireme_schema::json::Json;

pub struct Peer(pub kube::Client);

impl Peer {
    /// The real server, if responses are to be recorded.
    pub async fn reference() -> Option<Self> {
        let kubeconfig = Kubeconfig::read_from(std::env::var_os("TRIREME_RECORD")?).expect("a kubeconfig");
        let mut config =
            kube::Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await.expect("a context");
        config.proxy_url = None;
        config.default_retry = false;
        let _ = rustls::crypto::ring::default_provider().install_default();
        Some(Self(config.try_into().expect("a client")))
    }

    /// The same server for another user. `who` has the values of the `Impersonate-*` headers.
    pub fn impersonating(&self, who: &Value) -> Self {
        let (client, mut headers) = (self.0.clone(), HeaderMap::new());
        for (field, values) in who.entries() {
            for value in values.texts().chain(values.as_str()) {
                headers.append(HeaderName::try_from(format!("impersonate-{field}")).unwrap(), value.parse().unwrap());
            }
        }
        let send = move |mut request: Request<kube::client::Body>| {
            request.headers_mut().extend(headers.clone());
            let client = client.clone();
            async move { client.send(request).await }
        };
        Self(kube::Client::new(tower::service_fn(send), "default"))
    }

    /// The code and the body of the response. `types` are the media types of the request's body and of the response.
    pub async fn send(&self, method: &str, path: &str, types: (&str, &str), body: &Value) -> (u16, Value) {
        let body = match body {
            Value::Null => String::new(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        let request = Request::builder().method(method).uri(path).header("content-type", types.0).header("accept", types.1);
        let request = request.header("user-agent", "parity/1").body(body.into_bytes().into()).expect("a request");
        let (parts, body) = self.0.send(request).await.expect("a response").into_parts();
        let body = body.collect().await.expect("a body").to_bytes();
        let mut body: Value = serde_json::from_slice(&body).unwrap_or_else(|_| String::from_utf8_lossy(&body).into());
        let warnings = || parts.headers.get_all("warning").iter().filter_map(|warning| warning.to_str().ok());
        if body.is_object() {
            warnings().for_each(|warning| body.push("all-warnings", warning));
        }
        warnings().skip_while(|warning| !warning.contains("PodSecurity")).for_each(|warning| body.push("warnings", warning));
        (parts.status.as_u16(), body)
    }

    pub async fn json(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        self.send(method, path, ("application/json", "application/json"), body).await
    }
}
