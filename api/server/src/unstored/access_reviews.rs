//! Reviews of what a user may do. The responses come from the code that judges real requests.

use std::sync::Arc;

use serde_json::{Value, json};
use trireme_kinds::status::Status;
use trireme_schema::json::Json;
use trireme_transport::identity::NODE_CLIENTS;

use super::reviews::{read, respond};
use crate::{
    ApiServer,
    access::authorization::{
        Attributes, Decision,
        rbac::{Held, describe_missing},
    },
    caller::user::UserInfo,
    http::{request::ApiRequest, response::ApiResponse},
    limits::caller_class::CallerClass,
};

/// A longer list of rules is cut off, and marked as incomplete.
const RULES_LIMIT_BYTES: usize = 1024 * 1024;

/// `kubectl auth can-i --list`
pub async fn rules(server: &ApiServer, request: &mut ApiRequest) -> Result<ApiResponse, Status> {
    let mut review = read(server, request).await?;
    let namespace = review.remove_at("spec.namespace").ok_or_else(|| Status::bad_request("no namespace on request"))?;
    review.set("metadata", json!({}));
    let user = &request.context.user;
    server.access.catch_up_before_refusal(user).await?;
    let mut held = server.access.rbac().held_by(user, namespace.text());
    // All masters list the rules in the same order.
    held.roles.sort_by_cached_key(|(grant, _)| grant.to_string());
    let mut status = list_rules(&held);
    let mut errors = held.missing;
    if CallerClass::for_caller(&request.context) == CallerClass::Nodes {
        status.set("incomplete", true);
        errors.insert("node authorizer does not support user rule resolution".to_owned());
    }
    if server.access.config().authorization_webhook.is_some() {
        status.set("incomplete", true);
        errors.insert("webhook authorizer does not support user rule resolution".to_owned());
    }
    if let Some(errors) = describe_missing(&errors) {
        status.set("evaluationError", errors);
    }
    Ok(respond(review, status))
}

fn list_rules(held: &Held) -> Value {
    let mut status = json!({ "resourceRules": [], "nonResourceRules": [], "incomplete": false });
    let mut size_bytes = 0;
    for rule in held.rules() {
        let listed = rule.to_json();
        size_bytes += listed.to_string().len();
        if size_bytes > RULES_LIMIT_BYTES {
            status.set("incomplete", true);
            break;
        }
        status.push(if rule.urls.is_empty() { "resourceRules" } else { "nonResourceRules" }, listed);
    }
    status
}

/// `kubectl auth can-i`, and the same question about another user.
pub async fn access(server: &ApiServer, request: &mut ApiRequest) -> Result<ApiResponse, Status> {
    let review = read(server, request).await?;
    let spec = &review["spec"];
    let asked = review.at("spec.resourceAttributes");
    let user = if request.resource.kind == "SelfSubjectAccessReview" { request.context.user.clone() } else { subject(spec) };
    let fields = selector(&asked["fieldSelector"], field_requirement);
    let labels = selector(&asked["labelSelector"], label_requirement);
    let attributes = match spec.get("nonResourceAttributes") {
        Some(asked) => Attributes { verb: asked["verb"].text(), url: Some(asked["path"].text()), ..Attributes::default() },
        None => Attributes {
            verb: asked["verb"].text(),
            url: None,
            group: asked["group"].text(),
            version: asked["version"].as_str().unwrap_or("*"),
            resource: asked["resource"].text(),
            subresource: asked["subresource"].text(),
            namespace: asked["namespace"].text(),
            name: asked["name"].text(),
            field_selector: &fields,
            label_selector: &labels,
        },
    };
    if is_master_calling_a_kubelet(&user, &attributes) {
        return Ok(respond(review, json!({ "allowed": true, "reason": "masters may use the API of a kubelet" })));
    }
    let decision = server.access.authorize(&user, &attributes).await;
    let mut status = match &decision {
        // Callers cache decisions, so they must ask another master instead.
        Decision::Failed(status) if status.code != 500 => return Err(status.clone()),
        Decision::Failed(status) => return Ok(respond(review, json!({ "allowed": false, "evaluationError": status.message }))),
        Decision::Deny(_) => json!({ "allowed": false, "denied": true }),
        _ => json!({ "allowed": decision.is_allowed() }),
    };
    if let Some(reason) = Some(decision.reason()).filter(|reason| !reason.is_empty()) {
        status.set("reason", reason);
    }
    Ok(respond(review, status))
}

/// A stock kubelet asks whether its caller may use a subresource of its Node. A role binding would allow that too, but it would
/// also give the masters' certificate permissions in this API, and a node can point that certificate at any address.
fn is_master_calling_a_kubelet(user: &UserInfo, asked: &Attributes<'_>) -> bool {
    const KUBELET_API: [&str; 7] = ["configz", "healthz", "log", "metrics", "pods", "proxy", "stats"];
    user.is_in(NODE_CLIENTS) && asked.group.is_empty() && asked.resource == "nodes" && KUBELET_API.contains(&asked.subresource)
}

fn subject(spec: &Value) -> Arc<UserInfo> {
    let extra = spec["extra"].entries().map(|(key, values)| (key.clone(), owned_texts(values))).collect();
    Arc::new(UserInfo {
        name: spec["user"].text().into(),
        uid: spec["uid"].text().into(),
        groups: owned_texts(&spec["groups"]),
        extra,
    })
}

/// The selector as in a query. Requirements that a query cannot have are left out, which asks about more objects.
fn selector(selector: &Value, format: fn(&Value) -> Option<String>) -> String {
    let requirements = || selector["requirements"].items().iter().filter_map(format).collect::<Vec<_>>().join(",");
    selector["rawSelector"].as_str().map_or_else(requirements, str::to_owned)
}

fn field_requirement(requirement: &Value) -> Option<String> {
    let key = Some(requirement["key"].text()).filter(|key| !key.contains(['\\', ',', '=', '!']))?;
    match (requirement["operator"].text(), requirement["values"].items()) {
        ("In", [value]) => Some(format!("{key}={}", escaped_field_value(value))),
        ("NotIn", [value]) => Some(format!("{key}!={}", escaped_field_value(value))),
        _ => None,
    }
}

fn label_requirement(requirement: &Value) -> Option<String> {
    let key = requirement["key"].text();
    let values = requirement["values"].texts().collect::<Vec<_>>().join(",");
    match requirement["operator"].text() {
        "In" => Some(format!("{key} in ({values})")),
        "NotIn" => Some(format!("{key} notin ({values})")),
        "Exists" => Some(key.to_owned()),
        "DoesNotExist" => Some(format!("!{key}")),
        _ => None,
    }
}

fn owned_texts(list: &Value) -> Vec<String> {
    list.texts().map(str::to_owned).collect()
}

fn escaped_field_value(text: &Value) -> String {
    text.text().replace('\\', r"\\").replace(',', r"\,").replace('=', r"\=")
}
