//! The requests of a machine that joins. `commands/join.rs` sends them, and checks the master's CA against the token.

use std::{net::SocketAddr, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result, bail};
use http::StatusCode;
use tokio::time::{Instant, sleep};
use trireme_admin::installed::PKI;
use trireme_transport::{certificates::KeyFolder, dial::MASTER, tls, unverified_tls};

use super::messages::{Admission, Application, ENTER, GREETING, Greeting, LEAVE};
use crate::https::{Refusal, Server};

/// How long a master may be without a leader.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The content of this machine's `ca.crt`.
pub fn own_authorities() -> Result<String> {
    let path = KeyFolder::new(Path::new(PKI)).certificate("ca");
    trireme_text::read_file(&path).with_context(|| format!("cannot read {}", path.display()))
}

/// The master at `address`, which must have a certificate of one of the `authorities`.
pub fn master(address: SocketAddr, authorities: &str) -> Result<Server> {
    Ok(Server { address, name: MASTER.to_owned(), tls: Arc::new(tls::anonymous_client(authorities)?) })
}

/// Anybody on the way may have written this answer. It also arrives if the clock is so wrong that no certificate is valid.
pub async fn unverified_greeting(address: SocketAddr) -> Result<Greeting> {
    let server = Server { address, name: MASTER.to_owned(), tls: Arc::new(unverified_tls::client()) };
    match server.get(GREETING).await {
        Err(error) if error.downcast_ref::<Refusal>().is_some_and(|it| it.status != StatusCode::SERVICE_UNAVAILABLE) => {
            bail!("{address} is not a master that `trireme init` or `trireme join` has set up; specify such a master")
        }
        Err(error) => bail!("{error:#}; check the address, and that firewalls let port {} through", address.port()),
        greeted => greeted,
    }
}

pub async fn enter(master: &Server, application: &Application) -> Result<Admission> {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    loop {
        match master.post(ENTER, application).await {
            Err(error) if !Refusal::is_final(&error) && Instant::now() < deadline => sleep(RETRY_PAUSE).await,
            answer => return answer,
        }
    }
}

pub async fn leave(master: &Server, application: &Application) -> Result<()> {
    master.post(LEAVE, application).await
}
