//! Connections whose bytes are passed on as they are: TCPRoutes, TLSRoutes and WebSockets.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, copy_bidirectional},
    time::Instant,
};

use super::{access_log::Line, context::ProxyContext};
use crate::{
    routes::{Listener, Rule},
    upstream::{Endpoint, EndpointChoice, Stream},
};

/// Each direction ends by itself. Returns how many bytes the client has got.
pub async fn relay(
    mut client: impl AsyncRead + AsyncWrite + Unpin,
    mut backend: impl AsyncRead + AsyncWrite + Unpin,
    endpoint: &Endpoint,
) -> io::Result<u64> {
    let copied = endpoint.lost.run_until_cancelled(copy_bidirectional(&mut client, &mut backend)).await;
    copied.unwrap_or_else(|| Err(io::Error::other("the endpoint's machine is not responding"))).map(|(_, to_client)| to_client)
}

pub struct Passage<'a> {
    pub context: &'a ProxyContext,
    pub listener: &'a Listener,
    pub address: IpAddr,
    pub server_name: &'a str,
    /// What has been read from the client already.
    pub start: &'a [u8],
}

impl Passage<'_> {
    pub async fn pass(self, client: impl AsyncRead + AsyncWrite + Unpin) {
        let began = Instant::now();
        let router = self.context.router();
        let rule = router.stream_rule(self.listener, self.server_name);
        let state = rule.map_or(&self.context.unrouted, |rule| &rule.source).clone();
        let connected = self.connect(rule).await;
        // The connection may outlive many tables.
        drop(router);
        let endpoint = connected.as_ref().ok().map(|(endpoint, _)| endpoint.address);
        let passed = async {
            let (endpoint, mut backend) = connected?;
            backend.write_all(self.start).await?;
            relay(client, backend, &endpoint).await
        };
        let passed = passed.await;
        self.context.log.add(&Line {
            client: &self.address.to_string(),
            protocol: if self.listener.protocol.starts_with_tls() { "TLS" } else { "TCP" },
            host: self.server_name,
            bytes: passed.as_ref().copied().unwrap_or_default(),
            microseconds: began.elapsed().as_micros() as u64,
            kind: &state.source.kind,
            namespace: &state.source.namespace,
            name: &state.source.name,
            endpoint,
            error: passed.err().map(|error| error.to_string()).as_deref(),
            ..Line::default()
        });
    }

    async fn connect(&self, rule: Option<&Rule>) -> io::Result<(Arc<Endpoint>, Stream)> {
        let rule = rule.ok_or_else(|| io::Error::other("there is no route"))?;
        if !rule.filters.iter().all(|filter| filter.admits_connection(self.address)) {
            return Err(io::Error::other("the route does not admit this client"));
        }
        let pool = rule.choose_backend().and_then(|backend| backend.pool.as_ref().ok());
        let pool = pool.ok_or_else(|| io::Error::other("the route's backend is invalid"))?;
        pool.look_up().await?;
        let attempts = rule.handling.settings.retry.attempts as usize;
        let mut failed = Vec::new();
        let mut failure = io::Error::other("the Service has no ready endpoint");
        while let Some(endpoint) = pool.choose(EndpointChoice::RoundRobin, &failed)
            && failed.len() < attempts
        {
            match endpoint.connect(Duration::from_millis(rule.handling.timeouts.connect), None).await {
                Ok(stream) => return Ok((endpoint, stream)),
                Err(error) => failure = error,
            }
            failed.push(endpoint.address);
        }
        Err(failure)
    }
}
