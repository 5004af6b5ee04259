//! Passes `exec`, `attach`, `portforward` and `proxy` through webhooks and policies. Their object is the options in the query.

use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use trireme_kinds::status::Status;
use trireme_schema::{
    json::Json,
    normalize::normalize,
    types::{self, Scalar, Type},
};

use crate::{
    ApiServer,
    admission::dynamic::{Operation, Options, Request},
    http::{stream_request::StreamRequest, warnings::Warnings},
    outbound::proxy::forward::clean_path,
    query::{Query, percent_encode},
};

/// Changes the request as the mutations say.
///
/// # Errors
/// The refusal of a webhook or a policy.
pub async fn admit(server: &ApiServer, stream: &mut StreamRequest, warnings: &Warnings) -> Result<(), Status> {
    let subresource = stream.path.subresource.as_deref().unwrap_or_default();
    if subresource == "log" {
        return Ok(());
    }
    server.objects.catch_up().await?;
    let request = Request {
        context: &stream.context,
        resource: &stream.resource,
        subresource,
        namespace: stream.path.namespace.as_deref(),
        name: stream.name(),
        operation: Operation::Connect,
        options: Options::None,
        is_dry_run: false,
        warnings: Some(warnings),
        webhook_results: None,
    };
    let dynamic = server.writer.admission().dynamic();
    if !dynamic.concerns(&request) {
        return Ok(());
    }
    let sent = read(request.kind_in(&stream.resource)[2], stream)?;
    let mut options = sent.clone();
    dynamic.admit_outside_plan(&request, &mut options).await?;
    if options != sent && subresource == "proxy" {
        stream.path.rest = options["path"].text().split('/').map(percent_encode).collect::<Vec<_>>().join("/");
    } else if options != sent {
        stream.query = to_query(&options);
    }
    Ok(())
}

fn read(kind: &str, stream: &StreamRequest) -> Result<Value, Status> {
    let options_type = types::of_kind("v1", kind).unwrap_or_default();
    let query = &stream.query;
    let mut options = json!({ "kind": kind, "apiVersion": "v1" });
    for name in ["stdin", "stdout", "stderr", "tty", "container", "command", "ports", "path"] {
        let value = match (name, options_type.child(name)) {
            (_, None) => continue,
            ("path", _) => json!(percent_decode_str(&clean_path(&stream.path.rest)).decode_utf8_lossy()),
            ("command", _) => query.all(name).collect(),
            ("ports", _) => {
                query.all(name).flat_map(|list| list.split(',')).filter_map(|port| port.parse::<i32>().ok()).collect()
            }
            (_, Some(Type::Scalar(Scalar::Bool))) => json!(query.flag(name)),
            _ => json!(query.get(name)),
        };
        options.set(name, value);
    }
    normalize(&options_type, &mut options).map_err(|why| Status::bad_request(why.to_string()))?;
    Ok(options)
}

fn to_query(options: &Value) -> Query {
    let mut pairs = Vec::new();
    for (name, value) in options.entries().filter(|(_, value)| !value.is_zero()) {
        for item in value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice) {
            let text = item.as_str().map_or_else(|| item.to_string(), percent_encode);
            pairs.push(format!("{name}={text}"));
        }
    }
    Query::parse(Some(&pairs.join("&")))
}
