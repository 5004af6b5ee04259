//! DeviceClass: a selection of devices that claims can name.

use serde_json::Value;

use super::shared::{self, LIST_LIMIT, validate_list};
use crate::{
    kind::Kind,
    registry::Context,
    validation::{Field, resources},
};

pub fn kind() -> Kind {
    shared::kind("resource.k8s.io/v1", "DeviceClass").generation(&["spec"]).validate(validate)
}

fn validate(class: &Field, _: Option<&Value>, _: &Context) {
    validate_list(&class.at("spec.selectors"), LIST_LIMIT, shared::validate_selector);
    validate_list(&class.at("spec.config"), LIST_LIMIT, shared::validate_configuration);
    if let Some(name) = class.given("spec.extendedResourceName").filter(|name| !resources::is_extended(name.text())) {
        name.invalid("must be a valid extended resource name");
    }
}
