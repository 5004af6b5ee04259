//! An administrator's side of a machine's API.

use std::{collections::BTreeMap, net::SocketAddr, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result, anyhow, bail};
use axum::body::Body;
use http::Method;
use rustls::ClientConfig;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::io::ReaderStream;
use trireme_admin::installed::{API_PORT, NODE_PORT};
use trireme_transport::dial::MASTER;
use uuid::Uuid;

use super::messages::{BINARY, CHANGES, Change, LOGS, LogRequest, Outcome, REPORT, STATUS, Status};
use crate::{
    description::Machine,
    https::{Server, read_answer},
    readiness::READY_TIMEOUT,
    services::Service,
};

/// Both services may use up their time, and one again on the way back.
pub const CHANGE_TIMEOUT: Duration = READY_TIMEOUT.saturating_mul(3);
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(1800);
const UPLOAD_PIECE_BYTES: usize = 256 << 10;
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone)]
pub struct MachineClient {
    pub machine: Machine,
    pub tls: Arc<ClientConfig>,
}

impl MachineClient {
    fn servers(&self) -> impl Iterator<Item = Server> {
        self.machine.role.services().iter().map(|service| {
            let (port, name) = match service {
                Service::Master => (API_PORT, MASTER),
                Service::Node => (NODE_PORT, self.machine.name.as_str()),
            };
            Server { address: SocketAddr::new(self.machine.address, port), name: name.to_owned(), tls: self.tls.clone() }
        })
    }

    /// The master if the machine has one.
    fn first(&self) -> Result<Server> {
        self.servers().next().context("the machine has no service")
    }

    /// Asks one service after the other.
    async fn ask_any<T>(&self, ask: impl AsyncFn(&Server) -> Result<T>) -> Result<T> {
        let mut failures = Vec::new();
        for server in self.servers() {
            match ask(&server).await {
                Ok(answer) => return Ok(answer),
                Err(error) => failures.push(format!("{error:#}")),
            }
        }
        bail!("{}", failures.join("; "))
    }

    /// One for each service. All must answer.
    pub async fn statuses(&self) -> Result<Vec<Status>> {
        let mut statuses = Vec::new();
        for server in self.servers() {
            statuses.push(server.get(STATUS).await?);
        }
        Ok(statuses)
    }

    pub async fn answers(&self) -> bool {
        self.ask_any(async |server| server.get::<Status>(STATUS).await).await.is_ok()
    }

    /// The machine checks that the binary runs there. Returns what it prints as its version.
    pub async fn send_binary(&self, file: &Path, digest: &str) -> Result<String> {
        let opened = tokio::fs::File::open(file).await.with_context(|| format!("cannot read {}", file.display()))?;
        let body = Body::from_stream(ReaderStream::with_capacity(opened, UPLOAD_PIECE_BYTES));
        let sending = async { read_answer(self.first()?.send(Method::PUT, &format!("{BINARY}/{digest}"), body).await?).await };
        timeout(UPLOAD_TIMEOUT, sending).await.context("timed out uploading the binary")?
    }

    /// Returns the path at which the outcome appears.
    pub async fn start_change(&self, change: &Change) -> Result<String> {
        let path = format!("{CHANGES}/{}", Uuid::new_v4());
        if matches!(change, Change::Leave) {
            self.ask_any(async |server| server.post::<()>(&path, change).await).await?;
        } else {
            self.first()?.post::<()>(&path, change).await?;
        }
        Ok(path)
    }

    /// Makes a change, and waits for its end.
    pub async fn change(&self, change: &Change) -> Result<()> {
        let path = self.start_change(change).await?;
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        while Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
            if let Ok(Some(outcome)) = self.ask_any(async |server| server.get::<Option<Outcome>>(&path).await).await {
                return outcome.map_err(|fault| anyhow!(fault));
            }
        }
        bail!("it has not finished within {CHANGE_TIMEOUT:?}; run `trireme logs` there")
    }

    pub async fn logs(&self, request: &LogRequest) -> Result<Body> {
        let request = serde_json::to_string(request)?;
        self.ask_any(async |server| server.send(Method::POST, LOGS, request.clone().into()).await).await
    }

    pub async fn report(&self) -> Result<BTreeMap<String, String>> {
        self.ask_any(async |server| server.get(REPORT).await).await
    }
}
