//! `trireme connect`: lets kubectl survive the loss of a master where the masters share no address.
//!
//! A kubeconfig has one server, but kubectl runs its credential plugin before the first request. This plugin starts a balancer on
//! the loopback interface unless one runs, and returns the administrator's certificate. The balancer passes TLS through, so other
//! users of the machine gain nothing by calling it or by taking its port.

use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, SocketAddr},
    os::unix::process::CommandExt,
    process::Stdio,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use clap::Args;
use jiff::SignedDuration;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::{
    net::TcpStream,
    sync::watch,
    time::{Instant, sleep},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use trireme_controlloop::{
    Informers,
    client::{self, Masters},
};
use trireme_localcluster::{balancer, launch};
use trireme_output::say;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::{certificates::Credentials, tcp, tls::LiveCertificate};

use crate::known_masters;

const API_VERSION: &str = "client.authentication.k8s.io/v1beta1";
/// Has the CAs, the certificate and the key, as JSON in Base64. Other users cannot read the variables of a process.
const SECRET_VARIABLE: &str = "TRIREME_CONNECT";
/// Below the ports that Linux gives to outgoing connections, and below the NodePorts.
const PORTS: std::ops::Range<u16> = 20_000..30_000;
const IDLE_LIMIT: Duration = Duration::from_secs(600);
/// Shorter than [`IDLE_LIMIT`], so that a client which has paused runs the plugin again.
const CREDENTIAL_LIFETIME: SignedDuration = SignedDuration::from_mins(5);
const START_TIMEOUT: Duration = Duration::from_secs(10);
const START_POLL: Duration = Duration::from_millis(10);

#[derive(Debug, Args)]
pub struct ConnectArgs {
    #[arg(long)]
    pub port: u16,
    #[arg(long, value_delimiter = ',', required = true)]
    pub masters: Vec<SocketAddr>,
    /// Run the local load balancer for the masters.
    #[arg(long)]
    pub serve: bool,
}

/// The URL of the balancer, and the user that starts it. With other certificates it has another port, because one that runs keeps
/// those that it has.
pub(super) fn plugin(masters: &[SocketAddr], ca_bundle: &str, admin: &Credentials) -> (String, Value) {
    let digest = Sha256::digest([ca_bundle, &admin.certificate].concat());
    let port = PORTS.start + u16::from_be_bytes([digest[0], digest[1]]) % (PORTS.end - PORTS.start);
    let masters: Vec<String> = masters.iter().map(SocketAddr::to_string).collect();
    let exec = json!({
        "apiVersion": API_VERSION,
        "command": "trireme",
        "args": ["connect", "--port", port.to_string(), "--masters", masters.join(",")],
        "env": [{ "name": SECRET_VARIABLE, "value": STANDARD.encode(json!([ca_bundle, admin]).to_string()) }],
        "installHint": "This context needs the program trireme. The contexts of the individual masters work without it.",
    });
    (format!("https://127.0.0.1:{port}"), json!({ "exec": exec }))
}

pub async fn run(args: &ConnectArgs) -> Result<()> {
    let secret = std::env::var(SECRET_VARIABLE).ok().and_then(|text| serde_json::from_slice(&STANDARD.decode(text).ok()?).ok());
    let (ca_bundle, admin): (String, Credentials) = secret.context("kubectl runs this; see `trireme kubeconfig`")?;
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, args.port));
    if args.serve {
        return balance(address, &args.masters, &LiveCertificate::new(&ca_bundle, &admin)?).await;
    }
    if TcpStream::connect(address).await.is_err() {
        start_balancer(address).await?;
    }
    let status = json!({
        "clientCertificateData": admin.certificate,
        "clientKeyData": admin.key,
        "expirationTimestamp": format!("{:.0}", SystemClock.now() + CREDENTIAL_LIFETIME),
    });
    say!("{}", json!({ "apiVersion": API_VERSION, "kind": "ExecCredential", "status": status }));
    Ok(())
}

/// If two plugins do this at once, the balancer of one finds the port taken, and ends.
async fn start_balancer(address: SocketAddr) -> Result<()> {
    let mut command = launch::command(&launch::own_path()?, None, &[SECRET_VARIABLE]);
    command.args(std::env::args_os().skip(1)).arg("--serve").current_dir("/").process_group(0);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    tokio::process::Command::from(command).spawn().context("cannot start the balancer")?;
    let deadline = Instant::now() + START_TIMEOUT;
    while TcpStream::connect(address).await.is_err() {
        ensure!(Instant::now() < deadline, "the balancer does not listen on {address}; use the context of a single master");
        sleep(START_POLL).await;
    }
    Ok(())
}

async fn balance(address: SocketAddr, masters: &[SocketAddr], admin: &Arc<LiveCertificate>) -> Result<()> {
    let listener = tcp::listen(address)?;
    let shutdown = CancellationToken::new();
    let configured: Vec<String> = masters.iter().map(SocketAddr::to_string).collect();
    let of_client = Masters::new(configured.clone());
    let informers =
        Informers::new(client::connect_to(of_client.clone(), admin.client()?)?, TaskTracker::new(), shutdown.clone(), 0);
    let (targets, current) = watch::channel(masters.to_vec());
    let on_change = |serving: &BTreeSet<String>| {
        let all = known_masters::in_order(&configured, serving);
        targets.send_replace(all.iter().filter_map(|master| master.parse().ok()).collect());
        of_client.replace(all);
    };
    tokio::select! {
        ended = balancer::serve_until_idle(listener, current, Arc::new(admin.client()?), IDLE_LIMIT, shutdown) => ended,
        () = known_masters::follow(informers.named("kubernetes"), on_change) => Ok(()),
    }
}
