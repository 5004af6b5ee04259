//! Sends a request to the server of an APIService.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, header};
use hyper::body::Incoming;
use rustls::sign::SingleCertAndKey;
use tokio_rustls::TlsConnector;
use trireme_schema::{json::Json, normalize::decode_base64};
use trireme_transport::unverified_tls;

use super::{remotes::Link, state::Aggregation};
use crate::{
    http::body::BoxError,
    limits::work_pool::run_blocking,
    outbound::{
        node_client::{CONNECT_TIMEOUT, NodeClient},
        webhook::{call::within, exchange},
    },
};

impl Link {
    /// The name that the server's certificate must have.
    pub(super) fn host(&self) -> String {
        format!("{}.{}.svc", self.spec.at("service.name").text(), self.spec.at("service.namespace").text())
    }
}

impl Aggregation {
    /// Returns when the headers of the response have arrived.
    pub(super) async fn send(&self, link: &Arc<Link>, mut request: Request<Bytes>) -> Result<Response<Incoming>, BoxError> {
        let server = self.outbound.server_of_service(&link.spec["service"]).map_err(|status| status.message)?;
        let mut pod = server.pod_address();
        let host = link.host();
        request.headers_mut().insert(header::HOST, HeaderValue::try_from(format!("{host}:{}", link.spec.at("service.port")))?);
        // The server may be closing an idle connection right now. Only a read can then be sent again.
        let can_repeat = request.method() == Method::GET && !request.headers().contains_key(header::UPGRADE);
        let (mut sender, response) = if can_repeat
            && let Some(idle) = link.client.take_idle(pod)
            && let Ok(sent) = exchange::send(idle, request.clone()).await
        {
            sent
        } else {
            let tls = link.client.tls.get_or_try_init(|| self.tls_connector(link)).await?;
            let connected = within(CONNECT_TIMEOUT, self.outbound.connect_securely(&server, tls, &host)).await?;
            pod = connected.pod;
            exchange::send(connected.sender, request).await?
        };
        if can_repeat {
            let client = link.client.clone();
            tokio::spawn(async move {
                if sender.ready().await.is_ok() {
                    client.put_idle(pod, sender);
                }
            });
        }
        Ok(response)
    }

    async fn tls_connector(&self, link: &Link) -> Result<TlsConnector, BoxError> {
        let mut tls = if link.spec["insecureSkipTLSVerify"].flag() {
            unverified_tls::client()
        } else {
            let bundle = decode_base64(link.spec["caBundle"].text())?;
            run_blocking(move || exchange::trusting(&bundle)).await?.with_no_client_auth()
        };
        tls.client_auth_cert_resolver = match &self.front_proxy {
            Some(proxy) => Arc::new(SingleCertAndKey::from(proxy.certificate.clone())),
            None => self.outbound.node_client().map(NodeClient::certificate).ok_or("this server has no client certificate")?,
        };
        Ok(Arc::new(tls).into())
    }
}
