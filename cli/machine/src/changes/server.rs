//! A machine's side of its API.

use std::{fs::Permissions, io, os::unix::fs::PermissionsExt, path::Path, process::Stdio, sync::Arc};

use anyhow::{Context, Result, ensure};
use axum::{
    Router,
    body::Body,
    extract::{self, State},
    middleware::from_fn,
    response::IntoResponse,
    routing::{get, post, put},
};
use futures::{StreamExt, TryStreamExt};
use http::StatusCode;
use tokio::{fs::File, io::AsyncReadExt, sync::Mutex};
use tokio_util::{
    io::{ReaderStream, StreamReader},
    sync::CancellationToken,
};
use trireme_transport::certificates::{Certificate, partial};
use uuid::Uuid;

use super::{report, switch};
use crate::{
    binary,
    certificates::own_ca_bundle,
    control::messages::{BINARY, CHANGES, Change, LOGS, LogRequest, REPORT, STATUS, Status},
    description::Description,
    https::{HandlerResult, Refusal, only_administrators, read_request, respond},
    services::{self, Follow, log_command},
};

const BINARY_LIMIT_BYTES: u64 = 4 << 30;

struct Process {
    name: String,
    ca_bundle: Vec<String>,
    /// Held while a binary arrives.
    receiving: Mutex<()>,
    /// Ends the logs that are followed.
    shutdown: CancellationToken,
}

type Shared = State<Arc<Process>>;

/// Call it when the process loads its certificates.
///
/// # Errors
/// When `init` or `join` has not set up this machine.
pub fn routes(shutdown: CancellationToken) -> Result<Router> {
    let name = Description::load_existing().context("--managed")?.machine.name;
    let ca_bundle = Certificate::parse_all(&own_ca_bundle()?)?.into_iter().map(|ca| ca.key_digest).collect();
    let routes = Router::new()
        .route(STATUS, get(status))
        .route(BINARY, get(send_binary))
        .route(&format!("{BINARY}/{{digest}}"), put(receive_binary))
        .route(&format!("{CHANGES}/{{id}}"), get(outcome).post(start_change))
        .route(LOGS, post(logs))
        .route(REPORT, get(async || respond(&report::collect().await?)))
        .route_layer(from_fn(only_administrators));
    Ok(routes.with_state(Arc::new(Process { name, ca_bundle, receiving: Mutex::default(), shutdown })))
}

async fn status(State(process): Shared) -> HandlerResult {
    let of_previous = binary::run(binary::PREVIOUS, &["version"]).await.unwrap_or_default();
    respond(&Status {
        name: Some(process.name.clone()),
        version: binary::VERSION.to_owned(),
        digest: binary::own_digest().await?.clone(),
        processor: std::env::consts::ARCH.to_owned(),
        has_previous: Path::new(binary::PREVIOUS).exists(),
        previous_version: binary::parse_version(&of_previous).ok().map(str::to_owned),
        ca_bundle: process.ca_bundle.clone(),
        signer: Certificate::parse(&own_ca_bundle()?)?.key_digest,
    })
}

async fn send_binary() -> HandlerResult {
    Ok(binary::as_body(binary::OWN).await?.into_response())
}

/// Answers with what the binary prints as its version.
async fn receive_binary(State(process): Shared, extract::Path(digest): extract::Path<String>, body: Body) -> HandlerResult {
    let _turn = process.receiving.lock().await;
    let temporary = partial(Path::new(binary::NEXT)).display().to_string();
    let checked = save_and_check(body, &temporary, &digest).await;
    let version = checked.inspect_err(|_| drop(services::remove(&temporary)))?;
    std::fs::rename(&temporary, binary::NEXT).with_context(|| format!("cannot write {}", binary::NEXT))?;
    // From now on, only the machines that this upgrade reaches have a way back.
    if *binary::own_digest().await? != digest {
        services::remove(binary::PREVIOUS)?;
    }
    respond(&version)
}

async fn save_and_check(body: Body, path: &str, digest: &str) -> Result<String> {
    let saving = async {
        let mut limited = StreamReader::new(body.into_data_stream().map_err(io::Error::other)).take(BINARY_LIMIT_BYTES);
        let mut file = File::create(path).await?;
        tokio::io::copy(&mut limited, &mut file).await?;
        file.set_permissions(Permissions::from_mode(0o755)).await?;
        file.sync_all().await
    };
    saving.await.with_context(|| format!("cannot write {path}"))?;
    ensure!(binary::digest(path).await? == digest, "the binary was corrupted in transit");
    let version = binary::run(path, &["version"]).await.context("the new binary does not run here")?;
    binary::parse_version(&version)?;
    for service in Description::load_existing()?.machine.role.services() {
        service.check_settings(path).await.context("the new binary refuses the settings")?;
    }
    Ok(version)
}

fn parse_id(text: &str) -> Result<Uuid, Refusal> {
    text.parse().map_err(|_| Refusal::new(StatusCode::BAD_REQUEST, "the id of a change must be a UUID"))
}

async fn start_change(extract::Path(id): extract::Path<String>, body: Body) -> HandlerResult {
    let change: Change = read_request(body).await?;
    switch::start(parse_id(&id)?, &change).await?;
    respond(&())
}

/// `null` while the change runs.
async fn outcome(extract::Path(id): extract::Path<String>) -> HandlerResult {
    respond(&switch::outcome(parse_id(&id)?))
}

async fn logs(State(process): Shared, body: Body) -> HandlerResult {
    let LogRequest { services, lines, follow } = read_request(body).await?;
    // Without a unit, journalctl would print the logs of all programs.
    let services = if services.is_empty() { Description::load_existing()?.machine.role.services() } else { &services };
    let mut command = log_command(services, lines, if follow { Follow::Yes } else { Follow::No });
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().context("cannot read the logs")?;
    let chunks = ReaderStream::new(child.stdout.take().context("cannot read the logs")?);
    // The command is killed when the client goes away.
    let chunks = chunks.take_until(process.shutdown.clone().cancelled_owned()).inspect(move |_| _ = &child);
    Ok(Body::from_stream(chunks).into_response())
}
