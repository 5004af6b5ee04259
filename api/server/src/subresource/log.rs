//! `pods/log`: the API server gets the log of a container from the agent of the pod's node.

use std::io;

use futures::TryStreamExt;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, header};
use http_body_util::BodyExt;
use serde_json::Value;
use tokio_util::{io::StreamReader, sync::CancellationToken};
use trireme_kinds::status::Status;
use trireme_primitives::field::FieldError;
use trireme_transport::streams::output;

use super::pod::{choose_container, node_name, read};
use crate::{
    ApiServer,
    http::{
        body,
        body::{ResponseBody, read_start},
        stream_request::{ClientUpgrade, StreamRequest},
    },
    query::{Query, percent_encode},
};

/// The query parameters that are sent to the agent.
const FORWARDED_PARAMETERS: &[&str] =
    &["follow", "previous", "tailLines", "sinceSeconds", "sinceTime", "timestamps", "limitBytes", "stream"];

/// Streams the log of one container.
///
/// # Errors
/// 400 for an invalid container and for one that has not started, 404 for an unknown pod, 422 for invalid options, 500 when the
/// server cannot connect to the agent.
pub async fn log(server: &ApiServer, mut request: StreamRequest) -> Result<Response<ResponseBody>, Status> {
    let name = request.name().to_owned();
    let errors = option_errors(&request.query)?;
    if !errors.is_empty() {
        return Err(Status::invalid_kind("", "PodLogOptions", &name, &errors));
    }
    let pod = read(server, &request, &name).await?;
    let container = choose_container(&pod, &name, request.query.non_empty("container"))?;
    let node = node_name(&pod);
    if node.is_empty() {
        // A pod without a node has no log.
        let mut response = Response::new(body::empty());
        *response.status_mut() = StatusCode::NO_CONTENT;
        return Ok(response);
    }
    let namespace = percent_encode(request.namespace());
    let query = request.query.select(FORWARDED_PARAMETERS);
    let path = format!("/containerLogs/{namespace}/{}/{}?{query}", percent_encode(&name), percent_encode(&container));
    let mut forwarded = Request::new(body::empty());
    *forwarded.uri_mut() = path.parse().map_err(|error| Status::bad_request(format!("invalid options: {error}")))?;
    let agent = server.outbound.node_agent(node)?;
    let reply = agent.send(forwarded).await;
    let reply = reply.map_err(|error| Status::internal(format!("Get \"https://{}{path}\": {error}", agent.address)))?;
    if !reply.status().is_success() {
        let code = reply.status().as_u16();
        let text = read_start(reply.into_body()).await;
        return Err(agent_error(&pod, &name, &container, code, String::from_utf8_lossy(&text).trim()));
    }
    let log = body::received(reply.into_body());
    match request.take_upgrade() {
        Some(client) => Ok(send_over_web_socket(client, &request.parts.headers, log, &server.shutdown)),
        None => {
            let mut response = Response::new(log);
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
            Ok(response)
        }
    }
}

/// For web pages. Sends the log until it ends, the client leaves, or this server shuts down.
fn send_over_web_socket(
    client: ClientUpgrade,
    headers: &HeaderMap,
    log: ResponseBody,
    shutdown: &CancellationToken,
) -> Response<ResponseBody> {
    let (response, session) = match output::accept(headers, client.connection) {
        Ok(accepted) => accepted,
        Err(refusal) => return refusal.map(body::full),
    };
    let sent = async move {
        let _open = client.permit;
        let log = StreamReader::new(log.into_data_stream().map_err(io::Error::other));
        if let Err(error) = session.serve(log).await {
            tracing::debug!(%error, "failed to send a log over WebSocket");
        }
    };
    tokio::spawn(shutdown.clone().run_until_cancelled_owned(sent));
    response.map(|()| body::empty())
}

