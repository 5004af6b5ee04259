//! Calls a plug-in that is a gRPC service.

use std::path::Path;

use anyhow::{Context, Result, anyhow};
use http::uri::PathAndQuery;
use tonic::{
    client::Grpc,
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity},
};
use tonic_prost::ProstCodec;

use super::messages::{Answer, MAX_ANSWER_BYTES, Operation, Request, Throttled};
use crate::objects::Settings;

/// Connects at the first call, and again after the plug-in has restarted.
pub fn channel(address: &str, secrets: &Settings, folder: &Path) -> Result<Channel> {
    let address = match address.strip_prefix("unix:") {
        Some(socket) => format!("unix:{}", folder.join(socket).display()),
        None => address.to_owned(),
    };
    let mut endpoint = Endpoint::from_shared(address.clone()).with_context(|| format!("{address} is not an address"))?;
    if address.starts_with("https:") {
        let authority = secrets.get("ca.crt").context("for HTTPS, the Secret needs the key ca.crt")?;
        let mut tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(authority));
        if let Some((certificate, key)) = secrets.get("tls.crt").zip(secrets.get("tls.key")) {
            tls = tls.identity(Identity::from_pem(certificate, key));
        }
        endpoint = endpoint.tls_config(tls).context("the certificates in the Secret cannot be used")?;
    }
    Ok(endpoint.connect_lazy())
}

pub async fn call(channel: &Channel, operation: Operation, mut request: Request) -> Result<Answer> {
    // It proves who the master is, and is not meant for the plug-in.
    request.secrets.remove("tls.key");
    let mut client = Grpc::new(channel.clone()).max_decoding_message_size(MAX_ANSWER_BYTES);
    client.ready().await?;
    let path = PathAndQuery::from_static(operation.grpc_path());
    let answered = client.unary(tonic::Request::new(request), path, ProstCodec::<Request, Answer>::default()).await;
    answered.map(tonic::Response::into_inner).map_err(|status| {
        let error = anyhow!("{:?}: {}", status.code(), status.message());
        if status.code() == tonic::Code::Aborted { error.context(Throttled) } else { error }
    })
}
