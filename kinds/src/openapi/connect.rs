//! The operations of subresources that connect the client with another server: `exec`, `portforward`, `proxy` and the like.

use super::operation::{Operation, capitalized};
use crate::registry::{Scope, Subresource};

const STREAMS: &[&str] = &["container", "stderr", "stdin", "stdout", "tty"];
const COMMAND: &[&str] = &["command", "container", "stderr", "stdin", "stdout", "tty"];
/// The proxies' only option. It also is a parameter of the second path.
const PATH: &[&str] = &["path"];

/// The kinds of options that a client gives in the query, and their names there.
const OPTIONS: &[(&str, &[&str])] = &[
    ("NodeProxyOptions", PATH),
    ("PodAttachOptions", STREAMS),
    ("PodExecOptions", COMMAND),
    ("PodPortForwardOptions", &["ports"]),
    ("PodProxyOptions", PATH),
    ("ServiceProxyOptions", PATH),
];

/// The operations of a subresource, by what follows its path. Empty if it does not connect to another server.
pub(super) fn operations(
    subresource: &Subresource,
    prefix: &str,
    scope: Scope,
    kind: &str,
    gvk: &serde_json::Value,
) -> Vec<(&'static str, Vec<Operation>)> {
    let Some((_, query)) = OPTIONS.iter().find(|(options, _)| *options == subresource.kind) else { return Vec::new() };
    let is_proxy = *query == PATH;
    let methods: &[&str] =
        if is_proxy { &["delete", "get", "head", "options", "patch", "post", "put"] } else { &["get", "post"] };
    let paths: &[(&str, &str)] = if is_proxy { &[("", ""), ("/{path}", "WithPath")] } else { &[("", "")] };
    let scope = if scope == Scope::Namespaced { "Namespaced" } else { "" };
    let suffix = capitalized(&subresource.name);
    let of_path = |path_suffix: &str| {
        let operation = |method: &&'static str| Operation {
            method,
            id: format!("connect{prefix}{}{scope}{kind}{suffix}{path_suffix}", capitalized(method)),
            description: format!("connect {} requests to {} of {kind}", method.to_uppercase(), subresource.name),
            action: "connect",
            query,
            body: None,
            responses: vec![(200, None)],
            gvk: gvk.clone(),
        };
        methods.iter().map(operation).collect()
    };
    paths.iter().map(|(path, path_suffix)| (*path, of_path(path_suffix))).collect()
}
