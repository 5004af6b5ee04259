//! An administrator's side of a machine's API.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Context, Result, anyhow, bail};
use axum::body::Body;
use http::Method;
use rustls::ClientConfig;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, timeout};
use trireme_admin::installed::{API_PORT, NODE_PORT};
use trireme_transport::dial::MASTER;
use uuid::Uuid;

use super::messages::{BINARY, CHANGES, Change, LOGS, LogRequest, Outcome, Pending, REPORT, STATUS, Status};
use crate::{
    description::{Machine, Role},
    https::{Server, read_response},
    readiness::READY_TIMEOUT,
};

/// Both services may use up their time, and one again on the way back.
pub const CHANGE_TIMEOUT: Duration = READY_TIMEOUT.saturating_mul(3);
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(1800);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone)]
pub struct MachineClient {
    pub machine: Machine,
    pub tls: Arc<ClientConfig>,
    /// The API of the master that has the machine's tunnel, if it has one.
    pub via: Option<SocketAddr>,
    /// The changes that it has missed.
    pub pending: Option<Pending>,
}

impl MachineClient {
    pub fn new(machine: Machine, tls: Arc<ClientConfig>) -> Self {
        Self { machine, tls, via: None, pending: None }
    }

    fn servers(&self) -> Vec<Server> {
        let Machine { name, address, role, .. } = &self.machine;
        let mut servers = Vec::new();
        if role.has_master() {
            servers.push(Server::new(SocketAddr::new(*address, API_PORT), MASTER, self.tls.clone()));
        }
        if *role != Role::Master {
            servers.push(Server { via: self.via, ..Server::new(SocketAddr::new(*address, NODE_PORT), name, self.tls.clone()) });
        }
        servers
    }

    /// The master if the machine has one.
    fn first(&self) -> Result<Server> {
        self.servers().into_iter().next().context("the machine has no service")
    }

    /// Asks one service after the other.
    async fn ask_any<T, Asking: Future<Output = Result<T>>>(&self, ask: impl Fn(Server) -> Asking) -> Result<T> {
        let mut failures = Vec::new();
        for server in self.servers() {
            match ask(server).await {
                Ok(response) => return Ok(response),
                Err(error) => failures.push(format!("{error:#}")),
            }
        }
        bail!("{}", failures.join("; "))
    }

    async fn get_from_any<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.ask_any(|server| async move { server.get(path).await }).await
    }

    /// One for each service. All must answer.
    pub async fn statuses(&self) -> Result<Vec<Status>> {
        let mut statuses = Vec::new();
        for server in self.servers() {
            statuses.push(self.status_of(&server).await?);
        }
        Ok(statuses)
    }

    /// All masters have the same name in their certificates, so another one may answer at this machine's former address.
    async fn status_of(&self, server: &Server) -> Result<Status> {
        let status: Status = server.get(STATUS).await?;
        if let Some(other) = status.name.as_ref().filter(|name| **name != self.machine.name) {
            bail!("{other} has the address {} now", self.machine.address);
        }
        Ok(status)
    }

    pub async fn is_reachable(&self) -> bool {
        self.ask_any(|server| async move { self.status_of(&server).await }).await.is_ok()
    }

    /// The machine checks that the binary runs there. Returns what it prints as its version.
    pub async fn send_binary(&self, content: Body, digest: &str) -> Result<String> {
        let sending =
            async { read_response(self.first()?.send(Method::PUT, &format!("{BINARY}/{digest}"), content).await?).await };
        timeout(UPLOAD_TIMEOUT, sending).await.context("timed out uploading the binary")?
    }

    /// The binary that the machine runs.
    pub async fn fetch_binary(&self) -> Result<Body> {
        self.first()?.send(Method::GET, BINARY, Body::empty()).await
    }

    /// Returns the path at which the outcome appears.
    pub async fn start_change(&self, change: &Change) -> Result<String> {
        let path = &format!("{CHANGES}/{}", Uuid::new_v4());
        if matches!(change, Change::Leave) {
            self.ask_any(|server| async move { server.post::<()>(path, change).await }).await?;
        } else {
            self.first()?.post::<()>(path, change).await?;
        }
        Ok(path.clone())
    }

    /// Makes a change, and waits for its end.
    pub async fn change(&self, change: &Change) -> Result<()> {
        self.wait_for_outcome(&self.start_change(change).await?).await
    }

    pub async fn wait_for_outcome(&self, path: &str) -> Result<()> {
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        while Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
            if let Ok(Some(outcome)) = self.get_from_any::<Option<Outcome>>(path).await {
                return outcome.map_err(|fault| anyhow!(fault));
            }
        }
        bail!("it has not finished within {CHANGE_TIMEOUT:?}; run `trireme logs` there")
    }

    pub async fn logs(&self, request: &LogRequest) -> Result<Body> {
        let request = &serde_json::to_string(request)?;
        self.ask_any(|server| async move { server.send(Method::POST, LOGS, request.clone().into()).await }).await
    }

    pub async fn report(&self) -> Result<BTreeMap<String, String>> {
        self.get_from_any(REPORT).await
    }
}
