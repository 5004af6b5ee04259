//! The last authorizer: it sends a SubjectAccessReview to a webhook.

use jiff::Timestamp;
use serde_json::{Value, json};
use trireme_kinds::status::Status;
use trireme_primitives::selector::{FieldSelector, LabelSelector, Operator};
use trireme_schema::json::Json;

use super::{Attributes, Decision, decision::Reason};
use crate::{
    caller::user::{ANONYMOUS, UserInfo},
    expiring_cache::{Digest, digest},
    outbound::webhook::{
        review::{Asker, ReviewError, ReviewStatus, ReviewWebhook},
        review_status::AccessStatus,
    },
};

/// Longer selectors are left out, like malformed ones. That only makes the request look broader than it is.
const SELECTOR_LIMIT_BYTES: usize = 10_000;

pub async fn authorize(
    webhook: &ReviewWebhook<AccessStatus>,
    user: &UserInfo,
    asked: &Attributes<'_>,
    now: Timestamp,
) -> Decision {
    let asker = if user.name == ANONYMOUS { Asker::Anonymous } else { Asker::Authenticated };
    let status = match webhook.ask(key(user, asked), asker, now, || review(&webhook.settings.version, user, asked)).await {
        Ok(status) => status,
        Err(ReviewError::Busy) => return Decision::Failed(Status::too_many_requests("the authorization webhook is busy", 1)),
        Err(ReviewError::Failed) => return Decision::Failed(Status::internal("the authorization webhook failed")),
    };
    let reason = status.reason.clone().unwrap_or_default();
    match status.denied {
        _ if status.is_accepted() => Decision::Allow(Reason::Text(reason)),
        Some(true) => Decision::Deny(reason),
        _ => Decision::NoOpinion(reason),
    }
}

/// `Debug` covers every field and quotes every text, so different requests have different keys.
fn key(user: &UserInfo, asked: &Attributes<'_>) -> Digest {
    digest(format!("{user:?}{asked:?}").as_bytes())
}

fn review(version: &str, user: &UserInfo, asked: &Attributes<'_>) -> Value {
    let groups = if version == "v1beta1" { "group" } else { "groups" };
    let mut spec = without_empty(json!({ "user": user.name, "uid": user.uid, groups: user.groups, "extra": user.extra }));
    match asked.url {
        Some(url) => spec.set("nonResourceAttributes", json!({ "path": url, "verb": asked.verb })),
        None => spec.set("resourceAttributes", resource_attributes(asked)),
    }
    json!({ "apiVersion": format!("authorization.k8s.io/{version}"), "kind": "SubjectAccessReview", "spec": spec })
}

fn resource_attributes(asked: &Attributes<'_>) -> Value {
    without_empty(json!({
        "verb": asked.verb,
        "group": asked.group,
        "version": asked.version,
        "resource": asked.resource,
        "subresource": asked.subresource,
        "namespace": asked.namespace,
        "name": asked.name,
        "fieldSelector": selector_attributes(asked.field_selector, field_requirements),
        "labelSelector": selector_attributes(asked.label_selector, label_requirements),
    }))
}

fn field_requirements(text: &str) -> Option<Value> {
    let selector = FieldSelector::parse(text).ok()?;
    let all = selector.requirements().iter();
    Some(
        all.map(|one| json!({ "key": one.field, "operator": if one.negated { "NotIn" } else { "In" }, "values": [one.value] }))
            .collect(),
    )
}

fn label_requirements(text: &str) -> Option<Value> {
    let selector = LabelSelector::parse(text).ok()?;
    let all = selector.requirements().iter().filter_map(|one| {
        let operator = match one.operator {
            Operator::Equals | Operator::DoubleEquals | Operator::In => "In",
            Operator::NotEquals | Operator::NotIn => "NotIn",
            Operator::Exists => "Exists",
            Operator::DoesNotExist => "DoesNotExist",
            Operator::GreaterThan | Operator::LessThan => return None,
        };
        Some(without_empty(json!({ "key": one.key, "operator": operator, "values": one.values })))
    });
    Some(all.collect())
}

fn without_empty(mut object: Value) -> Value {
    if let Value::Object(fields) = &mut object {
        fields.retain(|_, value| !value.is_zero());
    }
    object
}

fn selector_attributes(text: &str, requirements: fn(&str) -> Option<Value>) -> Value {
    without_empty(json!({ "requirements": (text.len() <= SELECTOR_LIMIT_BYTES).then(|| requirements(text)) }))
}
