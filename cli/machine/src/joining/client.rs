//! The requests of a machine to the masters. `commands/join.rs` checks a master's CA against the token.

use std::{
    net::{IpAddr, SocketAddr},
    path::Path,
    sync::Arc,
    time::Duration,
};

use anyhow::{Result, anyhow, bail};
use http::StatusCode;
use rustls::ClientConfig;
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    net::lookup_host,
    time::{Instant, sleep},
};
use trireme_admin::installed::{self, API_PORT, Master, PKI};
use trireme_transport::{
    certificates::{TlsPaths, write_private},
    dial::MASTER,
    tls, unverified_tls,
};

use super::messages::{Admission, Departure, GREETING, Greeting, LEAVE, REGISTER, Registration};
use crate::{
    certificates::own_ca_bundle,
    description::Description,
    https::{Refusal, Server},
    readiness::masters_of_node,
};

/// Has the addresses of `configure --master`, until the machine has found its cluster.
pub const CONTACTS_FILE: &str = "/etc/trireme/moved-masters";
/// How long the masters may be without a leader.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The master at `address`, which must have a certificate of one of the `ca_bundle`.
pub fn master(address: SocketAddr, ca_bundle: &str) -> Result<Server> {
    Ok(Server::new(address, MASTER, Arc::new(tls::anonymous_client(ca_bundle)?)))
}

/// Anybody on the way may have written this response. It also arrives if the clock is so wrong that no certificate is valid.
pub async fn unverified_greeting(address: SocketAddr) -> Result<Greeting> {
    match Server::new(address, MASTER, Arc::new(unverified_tls::client())).get(GREETING).await {
        Err(error) if Refusal::is_final(&error) => {
            bail!("{address} is not a master that `trireme init` or `trireme join` has set up; specify such a master")
        }
        Err(error) => bail!("{error:#}; check the address, and that firewalls let port {} through", address.port()),
        greeted => greeted,
    }
}

pub fn contacts() -> Vec<IpAddr> {
    let text = trireme_text::read_file(Path::new(CONTACTS_FILE)).unwrap_or_default();
    text.split_whitespace().filter_map(|address| address.parse().ok()).collect()
}

pub fn save_contacts(addresses: &[IpAddr]) -> Result<()> {
    write_private(Path::new(CONTACTS_FILE), addresses.iter().map(|address| format!("{address}\n")).collect::<String>().as_bytes())
}

/// A client of the first master that can answer. It shows no certificate, because the machine's may have expired.
#[derive(Clone)]
pub struct MastersClient {
    addresses: Vec<SocketAddr>,
    tls: Arc<ClientConfig>,
}

impl MastersClient {
    pub fn for_master(master: &Server) -> Self {
        Self { addresses: vec![master.address], tls: master.tls.clone() }
    }

    /// Of all masters that this machine has heard of.
    pub async fn of_this_machine() -> Result<Self> {
        let mut known: Vec<SocketAddr> = contacts().into_iter().map(|address| SocketAddr::new(address, API_PORT)).collect();
        known.extend(installed::masters().unwrap_or_default().iter().map(Master::api));
        for master in masters_of_node().unwrap_or_default() {
            known.extend(lookup_host(master).await.into_iter().flatten());
        }
        Ok(Self { addresses: Vec::new(), tls: Arc::new(tls::anonymous_client(&own_ca_bundle()?)?) }.with(known))
    }

    /// The same client, which tries `addresses` after those that it has.
    pub fn with(mut self, addresses: impl IntoIterator<Item = SocketAddr>) -> Self {
        for address in addresses {
            if !self.addresses.contains(&address) {
                self.addresses.push(address);
            }
        }
        self
    }

    /// The same client without the master at `address`.
    pub fn without(mut self, address: IpAddr) -> Self {
        self.addresses.retain(|known| known.ip() != address);
        self
    }

    /// Asks each master once. The error is a [`Refusal`] if a master has decided against the request.
    pub async fn post_once<T: DeserializeOwned>(&self, path: &str, request: &(impl Serialize + Sync)) -> Result<T> {
        let mut failures = Vec::new();
        for address in &self.addresses {
            match Server::new(*address, MASTER, self.tls.clone()).post(path, request).await {
                Err(error) if !Refusal::is_final(&error) => failures.push(format!("{error:#}")),
                response => return response,
            }
        }
        failures.dedup();
        Err(anyhow!("no master can serve the request: {}", failures.join("; ")))
    }

    /// Like [`Self::post_once`], and waits for an election.
    pub async fn post<T: DeserializeOwned>(&self, path: &str, request: &(impl Serialize + Sync)) -> Result<T> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            match self.post_once(path, request).await {
                Err(error) if !Refusal::is_final(&error) && Instant::now() < deadline => sleep(RETRY_PAUSE).await,
                response => return response,
            }
        }
    }

    /// Like [`Self::post`]. If the masters do not know the machine by its secret, tries again with its certificate.
    pub async fn post_as_this_machine<T: DeserializeOwned>(&self, path: &str, request: &(impl Serialize + Sync)) -> Result<T> {
        let refusal = match self.post(path, request).await {
            Err(error)
                if Refusal::has_status(&error, StatusCode::UNAUTHORIZED) || Refusal::has_status(&error, StatusCode::CONFLICT) =>
            {
                error
            }
            response => return response,
        };
        let own = ["peer", "node"].into_iter().find_map(|name| tls::client(&TlsPaths::in_dir(Path::new(PKI), name)).ok());
        let Some(tls) = own else { return Err(refusal) };
        Self { addresses: self.addresses.clone(), tls: Arc::new(tls) }.post_once(path, request).await.or(Err(refusal))
    }

    /// Removes the machine's member, its Node and its record. Succeeds if the cluster does not know the machine.
    pub async fn leave(&self, description: &Description) -> Result<()> {
        self.post(LEAVE, &Departure { machine: description.machine.clone(), secret: description.secret.clone() }).await
    }

    pub async fn register(&self, registration: &Registration) -> Result<Admission> {
        self.post_as_this_machine(REGISTER, registration).await
    }
}
