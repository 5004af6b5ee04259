//! Serves the masters' port without TLS on the loopback interface, so that a browser need not know the cluster's authority.
//!
//! - **Invariant**: it passes bytes on, and its connections have no client certificate. So other users of this machine, and other
//!   pages in the browser, gain nothing by calling it.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use kube::Config;
use rustls::ClientConfig;
use serde::Deserialize;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, lookup_host},
    sync::watch,
    time::sleep,
};
use tokio_util::sync::CancellationToken;
use trireme_controlloop::client::kubeconfig;
use trireme_localcluster::{balancer, probe};
use trireme_transport::{
    dial::{MASTER, dial, speaking},
    serve, tcp,
    tcp::TcpConnection,
};
use trireme_x509::tls;
use url::Url;

/// How often it asks for new masters.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
struct PageSettings {
    masters: Vec<String>,
}

pub struct Forwarder {
    /// The address in the kubeconfig. It may be the only way to the masters.
    configured: SocketAddr,
    masters: watch::Sender<Vec<SocketAddr>>,
    anonymous: Arc<ClientConfig>,
    /// With the user's certificate, for a cluster that answers no anonymous probes.
    for_probes: Arc<ClientConfig>,
}

impl Forwarder {
    /// # Errors
    /// When the kubeconfig's server is not a master itself, or cannot be reached directly.
    pub async fn connect(config: &Config) -> Result<Self> {
        ensure!(config.root_cert.is_some(), "the kubeconfig does not contain the cluster's CA certificate");
        let anonymous = speaking("http/1.1", tls::client(tls::server_verifier(kubeconfig::roots(config)?)).with_no_client_auth());
        let configured = address(&config.cluster_url.to_string()).await?;
        let for_probes = speaking("http/1.1", kubeconfig::tls_config(config)?);
        let forwarder = Self { configured, masters: watch::Sender::new(vec![configured]), anonymous, for_probes };
        forwarder.learn_masters(configured).await?;
        Ok(forwarder)
    }

    async fn learn_masters(&self, from: SocketAddr) -> Result<()> {
        let (_, body) = probe::get(from, &self.anonymous, "/console/api/config", RESPONSE_TIMEOUT).await?;
        let settings: PageSettings = serde_json::from_slice(&body).context("the server has no console")?;
        let mut masters = vec![self.configured];
        for url in &settings.masters {
            masters.push(address(url).await?);
        }
        masters.sort_unstable();
        masters.dedup();
        self.masters.send_if_modified(|known| std::mem::replace(known, masters.clone()) != masters);
        Ok(())
    }

    /// Forwards each connection to a master that answers, until `shutdown`.
    pub async fn serve(self, listener: TcpListener, shutdown: CancellationToken) -> Result<()> {
        let balancer_listener = tcp::listen((Ipv4Addr::LOCALHOST, 0).into())?;
        let balancer = balancer_listener.local_addr()?;
        let balancing = balancer::serve(balancer_listener, self.masters.subscribe(), self.for_probes.clone(), shutdown.clone());
        let accepting = serve::accept(listener, &shutdown, |browser, _| forward(browser, balancer, self.anonymous.clone()));
        let refreshing = async {
            loop {
                sleep(REFRESH_INTERVAL).await;
                // The known masters stay while none answers.
                let _ = self.learn_masters(balancer).await;
            }
        };
        tokio::select! {
            ended = balancing => ended,
            _ = accepting => Ok(()),
            never = refreshing => never,
        }
    }
}

async fn address(url: &str) -> Result<SocketAddr> {
    let parsed = Url::parse(url).with_context(|| format!("{url} is not a valid URL"))?;
    let place = format!("{}:{}", parsed.host_str().unwrap_or_default(), parsed.port_or_known_default().unwrap_or_default());
    let found = lookup_host(place).await.with_context(|| format!("cannot resolve {url}"))?;
    found.min().with_context(|| format!("{url} has no address"))
}

async fn forward(mut browser: TcpConnection, balancer: SocketAddr, tls: Arc<ClientConfig>) {
    // The page notices a connection that ends, and says so.
    if let Ok(mut master) = dial(balancer, MASTER, &tls).await {
        let _ = copy_bidirectional(&mut browser, &mut master).await;
    }
}
