//! PodTemplate, and the pod templates inside other kinds.

use serde_json::Value;
use trireme_schema::json::Json;

use super::{annotations, spec, warnings};
use crate::{
    cells::{self, TableColumn},
    kind::Kind,
    registry::Context,
    validation::Field,
};

pub fn kind() -> Kind {
    let [containers, images] = columns("template");
    let labels =
        cells::column("Pod Labels", "Labels of the pods.", |object| cells::labels(object.at("template.metadata.labels")));
    Kind::new("v1", "PodTemplate")
        .generation(&["template"])
        .delete_returns_object()
        .validate(|object, old, context| {
            if spec_changes(object, old) {
                validate(&object.at("template"), context);
                warnings::about_content(&object.at("template"));
            }
        })
        .columns([cells::name(), containers, images, labels])
}

/// Whether a write needs its spec validated. Finalizers must stay removable, even if the spec was stored under other rules.
pub fn spec_changes(object: &Value, old: Option<&Value>) -> bool {
    old.is_none_or(|old| old.at("metadata.generation") != object.at("metadata.generation"))
}

/// Validates a `PodTemplateSpec`.
pub fn validate(template: &Field, context: &Context) {
    // Kubernetes leaves `metadata` out of these paths.
    let [labels, annotations] = ["labels", "annotations"].map(|name| template.at(name).with(&template.value()["metadata"][name]));
    let spec = template.at("spec");
    labels.labels();
    annotations.annotations();
    annotations::validate(&annotations, &spec, context.gates);
    spec::validate_template(&spec, context.gates);
    annotations::validate_profiles(template);
    spec.at("ephemeralContainers").forbid_because("ephemeral containers not allowed in pod template");
}

/// The containers and images of the template at a path.
pub fn columns(path: &'static str) -> [TableColumn; 2] {
    [("Containers", "name"), ("Images", "image")].map(|(title, field)| {
        cells::column(title, &format!("The {field} of each container in the pod template."), move |object| {
            cells::joined(object.at(path).at("spec.containers").items().iter().map(|container| container[field].text()))
        })
    })
}
