//! `serviceaccounts/token`: issues a token that expires, and that can be bound to a pod, a Secret or a node.

use std::sync::LazyLock;

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use trireme_kinds::{
    names::BuiltIn,
    registry::Part,
    status::{Reason, Status},
};
use trireme_primitives::field::FieldError;
use trireme_schema::{
    json::{Json, time_text},
    managed::FieldManager,
    projection::Projection,
    types,
};

use crate::{
    ApiServer,
    access::service_account::{POD_TOKEN_SECONDS, claims},
    admission::node_restriction,
    http::{decode_body, request::ApiRequest, response::ApiResponse},
    objects::{keys, metadata},
    verbs::create::check_namespace,
    write::Write,
};

const GROUP: &str = "authentication.k8s.io";
const API_VERSION: &str = "authentication.k8s.io/v1";
const KIND: &str = "TokenRequest";
const LIFETIME: &str = "spec.expirationSeconds";
const DEFAULT_SECONDS: i64 = 3600;
const EXTENDED_SECONDS: i64 = 365 * 24 * 3600;

/// All that a token needs of an object, which can be large.
static CLAIMED_FIELDS: LazyLock<Projection> = LazyLock::new(|| {
    Projection::new(["metadata.name", "metadata.namespace", "metadata.uid", "spec.serviceAccountName", "spec.nodeName"])
});

/// # Errors
/// 400, 403, 404, 409 for the UID of another object, 422, and errors of the store.
pub async fn create(server: &ApiServer, request: &mut ApiRequest) -> Result<ApiResponse, Status> {
    let mut body = read(server, request)?;
    server.objects.catch_up().await?;
    node_restriction::check_token_request(&server.objects, &server.access, request, &body["spec"]).await?;
    Write::for_request(&server.writer, request)?.admit_document(&mut body).await?;
    body.set_if_zero("spec.audiences", server.access.config().api_audiences.clone());
    let account = find(server, BuiltIn::ServiceAccounts, request.namespace.as_deref(), request.object_name()?)?;
    validate(&body, &account)?;
    let private = private_claims(server, &account, body.at("spec.boundObjectRef"))?;
    let asked = body.at(LIFETIME).int();
    if let Some(limit) = server.access.config().service_accounts.lifetime_limit_seconds.filter(|limit| asked > *limit) {
        request.warnings.push(format!("requested expiration of {asked} seconds shortened to {limit} seconds"));
        body.set(LIFETIME, limit);
    }
    let now = server.objects.now();
    let id = server.objects.new_uid().to_string();
    let token = server.access.sign_token(all_claims(server, &body, private, &id, now)).await?;
    request.context.audit.annotate("authentication.kubernetes.io/issued-credential-id", &claims::credential_id(&id));
    for path in ["metadata.name", "metadata.namespace", "metadata.uid"].iter() {
        body.copy_from(&account, path);
    }
    body.set("metadata.creationTimestamp", time_text(now));
    let expiry = now + SignedDuration::from_secs(body.at(LIFETIME).int());
    body.set("status", json!({ "token": token, "expirationTimestamp": time_text(expiry) }));
    Ok(ApiResponse::Value { code: 201, value: body })
}

/// The TokenRequest in the body, with its default lifetime.
fn read(server: &ApiServer, request: &ApiRequest) -> Result<Value, Status> {
    let write = Write::for_request(&server.writer, request)?;
    let mut body = decode_body::document(request, API_VERSION, KIND)?;
    check_namespace(&mut body, request.namespace.as_deref())?;
    body.set_default(LIFETIME, DEFAULT_SECONDS);
    let object_type = &types::of_kind(API_VERSION, KIND).unwrap_or_default();
    FieldManager { subresource: "token", api_version: API_VERSION, kind: KIND, object_type, ..write.field_manager(Part::Main) }
        .update(None, &mut body);
    Ok(body)
}

