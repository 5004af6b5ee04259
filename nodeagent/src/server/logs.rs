//! The logs of containers.

use std::{io, sync::Arc, task::Poll};

use axum::{
    Extension,
    body::Body,
    extract::{Path, RawQuery, State},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{StatusCode, header};
use k8s_openapi::api::core::v1::Pod;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use trireme_containers::runtime::{ContainerState, ContainerStatus, PodIdentity};
use trireme_transport::streams::upgrade::{Refusal, refuse};

use super::{find::find_pod, open_streams::OpenStreams, query::decode_query};
use crate::{
    context::AgentContext,
    log::{options::LogOptions, reader},
    pod::{model, observed::ObservedPod},
};

pub(super) async fn logs(
    State(agent): State<Arc<AgentContext>>,
    Path((namespace, name, container)): Path<(String, String, String)>,
    RawQuery(query): RawQuery,
    Extension(streams): Extension<OpenStreams>,
) -> Response {
    match open_logs(agent, &streams, &namespace, &name, &container, &query.unwrap_or_default()).await {
        Ok(body) => ([(header::CONTENT_TYPE, "text/plain")], body).into_response(),
        Err(refusal) => refusal.map(Body::from),
    }
}

async fn open_logs(
    agent: Arc<AgentContext>,
    streams: &OpenStreams,
    namespace: &str,
    name: &str,
    container: &str,
    query: &str,
) -> Result<Body, Refusal> {
    let decoded: Vec<(String, String)> = decode_query(query);
    let pairs = decoded.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let options =
        LogOptions::parse(pairs, agent.clock.now()).map_err(|error| refuse(StatusCode::BAD_REQUEST, error.to_string()))?;
    let found = find_pod(&agent, namespace, name);
    let pod = found.ok_or_else(|| refuse(StatusCode::NOT_FOUND, format!("pod {name:?} does not exist")))?;
    if !model::all_containers(&pod).iter().any(|declared| declared.name() == container) {
        return Err(refuse(StatusCode::NOT_FOUND, format!("container {container:?} not found in pod {name:?}")));
    }
    let identity = model::identity(&pod);
    let (sandboxes, containers) =
        agent.runtime.pod_state(&identity).await.map_err(|error| refuse(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
    let instance = choose_instance(&pod, &ObservedPod::new(sandboxes, containers), container, &options)?;
    // Checked before the response starts, so that a missing file gives an error and not a broken stream.
    if let Err(error) = tokio::fs::metadata(&instance.log_path).await {
        return Err(refuse(
            StatusCode::INTERNAL_SERVER_ERROR,
            format!("failed to open log file {:?}: {error}", instance.log_path),
        ));
    }
    let slot = streams.for_user()?;
    let (sink, source) = mpsc::channel::<Bytes>(16);
    let path = instance.log_path.display().to_string();
    let shutdown = slot.shutdown.clone();
    // An error breaks the response off, so that the client does not take the log for complete.
    let is_cut_off = shutdown.clone();
    let end = stream::poll_fn(move |_| {
        let error = is_cut_off.is_cancelled().then(|| Err(io::Error::other("the node agent is stopping")));
        Poll::Ready(error)
    });
    slot.spawn(path, async move {
        let reading = reader::read(&instance.log_path, &options, || has_ended(&agent, &identity, &instance.id), sink);
        shutdown.run_until_cancelled(reading).await.unwrap_or(Ok(()))
    });
    Ok(Body::from_stream(ReceiverStream::new(source).map(Ok).chain(end)))
}

async fn has_ended(agent: &AgentContext, pod: &PodIdentity, id: &str) -> bool {
    match agent.runtime.pod_state(pod).await {
        Ok((_, containers)) => {
            !containers.iter().any(|container| container.id == id && container.state == ContainerState::Running)
        }
        Err(_) => false,
    }
}

/// Chooses the container instance whose log was requested.
fn choose_instance(pod: &Pod, observed: &ObservedPod, container: &str, options: &LogOptions) -> Result<ContainerStatus, Refusal> {
    let name = pod.metadata.name.as_deref().unwrap_or_default();
    let has_started = |status: &&ContainerStatus| status.name == container && status.state != ContainerState::Created;
    let mut instances = observed.containers.iter().filter(has_started);
    if options.previous {
        let latest_exited = observed.latest(container).filter(|latest| latest.state == ContainerState::Exited);
        let waiting = waiting_reason(pod, container);
        // While the container waits for its next start, its last instance counts as the previous one.
        let previous = if waiting.is_some() && latest_exited.is_some() { latest_exited } else { instances.nth(1) };
        return previous.cloned().ok_or_else(|| {
            refuse(StatusCode::BAD_REQUEST, format!("previous terminated container {container:?} in pod {name:?} not found"))
        });
    }
    if let Some(latest) = instances.next() {
        return Ok(latest.clone());
    }
    let state = match waiting_reason(pod, container) {
        None if model::has_ended(pod) => "is terminated".to_owned(),
        Some("ErrImagePull") => "is waiting to start: image can't be pulled".to_owned(),
        Some("ImagePullBackOff") => "is waiting to start: trying and failing to pull image".to_owned(),
        reason => format!("is waiting to start: {}", reason.unwrap_or("ContainerCreating")),
    };
    Err(refuse(StatusCode::BAD_REQUEST, format!("container {container:?} in pod {name:?} {state}")))
}

fn waiting_reason<'a>(pod: &'a Pod, container: &str) -> Option<&'a str> {
    let status = pod.status.as_ref()?;
    let lists = [&status.container_statuses, &status.init_container_statuses, &status.ephemeral_container_statuses];
    let own = lists.into_iter().flatten().flatten().find(|status| status.name == container)?;
    own.state.as_ref()?.waiting.as_ref()?.reason.as_deref()
}
