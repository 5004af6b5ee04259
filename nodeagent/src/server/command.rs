//! `kubectl exec` and `kubectl attach`.

use std::{convert::Infallible, future::pending, sync::Arc};

use axum::{
    Extension,
    body::Body,
    extract::{Path, Request, State},
    response::Response,
};
use http::StatusCode;
use tokio::io::AsyncWriteExt;
use trireme_containers::runtime::{Process, RuntimeError};
use trireme_transport::streams::{
    Reader, StreamOptions, Writer,
    remote_command::{self, Outcome, Streams},
    upgrade::{Refusal, refuse},
};

use super::{
    find::observe_pod,
    open_streams::{OpenStreams, StreamSlot},
    query::decode_query,
};
use crate::{context::AgentContext, pod::model};

/// Namespace, pod and container.
type ContainerPath = Path<(String, String, String)>;

/// Runs a command in a container.
pub(super) async fn exec(
    State(agent): State<Arc<AgentContext>>,
    Path(path): ContainerPath,
    Extension(streams): Extension<OpenStreams>,
    request: Request,
) -> Response {
    let (namespace, name, container) = path;
    let response = async {
        let query = decode_query(request.uri().query().unwrap_or_default());
        let options = stream_options(&query)?;
        let command: Vec<String> = query.into_iter().filter(|(name, _)| name == "command").map(|(_, value)| value).collect();
        let (_, observed) = observe_pod(&agent, &namespace, &name).await?;
        let Some(instance) = observed.running().find(|instance| instance.name == container) else {
            return Err(refuse(StatusCode::INTERNAL_SERVER_ERROR, format!("container not found ({container:?})")));
        };
        let agent = Arc::clone(&agent);
        let id = instance.id.clone();
        serve(request, options, streams.for_user()?, async move |client| {
            let started = agent.runtime.exec(&id, &command, options).await;
            let exited = match started {
                Ok(process) => connect(client, process).await,
                Err(error) => Err(error),
            };
            exited.map_or_else(|error| Outcome::Failed(format!("error executing command in container: {error}")), Outcome::Exited)
        })
    };
    response.await.unwrap_or_else(|refusal| refusal.map(Body::from))
}

/// Connects to a container's own process.
pub(super) async fn attach(
    State(agent): State<Arc<AgentContext>>,
    Path(path): ContainerPath,
    Extension(streams): Extension<OpenStreams>,
    request: Request,
) -> Response {
    let (namespace, name, container) = path;
    let response = async {
        let asked_for = stream_options(&decode_query(request.uri().query().unwrap_or_default()))?;
        let (pod, observed) = observe_pod(&agent, &namespace, &name).await?;
        let Some(instance) = observed.running().find(|instance| instance.name == container) else {
            let message = format!("container {container} not found in pod {name}_{namespace}");
            return Err(refuse(StatusCode::INTERNAL_SERVER_ERROR, message));
        };
        // The container's settings decide, not the client, whether there is a terminal.
        let tty = model::all_containers(&pod)
            .iter()
            .any(|declared| declared.name() == container && declared.container.tty == Some(true));
        let options = StreamOptions { tty, stderr: asked_for.stderr && !tty, ..asked_for };
        let agent = Arc::clone(&agent);
        let id = instance.id.clone();
        serve(request, asked_for, streams.for_user()?, async move |client| {
            let attached = agent.runtime.attach(&id, options).await;
            let exited = match attached {
                Ok(process) => connect(client, process).await,
                Err(error) => Err(error),
            };
            match exited {
                // Clients read the exit code in the pod's status.
                Ok(_) => Outcome::Exited(0),
                Err(error) => Outcome::Failed(format!("error attaching to container: {error}")),
            }
        })
    };
    response.await.unwrap_or_else(|refusal| refusal.map(Body::from))
}

fn stream_options(query: &[(String, String)]) -> Result<StreamOptions, Refusal> {
    let tty = is_set(query, "tty");
    let options = StreamOptions {
        stdin: is_set(query, "input"),
        stdout: is_set(query, "output"),
        stderr: is_set(query, "error") && !tty,
        tty,
    };
    if options.stdin || options.stdout || options.stderr {
        Ok(options)
    } else {
        Err(refuse(StatusCode::BAD_REQUEST, "you must specify at least 1 of stdin, stdout, stderr"))
    }
}

fn is_set(query: &[(String, String)], name: &str) -> bool {
    query.iter().find(|(own, _)| own == name).is_some_and(|(_, value)| value == "1")
}

/// Responds to the request, and serves its connection in a task. At the shutdown, the client is told that the command has failed.
fn serve<Running>(
    mut request: Request,
    options: StreamOptions,
    slot: StreamSlot,
    run: impl FnOnce(Streams) -> Running + Send + 'static,
) -> Result<Response, Refusal>
where
    Running: Future<Output = Outcome> + Send + 'static,
{
    let (response, session) = remote_command::accept(&mut request, options)?;
    let path = request.uri().path().to_owned();
    let shutdown = slot.shutdown.clone();
    let run = async move |client| {
        let outcome = shutdown.run_until_cancelled(run(client)).await;
        outcome.unwrap_or_else(|| Outcome::Failed("the node agent is stopping".to_owned()))
    };
    slot.spawn(path, session.serve(run));
    Ok(response.map(|()| Body::empty()))
}

/// Copies between a client and a process until the process has exited and its output has ended.
async fn connect(client: Streams, process: Process) -> Result<i32, RuntimeError> {
    let Process { stdin, stdout, stderr, resize, exit } = process;
    let Streams { stdin: typed, stdout: to_client, stderr: errors_to_client, mut size } = client;
    let input = async {
        copy(typed, stdin).await;
        pending::<Infallible>().await
    };
    let sizes = async {
        if let Some(resize) = resize {
            while size.changed().await.is_ok() {
                let newest = *size.borrow_and_update();
                let _ = resize.send(newest).await;
            }
        }
        pending::<Infallible>().await
    };
    let output = async { tokio::join!(exit, copy(stdout, to_client), copy(stderr, errors_to_client)).0 };
    tokio::select! {
        code = output => code,
        never = input => match never {},
        never = sizes => match never {},
    }
}

/// Copies a stream to its end, and then closes the other side. An error means that the other side has gone.
async fn copy(from: Option<Reader>, to: Option<Writer>) {
    if let (Some(mut from), Some(mut to)) = (from, to) {
        let _ = tokio::io::copy(&mut from, &mut to).await;
        let _ = to.shutdown().await;
    }
}