fn validate(body: &Value, account: &Value) -> Result<(), Status> {
    let other =
        |field| Some(metadata::text(body, field)).filter(|given| !given.is_empty() && *given != metadata::text(account, field));
    let name = metadata::name(account);
    let uid = metadata::text(account, "uid");
    if let Some(given) = other("name") {
        let error = FieldError::invalid("metadata.name", given, "must match the service account name if specified");
        return Err(Status::invalid_kind(GROUP, KIND, name, &[error]));
    }
    if let Some(given) = other("uid") {
        let why = format!("the UID in the token request ({given}) does not match the UID of the service account ({uid})");
        return Err(conflict(&format!("{KIND}.{GROUP}"), name, &why));
    }
    let why = match body.at(LIFETIME).int() {
        ..600 => "may not specify a duration less than 10 minutes",
        600..=0x1_0000_0000 => return Ok(()),
        _ => "may not specify a duration larger than 2^32 seconds",
    };
    Err(Status::invalid_kind(GROUP, KIND, "", &[FieldError::invalid(LIFETIME, body.at(LIFETIME).int(), why)]))
}

fn private_claims(server: &ApiServer, account: &Value, reference: &Value) -> Result<Value, Status> {
    let mut private = claims::of_account(account);
    if reference.is_null() {
        return Ok(private);
    }
    let (claim, object) = find_bound_object(server, metadata::text(account, "namespace"), reference)?;
    if claim == "pod" && object.at("spec.serviceAccountName") != account.at("metadata.name") {
        return Err(Status::bad_request(format!(
            "cannot bind token for serviceaccount {:?} to pod running with different serviceaccount name.",
            metadata::name(account)
        )));
    }
    if let Some(uid) = reference["uid"].as_str().filter(|uid| *uid != metadata::text(&object, "uid")) {
        let why = format!(
            "the UID in the bound object reference ({uid}) does not match the UID in record. The object might have been deleted \
             and then recreated"
        );
        return Err(conflict(reference["kind"].text(), metadata::name(&object), &why));
    }
    private.set(claim, claims::reference(&object));
    if let Some(name) = object.at("spec.nodeName").as_str() {
        let node = find(server, BuiltIn::Nodes, None, name);
        private.set("node", node.map_or_else(|_| json!({ "name": name }), |node| claims::reference(&node)));
    }
    Ok(private)
}

/// The object, and the name of its claim.
fn find_bound_object(server: &ApiServer, namespace: &str, reference: &Value) -> Result<(&'static str, Value), Status> {
    let api_version = reference["apiVersion"].text();
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let (claim, resource, namespace) = match (group, reference["kind"].text()) {
        ("", "Pod") => ("pod", BuiltIn::Pods, Some(namespace)),
        ("", "Secret") => ("secret", BuiltIn::Secrets, Some(namespace)),
        ("", "Node") => ("node", BuiltIn::Nodes, None),
        (_, kind) => {
            return Err(Status::bad_request(format!("cannot bind token to object of type {group}/{version}, Kind={kind}")));
        }
    };
    let name = reference["name"].as_str().ok_or_else(|| Status::bad_request("Name parameter required."))?;
    Ok((claim, find(server, resource, namespace, name)?))
}

fn all_claims(server: &ApiServer, body: &Value, mut private: Value, id: &str, now: Timestamp) -> Value {
    let config = &server.access.config().service_accounts;
    let audiences = body.at("spec.audiences");
    let now = now.as_second();
    let is_for_api = audiences.texts().all(|audience| server.access.config().api_audiences.iter().any(|own| own == audience));
    let mut seconds = body.at(LIFETIME).int();
    // The response has the short lifetime, so the node still renews the token every hour.
    if config.extends_pod_tokens && seconds == POD_TOKEN_SECONDS && private.has("pod") && is_for_api {
        private.set("warnafter", now + seconds);
        seconds = EXTENDED_SECONDS;
    }
    json!({
        "iss": config.issuer, "sub": claims::user(&private, None).name, "aud": audiences, "jti": id,
        "iat": now, "nbf": now, "exp": now + seconds, claims::PRIVATE: private,
    })
}

fn find(server: &ApiServer, resource: BuiltIn, namespace: Option<&str>, name: &str) -> Result<Value, Status> {
    let resource = server.objects.resource(resource).ok_or_else(Status::unknown_path)?;
    let object = server.objects.cache(resource)?.object(&keys::object_path(namespace, name));
    object.and_then(|object| CLAIMED_FIELDS.parse(&object.json).ok()).ok_or_else(|| Status::not_found(resource, name))
}

fn conflict(kind: &str, name: &str, why: &str) -> Status {
    Status::new(409, Reason::Conflict, format!("Operation cannot be fulfilled on {kind} {name:?}: {why}"))
}
