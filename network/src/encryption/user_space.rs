//! WireGuard for kernels that have none: a process that encrypts the packets of one interface until the interface is deleted. It
//! outlives the node agent, so that an agent's restart interrupts no connection.

use std::{
    ffi::OsString,
    fmt::Display,
    fs::File,
    net::{Ipv4Addr, UdpSocket},
    os::unix::fs::MetadataExt,
    path::Path,
    process::Stdio,
    time::Duration,
};

use futures::future::LocalBoxFuture;
use gotatun::device::{DeviceBuilder, uapi::UapiServer};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::Command,
    time::Instant,
};
use trireme_containers::network::NetworkError;

use super::wg::ENCRYPTION_PORT;
use crate::{interfaces, netlink::Netlink};

/// The hidden sub-command of `trireme` that runs [`encrypt`].
pub const ENCRYPT: &str = "encrypt-interface";
/// What the process prints when the interface exists and `wg` can configure it.
const READY: &str = "ready";
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// How often the process looks whether its interface still exists.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the process, and waits until the interface exists.
pub(super) async fn start(program: &[OsString], interface: &str, log: &Path) -> Result<(), NetworkError> {
    let Some((program, arguments)) = program.split_first() else {
        return Err(NetworkError::Invalid("the command for encryption is empty".to_owned()));
    };
    let errors = File::create(log).map_err(NetworkError::io(format!("cannot create {}", log.display())))?;
    let mut child = Command::new(program)
        .args(arguments)
        .arg(interface)
        .env_clear()
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(errors)
        // Ctrl-C in the agent's terminal must not end it.
        .process_group(0)
        .spawn()
        .map_err(NetworkError::io("cannot start the encryption"))?;
    let mut line = String::new();
    if let Some(output) = child.stdout.take() {
        // Without a response the line stays empty.
        let _ = tokio::time::timeout(START_TIMEOUT, BufReader::new(output).read_line(&mut line)).await;
    }
    if line.trim() == READY {
        return Ok(());
    }
    // It may have ended already.
    drop(child.start_kill());
    let errors = std::fs::read_to_string(log).unwrap_or_default();
    Err(NetworkError::Invalid(format!("the encryption did not start: {}", errors.trim())))
}

/// Creates the interface and encrypts its packets until it is deleted.
pub fn encrypt(interface: &str) -> LocalBoxFuture<'_, Result<(), NetworkError>> {
    Box::pin(run_device(interface))
}

async fn run_device(interface: &str) -> Result<(), NetworkError> {
    wait_for_port().await?;
    let control = UapiServer::default_unix_socket(interface, None, None).map_err(failed("listen for wg"))?;
    let builder = DeviceBuilder::new().with_uapi(control).with_default_udp();
    let builder = builder.create_tun(interface).map_err(failed("create the interface"))?;
    let mut device = builder.build().await.map_err(failed("start WireGuard"))?;
    let socket = format!("/var/run/wireguard/{interface}.sock");
    let identity = || std::fs::metadata(&socket).map(|metadata| metadata.ino()).ok();
    let own = identity();
    println!("{READY}");
    let deleted = async {
        let netlink = Netlink::open()?;
        while interfaces::find(&netlink.handle, interface).await?.is_some() {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        Ok(())
    };
    let ended = tokio::select! {
        ended = deleted => ended,
        () = device.wait() => Err(NetworkError::Invalid("WireGuard has failed".to_owned())),
    };
    // It may belong to a new process already.
    if identity() == own {
        drop(std::fs::remove_file(&socket));
    }
    ended
}

/// The process of an interface that was just deleted may still use the port.
async fn wait_for_port() -> Result<(), NetworkError> {
    let deadline = Instant::now() + 3 * CHECK_INTERVAL;
    while let Err(error) = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, ENCRYPTION_PORT)) {
        if Instant::now() > deadline {
            return Err(NetworkError::io(format!("cannot use UDP port {ENCRYPTION_PORT}"))(error));
        }
        tokio::time::sleep(CHECK_INTERVAL / 10).await;
    }
    Ok(())
}

fn failed<E: Display>(action: &'static str) -> impl FnOnce(E) -> NetworkError {
    move |error| NetworkError::Invalid(format!("cannot {action}: {error}"))
}
