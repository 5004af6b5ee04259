//! One connection to a master, for requests that normal clients would not send.

use std::path::Path;

use http::{Method, Request, StatusCode, header::CONTENT_TYPE};
use http_body_util::{BodyExt, Full};
use hyper::{
    body::Bytes,
    client::conn::http1::{SendRequest, handshake},
};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use trireme_transport::{
    certificates::admin_paths,
    dial::{dial, speaking},
    tls,
};

/// HTTP/1.1 over TLS with the administrator's certificate. Does not reconnect.
pub struct Connection {
    sender: SendRequest<Full<Bytes>>,
}

/// The response to one request.
#[derive(Clone, Debug)]
pub struct JsonResponse {
    pub code: StatusCode,
    /// The body as JSON. Null if it is not JSON.
    pub body: Value,
}

impl Connection {
    /// Connects to `port` of this machine. `pki` is the directory with the administrator's certificate.
    ///
    /// # Panics
    /// When the connection fails.
    pub async fn open(port: u16, pki: &Path) -> Self {
        let tls = speaking("http/1.1", tls::client(&admin_paths(pki)).expect("the certificates are readable"));
        let stream = dial(("127.0.0.1", port), "127.0.0.1", &tls).await.expect("the TLS handshake succeeds");
        let (sender, connection) = handshake(TokioIo::new(stream)).await.expect("the server speaks HTTP");
        tokio::spawn(connection);
        Self { sender }
    }

    /// Sends a request and reads the whole response.
    ///
    /// # Panics
    /// When the master has closed the connection.
    pub async fn send(&mut self, method: Method, path: &str, content_type: &str, body: impl Into<Bytes>) -> JsonResponse {
        self.sender.ready().await.expect("the connection is still usable");
        let request = Request::builder().method(method).uri(path).header("host", "127.0.0.1").header(CONTENT_TYPE, content_type);
        let request = request.body(Full::new(body.into())).expect("the test's request is well formed");
        let response = self.sender.send_request(request).await.expect("the connection is still usable");
        let code = response.status();
        let body = response.into_body().collect().await.expect("the whole response arrives").to_bytes();
        JsonResponse { code, body: serde_json::from_slice(&body).unwrap_or_default() }
    }
}