/// Checks the options (`ValidatePodLogOptions` in Kubernetes).
///
/// # Errors
/// 400 for a number that is none.
fn option_errors(query: &Query) -> Result<Vec<FieldError>, Status> {
    let mut errors = Vec::new();
    for (field, minimum, why) in [
        ("tailLines", 0, "must be greater than or equal to 0"),
        ("limitBytes", 1, "must be greater than 0"),
        ("sinceSeconds", 1, "must be greater than 0"),
    ] {
        if let Some(number) = query.integer(field)?.filter(|number| *number < minimum) {
            errors.push(FieldError::invalid(field, number, why));
        }
    }
    if query.non_empty("sinceSeconds").is_some() && query.non_empty("sinceTime").is_some() {
        errors.push(FieldError::forbidden("", "at most one of `sinceTime` or `sinceSeconds` may be specified"));
    }
    match query.non_empty("stream") {
        None | Some("All") => {}
        Some("Stdout" | "Stderr") if query.non_empty("tailLines").is_none() => {}
        Some("Stdout" | "Stderr") => {
            errors.push(FieldError::forbidden("", "`tailLines` and specific `stream` are mutually exclusive for now"));
        }
        Some(other) => errors.push(FieldError::not_supported("stream", other, &["All", "Stderr", "Stdout"])),
    }
    Ok(errors)
}

/// The error for the client when the agent refuses. For a container that has not started, it has the reason.
fn agent_error(pod: &Value, name: &str, container: &str, code: u16, text: &str) -> Status {
    if let Some(reason) = waiting_reason(pod, container) {
        return Status::bad_request(format!("container \"{container}\" in pod \"{name}\" is waiting to start: {reason}"));
    }
    if let Ok(status) = serde_json::from_str::<Value>(text)
        && let Some(message) = status["message"].as_str()
    {
        return Status::bad_request(message);
    }
    match code {
        400 | 404 => Status::bad_request(text),
        _ => Status::internal(format!("an error on the server (\"{text}\") has prevented the request from succeeding")),
    }
}

fn waiting_reason<'a>(pod: &'a Value, container: &str) -> Option<&'a str> {
    let statuses = ["containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses"];
    let status = statuses
        .iter()
        .filter_map(|list| pod["status"][*list].as_array())
        .flatten()
        .find(|status| status["name"] == container)?;
    status.pointer("/state/waiting/reason").and_then(Value::as_str)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn options_are_checked_as_in_kubernetes() {
        let errors = |query: &str| {
            let errors = option_errors(&Query::parse(Some(query))).expect("numbers");
            errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
        };
        for (query, expected) in [
            ("tailLines=0&limitBytes=1&sinceSeconds=1&stream=All", ""),
            ("tailLines=-1", "tailLines: Invalid value: -1: must be greater than or equal to 0"),
            ("limitBytes=0", "limitBytes: Invalid value: 0: must be greater than 0"),
            ("sinceSeconds=5&sinceTime=x", ": Forbidden: at most one of `sinceTime` or `sinceSeconds` may be specified"),
            ("stream=x", "stream: Unsupported value: \"x\": supported values: \"All\", \"Stderr\", \"Stdout\""),
            ("stream=Stdout&tailLines=1", ": Forbidden: `tailLines` and specific `stream` are mutually exclusive for now"),
        ] {
            assert_eq!(errors(query), expected, "{query}");
        }
    }

    #[test]
    fn the_error_has_the_reason_of_a_waiting_container() {
        let pod = json!({ "status": { "containerStatuses": [{ "name": "a", "state": { "waiting": { "reason": "ContainerCreating" } } }] } });
        let status = agent_error(&pod, "x", "a", 404, "no log");
        assert_eq!(
            (status.code, status.message.as_str()),
            (400, "container \"a\" in pod \"x\" is waiting to start: ContainerCreating")
        );
        assert_eq!(agent_error(&json!({}), "x", "a", 404, "previous terminated container not found").code, 400);
        assert_eq!(agent_error(&json!({}), "x", "a", 500, "boom").code, 500);
    }
}
