//! `pods/exec`, `pods/attach` and `pods/portforward`: the API server checks the request, and connects the client with the agent
//! of the pod's node. It does not understand what they say to each other.

use http::{HeaderMap, HeaderName, Request, Response, header};
use trireme_kinds::status::Status;

use super::{
    handler::authorize_create,
    pod::{choose_container, node_name, read},
};
use crate::{
    ApiServer,
    http::{
        body::{ResponseBody, empty},
        stream_request::StreamRequest,
        upgrade,
    },
    query::{Query, percent_encode},
};

/// The headers of the client that the agent gets. Without `Origin`, the agent takes it for a client outside of a browser.
const FORWARDED_HEADERS: [HeaderName; 7] = [
    header::CONNECTION,
    header::UPGRADE,
    header::SEC_WEBSOCKET_KEY,
    header::SEC_WEBSOCKET_VERSION,
    header::SEC_WEBSOCKET_PROTOCOL,
    header::SEC_WEBSOCKET_EXTENSIONS,
    HeaderName::from_static("x-stream-protocol-version"),
];

/// The options in the query of a client, and their names in the API of node agents.
const STREAMS: [(&str, &str); 4] = [("stdin", "input"), ("stdout", "output"), ("stderr", "error"), ("tty", "tty")];

/// Runs a command in a container.
///
/// # Errors
/// The errors of [`connect`], and 400 for an unknown container.
pub async fn exec(server: &ApiServer, request: StreamRequest) -> Result<Response<ResponseBody>, Status> {
    let mut options = streams(&request.query);
    options.extend(request.query.all("command").map(|part| format!("command={}", percent_encode(part))));
    connect(server, request, Endpoint::Container("exec"), &options).await
}

/// Connects the client with the main process of a container.
///
/// # Errors
/// The same.
pub async fn attach(server: &ApiServer, request: StreamRequest) -> Result<Response<ResponseBody>, Status> {
    let options = streams(&request.query);
    connect(server, request, Endpoint::Container("attach"), &options).await
}

/// Forwards connections to ports of a pod.
///
/// # Errors
/// The errors of [`connect`].
pub async fn port_forward(server: &ApiServer, request: StreamRequest) -> Result<Response<ResponseBody>, Status> {
    let ports: Vec<&str> = request.query.all("ports").flat_map(|list| list.split(',')).collect();
    if let Some(invalid) = ports.iter().find(|text| !is_port(text)) {
        return Err(Status::bad_request(format!("strconv.ParseInt: parsing \"{invalid}\": invalid syntax")));
    }
    let options = if ports.is_empty() { Vec::new() } else { vec![format!("port={}", ports.join(","))] };
    connect(server, request, Endpoint::Pod("portForward"), &options).await
}

fn streams(query: &Query) -> Vec<String> {
    STREAMS.iter().filter(|(name, _)| query.flag(name)).map(|(_, name)| format!("{name}=1")).collect()
}

/// What a path of the agent is about.
enum Endpoint {
    Container(&'static str),
    Pod(&'static str),
}

/// Sends the request to the agent of the pod's node, and connects the client with it.
///
/// # Errors
/// 400 for a request that is no upgrade and for a pod without a node, 403, 404 for an unknown pod, 500 when the server cannot
/// connect to the agent.
async fn connect(
    server: &ApiServer,
    mut request: StreamRequest,
    endpoint: Endpoint,
    options: &[String],
) -> Result<Response<ResponseBody>, Status> {
    request.refuse_dry_run()?;
    authorize_create(server, &request).await?;
    let name = request.name().to_owned();
    let pod = read(server, &request, &name).await?;
    let mut path = format!("{}/{}", percent_encode(request.namespace()), percent_encode(&name));
    path = match endpoint {
        Endpoint::Pod(endpoint) => format!("/{endpoint}/{path}"),
        Endpoint::Container(endpoint) => {
            let container = choose_container(&pod, &name, request.query.non_empty("container"))?;
            format!("/{endpoint}/{path}/{}", percent_encode(&container))
        }
    };
    let node = node_name(&pod);
    if node.is_empty() {
        return Err(Status::bad_request(format!("pod {name} does not have a host assigned")));
    }
    let client = request.take_upgrade().ok_or_else(|| Status::bad_request("Upgrade request required"))?;
    let mut forwarded = Request::new(empty());
    *forwarded.method_mut() = request.parts.method.clone();
    *forwarded.uri_mut() = format!("{path}?{}", options.join("&"))
        .parse()
        .map_err(|_| Status::bad_request("the options are too long for the path of a request"))?;
    *forwarded.headers_mut() = forwarded_headers(&request.parts.headers);
    let response = server
        .outbound
        .node_agent(node)?
        .send(forwarded)
        .await
        .map_err(|error| Status::internal(format!("error dialing backend: {error}")))?;
    upgrade::join(client, response, &server.shutdown)
}

fn forwarded_headers(headers: &HeaderMap) -> HeaderMap {
    let named = |name: &HeaderName| headers.get_all(name).iter().map(|value| (name.clone(), value.clone())).collect::<Vec<_>>();
    FORWARDED_HEADERS.iter().flat_map(named).collect()
}

fn is_port(text: &str) -> bool {
    text.parse::<i32>().is_ok()
}
