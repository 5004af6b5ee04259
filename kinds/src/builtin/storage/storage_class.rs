//! StorageClass: how volumes of one class are provisioned.

use serde_json::Value;
use trireme_api::names;
use trireme_schema::json::Json;

use crate::{cells, kind::Kind, registry::Context, validation::Field};

pub fn kind() -> Kind {
    Kind::new("storage.k8s.io/v1", "StorageClass")
        .delete_returns_object()
        .defaults(|class| {
            class.set_default("reclaimPolicy", "Delete");
            class.set_default("volumeBindingMode", "Immediate");
        })
        .validate(validate)
        .columns([cells::name(), cells::text("Provisioner", "provisioner"), cells::age()])
}

fn validate(class: &Field, old: Option<&Value>, _: &Context) {
    class.at("provisioner").required_syntax(|name| names::is_qualified_name(&name.to_lowercase()));
    class.at("volumeBindingMode").one_of(&["Immediate", "WaitForFirstConsumer"]);
    if let Some(old) = old {
        class.immutable(old, &["parameters", "provisioner", "reclaimPolicy", "volumeBindingMode"]);
    }
}
