//! Calls a plug-in that is a gRPC service.

use std::{path::Path, sync::Arc};

use anyhow::{Context, Result, anyhow, ensure};
use http::{Uri, uri::PathAndQuery};
use hyper_rustls::HttpsConnectorBuilder;
use rustls::{ClientConfig, sign::SingleCertAndKey};
use tonic::{
    client::Grpc,
    transport::{Channel, Endpoint},
};
use tonic_prost::ProstCodec;
use tower::ServiceExt;
use trireme_x509::{Roots, private_key, tls};

use super::messages::{Answer, MAX_RESPONSE_BYTES, Operation, Request, Throttled};
use crate::objects::Settings;

/// Connects at the first call, and again after the plug-in has restarted.
pub fn channel(address: &str, secrets: &Settings, dir: &Path) -> Result<Channel> {
    let address = match address.strip_prefix("unix:") {
        Some(socket) => format!("unix:{}", dir.join(socket).display()),
        None => address.to_owned(),
    };
    let Some(server) = address.strip_prefix("https:") else {
        return Ok(Endpoint::from_shared(address.clone())
            .with_context(|| format!("{address} is not an address"))?
            .connect_lazy());
    };
    // For `https`, tonic would insist on a handshake of its own.
    let endpoint = Endpoint::from_shared(format!("http:{server}")).with_context(|| format!("{address} is not an address"))?;
    let uri: Uri = address.parse()?;
    let https = HttpsConnectorBuilder::new().with_tls_config(tls_config(secrets)?).https_only().enable_http2().build();
    Ok(endpoint.origin(uri.clone()).connect_with_connector_lazy(https.map_request(move |_| uri.clone())))
}

fn tls_config(secrets: &Settings) -> Result<ClientConfig> {
    const UNUSABLE: &str = "the certificates in the Secret cannot be used";
    let roots = Roots::from_pem(secrets.get("ca.crt").context("for HTTPS, the Secret needs the key ca.crt")?);
    ensure!(!roots.is_empty(), "{UNUSABLE}: ca.crt has no certificate in PEM");
    let builder = tls::client(tls::server_verifier(Arc::new(roots)));
    let (Some(certificate), Some(key)) = (secrets.get("tls.crt"), secrets.get("tls.key")) else {
        return Ok(builder.with_no_client_auth());
    };
    let pair = private_key::with_chain(certificate, key).context(UNUSABLE)?;
    Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(pair))))
}

pub async fn call(channel: &Channel, operation: Operation, mut request: Request) -> Result<Answer> {
    // It proves who the master is, and is not meant for the plug-in.
    request.secrets.remove("tls.key");
    let mut client = Grpc::new(channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
    client.ready().await?;
    let path = PathAndQuery::from_static(operation.grpc_path());
    let response = client.unary(tonic::Request::new(request), path, ProstCodec::<Request, Answer>::default()).await;
    response.map(tonic::Response::into_inner).map_err(|status| {
        let error = anyhow!("{:?}: {}", status.code(), status.message());
        if status.code() == tonic::Code::Aborted { error.context(Throttled) } else { error }
    })
}
