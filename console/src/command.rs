//! `trireme console`: asks for a one-time link, opens it in a browser, and forwards the browser's connections to the masters.

use std::{env, io, net::Ipv4Addr, process::Stdio};

use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use http::Request;
use kube::Client;
use serde::Deserialize;
use tokio::{net::TcpListener, process::Command};
use tokio_util::sync::CancellationToken;
use trireme_admin::api_args::ApiArgs;
use trireme_output::{remark, say};
use trireme_transport::tcp;

use crate::{
    forwarder::Forwarder,
    sessions::{self, SessionsCommand},
};

/// A fixed port keeps bookmarks and the redirect address of OpenID Connect valid.
const DEFAULT_PORT: u16 = 6480;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct ConsoleArgs {
    #[command(subcommand)]
    command: Option<ConsoleCommand>,
    #[command(flatten)]
    pub api: ApiArgs,
    /// The port on this machine's loopback interface [default: 6480, or a free port if that one is in use].
    #[arg(long, conflicts_with = "direct")]
    pub port: Option<u16>,
    /// Link directly to the server in the kubeconfig, and exit. The browser must trust the cluster's CA.
    #[arg(long)]
    pub direct: bool,
    /// Print the link without opening a browser.
    #[arg(long)]
    pub print: bool,
}

#[derive(Debug, Subcommand)]
enum ConsoleCommand {
    /// List and revoke console sessions.
    #[command(subcommand)]
    Sessions(SessionsCommand),
}

#[derive(Deserialize)]
struct Link {
    code: String,
}

/// # Errors
/// When the cluster gives no link, or the port is taken.
pub async fn run(args: ConsoleArgs, shutdown: CancellationToken) -> Result<()> {
    if let Some(ConsoleCommand::Sessions(command)) = args.command {
        return shutdown.run_until_cancelled(sessions::run(command)).await.context("interrupted")?;
    }
    let Some(started) = shutdown.run_until_cancelled(start(&args)).await else { return Ok(()) };
    let Some((forwarder, listener)) = started? else { return Ok(()) };
    remark!("The console works while this command runs. Press Ctrl-C to stop it.");
    forwarder.serve(listener, shutdown).await
}

/// Shows the link. Returns what serves its address, unless that is a master.
async fn start(args: &ConsoleArgs) -> Result<Option<(Forwarder, TcpListener)>> {
    let config = args.api.config().await?;
    let server = config.cluster_url.to_string();
    let code = create_link(&trireme_controlloop::client::kubeconfig::connect(&config)?).await?;
    if args.direct {
        show(args, server.trim_end_matches('/'), &code);
        return Ok(None);
    }
    let forwarder = Forwarder::connect(&config)
        .await
        .with_context(|| format!("failed to forward to {server}; use --direct or a different server"))?;
    let listener = listen(args.port)?;
    show(args, &format!("http://{}", listener.local_addr()?), &code);
    Ok(Some((forwarder, listener)))
}

async fn create_link(client: &Client) -> Result<String> {
    match client.request::<Link>(Request::post("/console/api/links").body(Vec::new())?).await {
        Ok(link) => Ok(link.code),
        Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => {
            bail!("this cluster has no console; upgrade its masters, or remove `console` from their --disable flag")
        }
        Err(kube::Error::Api(status)) => bail!("failed to create a login link for the console: {}", status.message),
        Err(error) => Err(error).context("no master is responding; see `trireme status`"),
    }
}

fn listen(port: Option<u16>) -> Result<TcpListener> {
    let on = |port: u16| tcp::listen((Ipv4Addr::LOCALHOST, port).into());
    match (on(port.unwrap_or(DEFAULT_PORT)), port) {
        (Err(error), None) if error.kind() == io::ErrorKind::AddrInUse => Ok(on(0)?),
        (listener, _) => listener.context("cannot listen; choose another --port"),
    }
}

fn show(args: &ConsoleArgs, origin: &str, code: &str) {
    let link = format!("{origin}/console/login#code={code}");
    say!("{link}");
    if args.print {
        return;
    }
    if !open_browser(&link) {
        remark!("Open this link in a browser. It logs you in once, within five minutes.");
    }
}

/// Under sudo the browser would run as root, without the user's profile.
fn open_browser(link: &str) -> bool {
    let has_desktop = ["DISPLAY", "WAYLAND_DISPLAY"].iter().any(|name| env::var_os(name).is_some());
    let of_desktop = (has_desktop && env::var_os("SUDO_USER").is_none()).then(|| "xdg-open".into());
    let Some(program) = env::var_os("BROWSER").or(of_desktop) else { return false };
    Command::new(program)
        .arg(link)
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .is_ok()
}
