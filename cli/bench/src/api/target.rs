//! A cluster under load: its API servers, the credentials for them, and the processes whose resources count.

use anyhow::{Context, Result, anyhow};
use http::{HeaderMap, HeaderValue, Request, Response, Uri, header};
use kube::{Config, client::ConfigExt};
use nix::unistd::Pid;
use rustls::ClientConfig;
use tower::{BoxError, Layer, ServiceExt};

use super::client::Client;
use crate::{
    cpu::cpu_seconds,
    measure::{
        connection::Connection,
        load::Measurement,
        report::{Figure, Figures},
    },
    memory::resident_kib,
};

/// Servers allow at least 100 requests at a time on one connection.
const MAX_CLIENTS_PER_CONNECTION: usize = 64;

#[derive(Clone)]
pub struct TargetCluster {
    pub name: String,
    servers: Vec<Uri>,
    tls: ClientConfig,
    /// Without the client's certificate, which a server would prefer to a token.
    anonymous_tls: ClientConfig,
    headers: HeaderMap,
    pids: Vec<i32>,
    /// See [`TargetCluster::measured_clients`].
    pub as_client_go: bool,
}

impl TargetCluster {
    /// Without `servers`, the requests go to the server in `config`.
    pub async fn new(name: &str, config: &Config, servers: &[Uri], pids: &[i32]) -> Result<Self> {
        let servers = if servers.is_empty() { vec![config.cluster_url.clone()] } else { servers.to_vec() };
        let tls = trireme_controlloop::client::kubeconfig::tls_config(config)
            .with_context(|| format!("cannot load the certificates for {name}"))?;
        let mut anonymous = config.clone();
        anonymous.auth_info = Default::default();
        let anonymous_tls = trireme_controlloop::client::kubeconfig::tls_config(&anonymous)?;
        let mut headers = authorization(config).await?;
        headers.insert(header::USER_AGENT, HeaderValue::from_static("trireme-bench"));
        let target =
            Self { name: name.to_owned(), servers, tls, anonymous_tls, headers, pids: pids.to_vec(), as_client_go: false };
        // A wrong process ID must not show only after a long preparation.
        target.cpu_seconds()?;
        Ok(target)
    }

    /// The same cluster without credentials.
    pub fn anonymous(&self) -> Self {
        let mut target = Self { tls: self.anonymous_tls.clone(), ..self.clone() };
        target.headers.remove(header::AUTHORIZATION);
        target
    }

    /// Clients with a connection each, spread evenly over the servers. Each load connects again, because servers close old
    /// connections.
    pub async fn separate_clients(&self, count: usize) -> Result<Vec<Client>> {
        let mut clients = Vec::new();
        for url in self.servers.iter().cycle().take(count) {
            let connection = Connection::open(url, &self.tls).await?;
            clients.push(Client {
                connection,
                server: url.to_string().trim_end_matches('/').into(),
                headers: self.headers.clone(),
                speaks_protobuf: false,
            });
        }
        Ok(clients)
    }

    /// Clients that share few connections.
    pub async fn clients(&self, count: usize) -> Result<Vec<Client>> {
        let connections = count.div_ceil(MAX_CLIENTS_PER_CONNECTION).next_multiple_of(self.servers.len());
        Ok(self.separate_clients(connections.min(count)).await?.into_iter().cycle().take(count).collect())
    }

    /// The clients of a verb. They are as cheap as can be, or each is like a program with client-go.
    pub async fn measured_clients(&self, count: usize) -> Result<Vec<Client>> {
        if !self.as_client_go {
            return self.clients(count).await;
        }
        Ok(self.separate_clients(count).await?.into_iter().map(|client| Client { speaks_protobuf: true, ..client }).collect())
    }

    pub async fn client_of_each_server(&self) -> Result<Vec<Client>> {
        self.separate_clients(self.servers.len()).await
    }

    /// A client of the first server.
    pub async fn client(&self) -> Result<Client> {
        self.separate_clients(1).await?.pop().context("there is no server")
    }

    fn cpu_seconds(&self) -> Result<f64> {
        self.pids.iter().map(|pid| cpu_seconds(Pid::from_raw(*pid))).sum()
    }

    /// The memory that the servers use now. Empty if their processes are not known.
    pub fn memory(&self) -> Result<Figures> {
        let kib = self.pids.iter().map(|pid| resident_kib((*pid).into())).collect::<Result<Vec<u64>>>()?;
        let Some(largest) = kib.iter().max() else { return Ok(Figures::new()) };
        let figures = [(Figure::ResidentMebibytes, kib.iter().sum()), (Figure::LargestResidentMebibytes, *largest)];
        Ok(figures.map(|(figure, kib)| (figure, kib as f64 / 1024.0)).into())
    }

    /// Runs a load, and measures what it costs.
    pub async fn measure(&self, load: impl Future<Output = Result<Measurement>>) -> Result<Figures> {
        let before = self.cpu_seconds()?;
        let own_before = cpu_seconds(Pid::this())?;
        let measurement = load.await?;
        let per_operation = |seconds: f64| seconds * 1e6 / measurement.operations as f64;
        let mut figures = measurement.figures();
        figures.insert(Figure::ClientCpuMicroseconds, per_operation(cpu_seconds(Pid::this())? - own_before));
        if !self.pids.is_empty() {
            figures.insert(Figure::ServerCpuMicroseconds, per_operation(self.cpu_seconds()? - before));
        }
        figures.extend(self.memory()?);
        Ok(figures)
    }
}

/// The header that kube would add for a token, a token file or a credential plug-in.
async fn authorization(config: &Config) -> Result<HeaderMap> {
    let Some(layer) = config.auth_layer()? else { return Ok(HeaderMap::new()) };
    let echo = tower::service_fn(|request: Request<String>| {
        futures::future::ok::<_, BoxError>(Response::new(request.headers().clone()))
    });
    let response = layer.layer(echo).oneshot(Request::new(String::new())).await;
    Ok(response.map_err(|error| anyhow!("cannot get a token: {error}"))?.into_body())
}
