//! Warns at once about what the built-in gateway cannot follow in an Ingress or an IngressClass. It refuses nothing, because the
//! same manifests must stay valid for other controllers.

use std::collections::BTreeSet;

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    names::BuiltIn,
    registry::{Part, Resource},
    status::Status,
};
use trireme_schema::json::Json;

use super::{
    plan_error::PlanError,
    plugin::{Draft, Plugin, WriteRequest},
};
use crate::objects::Objects;

/// An annotation names a ConfigMap, which names a Service, which is an alias of another.
const MAX_ROUNDS: usize = 4;

/// Gets the object to review, followed by others that it may refer to.
pub type IngressReviewer = fn(&[Value]) -> IngressReview;

pub struct IngressReview {
    pub warnings: Vec<String>,
    /// The objects that the reviewer has looked for, by kind and `namespace/name`.
    pub references: Vec<(&'static str, String)>,
}

pub struct IngressWarnings(pub Option<IngressReviewer>);

#[async_trait]
impl Plugin for IngressWarnings {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Ingresses) || resource.is(BuiltIn::IngressClasses)
    }

    async fn review(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), PlanError> {
        let Some(reviewer) = self.0 else { return Ok(()) };
        if draft.part == Part::Status {
            return Ok(());
        }
        let mut known = vec![with_kind(draft.object.clone(), &write.target.resource.kind)];
        // One manifest often has the Ingress and what it refers to.
        write.objects.catch_up().await?;
        if write.target.resource.is(BuiltIn::Ingresses) {
            let annotated = draft.object.at("metadata.annotations")["kubernetes.io/ingress.class"].as_str();
            let class = annotated.unwrap_or(draft.object.at("spec.ingressClassName").text());
            known.extend(find(write.objects, "IngressClass", class));
        }
        let mut asked = BTreeSet::new();
        for round in 1..=MAX_ROUNDS {
            // It compiles regular expressions and reads keys.
            let reviewing = trireme_system::spawn_blocking(move || (reviewer(&known), known));
            let review;
            (review, known) = reviewing.await.map_err(Status::internal_error)?;
            let count = known.len();
            let new = review.references.into_iter().filter(|reference| asked.insert(reference.clone()));
            known.extend(new.filter_map(|(kind, path)| find(write.objects, kind, &path)));
            if known.len() == count || round == MAX_ROUNDS {
                draft.warnings.extend(review.warnings);
                break;
            }
        }
        Ok(())
    }
}

fn find(objects: &Objects, kind: &str, path: &str) -> Option<Value> {
    let resource = match kind {
        "IngressClass" => BuiltIn::IngressClasses,
        "Service" => BuiltIn::Services,
        "Secret" => BuiltIn::Secrets,
        "ConfigMap" => BuiltIn::ConfigMaps,
        _ => return None,
    };
    Some(with_kind(objects.cached(resource, path)?.value(), kind))
}

fn with_kind(mut object: Value, kind: &str) -> Value {
    object["kind"] = kind.into();
    object
}
