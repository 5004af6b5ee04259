//! The registry and the containerd of the benchmark. Dropping their processes kills them.

use std::{fs, path::Path, process::Stdio, time::Duration};

use anyhow::{Context, Result};
use serde_json::json;
use tokio::{
    net::TcpStream,
    process::{Child, Command},
    time::{Instant, sleep},
};
use trireme_containers::cri::{CriRuntime, Owner};

const START_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub async fn start_registry(dir: &Path, address: &str) -> Result<Child> {
    std::net::TcpListener::bind(address).with_context(|| format!("cannot use {address}; choose another --port"))?;
    let storage = json!({ "filesystem": { "rootdirectory": dir.join("registry") } });
    let config = dir.join("registry.json");
    fs::write(&config, json!({ "version": "0.1", "http": { "addr": address }, "storage": storage }).to_string())?;
    let process = start("docker-registry", "serve", &config)?;
    wait_for(async || TcpStream::connect(address).await).await.context("the registry does not listen")?;
    Ok(process)
}

/// With the default settings, and its data in a new directory. A node asks it over the CRI, where it unpacks while it downloads.
pub async fn start_containerd(dir: &Path) -> Result<(Child, CriRuntime)> {
    fs::create_dir(dir)?;
    let config = dir.join("config.toml");
    let root = dir.display();
    fs::write(&config, format!("version = 2\nroot = '{root}/root'\nstate = '{root}/state'\n[grpc]\naddress = '{root}/socket'"))?;
    let process = start("containerd", "--config", &config)?;
    let owner = || Owner { cluster: "bench".to_owned(), node: "bench".to_owned() };
    let runtime = wait_for(async || CriRuntime::connect(&dir.join("socket"), owner()).await).await;
    Ok((process, runtime.context("containerd does not respond")?))
}

fn start(program: &str, argument: &str, config: &Path) -> Result<Child> {
    let mut command = Command::new(program);
    command.arg(argument).arg(config).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
    command.spawn().with_context(|| format!("cannot run {program}; install the package {program}"))
}

async fn wait_for<T, E>(attempt: impl AsyncFn() -> Result<T, E>) -> Result<T, E> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            result => return result,
        }
    }
}
