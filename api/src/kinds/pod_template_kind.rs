//! PodTemplate: a pod template as an object of its own.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::PodTemplate;
use serde_json::{Value, json};

use super::{
    pod_template::validate_any_template,
    table,
    typed::{Generation, Kind, Quantities},
    workload,
};
use crate::{field::FieldError, registry::Column};

pub struct PodTemplateKind;

impl Kind for PodTemplateKind {
    type Object = PodTemplate;

    const GENERATION: Generation = Generation::Content;
    const QUANTITIES: Quantities = Quantities::Present;

    fn columns() -> Vec<Column> {
        vec![
            table::name_column(),
            table::column("Containers", "string", "Names of the template's containers."),
            table::column("Images", "string", "Images of the template's containers."),
            table::column("Pod Labels", "string", "Labels of the template."),
        ]
    }

    fn default(object: &mut PodTemplate) {
        workload::default_template(object.template.get_or_insert_default());
    }

    fn validate(object: &PodTemplate) -> Vec<FieldError> {
        object.template.iter().flat_map(|template| validate_any_template("template", template)).collect()
    }

    fn row(object: &PodTemplate, _now: Timestamp) -> Vec<Value> {
        let labels = object.template.as_ref().and_then(|template| template.metadata.as_ref()?.labels.as_ref());
        let cells = workload::template_cells(object.template.as_ref(), table::labels(labels));
        [json!(table::name(&object.metadata))].into_iter().chain(cells).collect()
    }
}
