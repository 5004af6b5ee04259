//! Gives a new claim or Ingress without a class the default one (Kubernetes' DefaultStorageClass and DefaultIngressClass
//! admission plugins).

use std::cmp::Reverse;

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    builtin::storage::{claim_spec, classes},
    names::BuiltIn,
    registry::Resource,
    status::Status,
};
use trireme_schema::json::Json;

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::metadata;

pub struct DefaultClass {
    objects: BuiltIn,
    classes: BuiltIn,
    field: &'static str,
    /// The predecessor of the field.
    annotation: &'static str,
    /// The annotations that make a class the default.
    marks: &'static [&'static str],
}

pub const OF_CLAIMS: DefaultClass = DefaultClass {
    objects: BuiltIn::PersistentVolumeClaims,
    classes: BuiltIn::StorageClasses,
    field: "spec.storageClassName",
    annotation: claim_spec::CLASS_ANNOTATION,
    marks: classes::DEFAULT_ANNOTATIONS,
};

pub const OF_INGRESSES: DefaultClass = DefaultClass {
    objects: BuiltIn::Ingresses,
    classes: BuiltIn::IngressClasses,
    field: "spec.ingressClassName",
    annotation: "kubernetes.io/ingress.class",
    marks: &["ingressclass.kubernetes.io/is-default-class"],
};

#[async_trait]
impl Plugin for DefaultClass {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(self.objects)
    }

    async fn mutate(
        &self,
        WriteRequest { objects, .. }: &WriteRequest<'_>,
        Draft { object, old, .. }: &mut Draft<'_>,
    ) -> Result<(), Status> {
        if old.is_some() || object.has(self.field) || object.at("metadata.annotations").get(self.annotation).is_some() {
            return Ok(());
        }
        // One manifest often has both the class and the object.
        objects.catch_up().await?;
        let classes = objects.all_cached(self.classes, None).into_iter().map(|class| class.value());
        let is_default = |class: &Value| self.marks.iter().any(|mark| class.at("metadata.annotations")[mark] == "true");
        // The newest wins, and then the first by name.
        if let Some(class) = classes.filter(is_default).min_by_key(|class| Reverse(class.at("metadata.creationTimestamp").time()))
        {
            object.set(self.field, metadata::name(&class));
        }
        Ok(())
    }
}
