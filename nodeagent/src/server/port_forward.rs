//! `kubectl port-forward`.

use std::sync::Arc;

use axum::{
    Extension,
    body::Body,
    extract::{Path, Request, State},
    response::Response,
};
use http::StatusCode;
use trireme_containers::runtime::RuntimeError;
use trireme_transport::streams::{
    Connection,
    port_forward::{self, Dial},
    upgrade::{Refusal, refuse},
};

use super::{find::observe_pod, open_streams::OpenStreams, query::decode_query};
use crate::{context::AgentContext, pod::model};

/// The ports of a pod, as its own processes reach them on localhost.
struct PodPorts {
    agent: Arc<AgentContext>,
    sandbox: String,
}

impl Dial for PodPorts {
    type Error = RuntimeError;

    async fn dial(&self, port: u16) -> Result<Connection, RuntimeError> {
        self.agent.runtime.dial(&self.sandbox, port).await
    }
}

pub(super) async fn port_forward(
    State(agent): State<Arc<AgentContext>>,
    Path((namespace, name)): Path<(String, String)>,
    Extension(streams): Extension<OpenStreams>,
    mut request: Request,
) -> Response {
    let reply: Result<Response, Refusal> = async {
        let query = decode_query(request.uri().query().unwrap_or_default());
        let ports: Vec<&str> = query.iter().filter(|(name, _)| name == "port").map(|(_, value)| value.as_str()).collect();
        let (pod, observed) = observe_pod(&agent, &namespace, &name).await?;
        let Some(sandbox) = observed.ready_sandbox() else {
            let pod = model::identity(&pod);
            return Err(refuse(StatusCode::INTERNAL_SERVER_ERROR, format!("pod not found (\"{}_{}\")", pod.name, pod.namespace)));
        };
        let slot = streams.for_user()?;
        let (response, session) = port_forward::accept(&mut request, &ports)?;
        let ports = PodPorts { agent: Arc::clone(&agent), sandbox: sandbox.id.clone() };
        let path = request.uri().path().to_owned();
        let shutdown = slot.shutdown.clone().cancelled_owned();
        slot.spawn(path, session.serve(ports, shutdown));
        Ok(response.map(|()| Body::empty()))
    }
    .await;
    reply.unwrap_or_else(|refusal| refusal.map(Body::from))
}
