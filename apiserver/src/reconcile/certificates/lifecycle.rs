//! Approves the client certificates of nodes, reports approved requests that nobody signs, and deletes old requests.

use async_trait::async_trait;
use jiff::Timestamp;
use serde_json::{Value, json};
use trireme_kinds::{registry::Part, status::Status};
use trireme_schema::{
    json::{Json, time_text},
    normalize::decode_base64,
};
use trireme_transport::certificates::Certificate;

use super::{
    requests::{SigningRequest, Visitor, after, visit_all},
    rules::Signer,
};
use crate::{
    ApiServer,
    authorization::Attributes,
    context::RequestContext,
    metadata,
    user::UserInfo,
    verbs::delete::{DeleteOptions, delete_object},
    write::{Target, Write},
};

/// How long a request is kept when it is issued, denied or failed, and how long otherwise.
const KEEP_CLOSED_SECONDS: i64 = 3600;
const KEEP_OPEN_SECONDS: i64 = 24 * 3600;
const REPORT_UNSIGNED_AFTER_SECONDS: i64 = 10;
/// Events expire long before the request does.
const REPORT_INTERVAL_SECONDS: i64 = 600;
const UNSIGNED: &str = "No master has signed this approved request. Start a master with --authority-dir, the folder with the \
                        authority's key. If one has it, see its log.";

pub async fn run(server: &ApiServer, context: &RequestContext) {
    visit_all(server, context, &Lifecycle).await;
}

struct Lifecycle;

#[async_trait]
impl Visitor for Lifecycle {
    async fn visit(&self, request: &SigningRequest<'_>) -> Result<Timestamp, Status> {
        let end = deletion_time(request);
        if end <= request.now {
            return delete(request).await.map(|()| Timestamp::MAX);
        }
        let report_time = request.since("Approved").map(|approved| after(approved, REPORT_UNSIGNED_AFTER_SECONDS));
        let next = match (Signer::of(&request.object).filter(|_| request.is_open()), report_time) {
            (Some(Signer::NodeClient), None) => approve_node(request).await?,
            (Some(_), Some(time)) if request.now < time => time,
            (Some(_), Some(_)) => report_unsigned(request).await.map(|()| after(request.now, REPORT_INTERVAL_SECONDS))?,
            _ => end,
        };
        Ok(next.min(end))
    }
}

fn deletion_time(request: &SigningRequest<'_>) -> Timestamp {
    let kept = |condition, seconds| request.since(condition).map(|time| after(time, seconds));
    let pem = decode_base64(request.object.at("status.certificate").text()).unwrap_or_default();
    let times = [
        request.object.at("status.conditions").is_zero().then(|| after(request.created(), KEEP_OPEN_SECONDS)),
        kept("Approved", if request.is_issued() { KEEP_CLOSED_SECONDS } else { KEEP_OPEN_SECONDS }),
        kept("Denied", KEEP_CLOSED_SECONDS),
        kept("Failed", KEEP_CLOSED_SECONDS),
        request.since("Approved").and_then(|_| Some(Certificate::parse(str::from_utf8(&pem).ok()?).ok()?.not_after)),
    ];
    times.into_iter().flatten().min().unwrap_or(Timestamp::MAX)
}

async fn delete(SigningRequest { write, object, .. }: &SigningRequest<'_>) -> Result<(), Status> {
    let resource_version = Some(metadata::text(object, "resourceVersion").to_owned());
    delete_object(write.clone(), DeleteOptions { resource_version, ..DeleteOptions::default() }).await.map(drop)
}

/// Returns when to try again, because the requester may get the right later.
async fn approve_node(request: &SigningRequest<'_>) -> Result<Timestamp, Status> {
    let Ok(verified) = Signer::NodeClient.accept(&request.object) else { return Ok(Timestamp::MAX) };
    let (user, Write { server, target, .. }) = (requester(&request.object["spec"]), &request.write);
    let renewal = (user.name == verified.common_name()).then_some(("selfnodeclient", "self kubelet"));
    for (subresource, whose) in renewal.into_iter().chain([("nodeclient", "kubelet")]) {
        let (group, resource) = (&target.resource.group, &target.resource.plural);
        let right = Attributes { verb: "create", group, version: "*", resource, subresource, ..Attributes::default() };
        if server.authorize(&user, &right).await.is_allowed() {
            let message = format!("Auto approving {whose} client certificate after SubjectAccessReview.");
            request.add_condition(Part::Approval, ["Approved", "AutoApproved", &message]).await?;
            break;
        }
    }
    Ok(request.retry_time())
}

fn requester(spec: &Value) -> UserInfo {
    let texts = |list: &Value| list.texts().map(str::to_owned).collect::<Vec<_>>();
    UserInfo {
        name: spec["username"].text().to_owned(),
        uid: spec["uid"].text().to_owned(),
        groups: texts(&spec["groups"]),
        extra: spec["extra"].entries().map(|(key, values)| (key.clone(), texts(values))).collect(),
    }
}

/// Records an event. The request stays open, because a signer can still start.
async fn report_unsigned(SigningRequest { write, object, now }: &SigningRequest<'_>) -> Result<(), Status> {
    let (name, uid, now) = (&write.target.name, metadata::text(object, "uid"), time_text(*now));
    tracing::warn!(request = name, "no master has signed an approved certificate request; one must have --authority-dir");
    let Some(resource) = write.server.builtin.get("", "v1", "events").cloned() else { return Ok(()) };
    let target = Target { resource, namespace: Some("default".to_owned()), name: format!("{uid}.not-signed") };
    let event = json!({
        "involvedObject": { "apiVersion": object["apiVersion"], "kind": object["kind"], "name": name, "uid": uid },
        "type": "Warning", "reason": "NotSigned", "message": UNSIGNED, "source": { "component": "certificate-controller" },
        "count": 1, "firstTimestamp": now, "lastTimestamp": now,
    });
    Write { target, ..write.clone() }.create_if_missing(event).await
}
