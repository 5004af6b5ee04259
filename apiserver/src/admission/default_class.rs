//! Gives a new claim or Ingress without a class the default one (Kubernetes' DefaultStorageClass and DefaultIngressClass admission
//! plugins).

use std::cmp::Reverse;

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    builtin::storage::{claim_spec, classes},
    registry::Resource,
    status::Status,
};
use trireme_schema::json::Json;

use super::plugin::{Draft, Plugin};
use crate::{metadata, store_error::status_of, write::Write};

pub struct DefaultClass {
    /// Group and plural.
    objects: (&'static str, &'static str),
    classes: (&'static str, &'static str),
    field: &'static str,
    /// The predecessor of the field.
    annotation: &'static str,
    /// The annotations that make a class the default.
    marks: &'static [&'static str],
}

pub static OF_CLAIMS: DefaultClass = DefaultClass {
    objects: ("", "persistentvolumeclaims"),
    classes: ("storage.k8s.io", "storageclasses"),
    field: "spec.storageClassName",
    annotation: claim_spec::CLASS_ANNOTATION,
    marks: classes::DEFAULT_ANNOTATIONS,
};

pub static OF_INGRESSES: DefaultClass = DefaultClass {
    objects: ("networking.k8s.io", "ingresses"),
    classes: ("networking.k8s.io", "ingressclasses"),
    field: "spec.ingressClassName",
    annotation: "kubernetes.io/ingress.class",
    marks: &["ingressclass.kubernetes.io/is-default-class"],
};

#[async_trait]
impl Plugin for DefaultClass {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(self.objects.0, self.objects.1)
    }

    async fn mutate(&self, Write { server, .. }: &Write<'_>, Draft { object, old, .. }: &mut Draft<'_>) -> Result<(), Status> {
        if old.is_some() || object.has(self.field) || object.at("metadata.annotations").get(self.annotation).is_some() {
            return Ok(());
        }
        // One manifest often has both the class and the object.
        server.caches.read_barrier(&server.read_barrier).await.map_err(|error| status_of(&error))?;
        let classes = server.all_cached(self.classes.0, self.classes.1, None).into_iter().map(|class| class.value());
        let is_default = |class: &Value| self.marks.iter().any(|mark| class.at("metadata.annotations")[mark] == "true");
        // The newest wins, and then the first by name.
        if let Some(class) = classes.filter(is_default).min_by_key(|class| Reverse(class.at("metadata.creationTimestamp").time()))
        {
            object.set(self.field, metadata::name(&class));
        }
        Ok(())
    }
}
