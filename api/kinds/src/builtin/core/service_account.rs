//! ServiceAccount: an identity for pods.

use serde_json::Value;
use trireme_schema::json::Json;

use crate::{cells, kind::Kind};

const ENFORCE_MOUNTABLE: &str = "kubernetes.io/enforce-mountable-secrets";

pub fn kind() -> Kind {
    Kind::new("v1", "ServiceAccount")
        .delete_returns_object()
        .prepare_create(|account, _| keep_only_secret_names(account))
        .prepare_update(|account, _, _| keep_only_secret_names(account))
        .validate(|account, old, _| {
            let annotation = account.at("metadata.annotations").key(ENFORCE_MOUNTABLE);
            if !annotation.is_null() && old.is_none_or(|old| old.at("metadata.annotations")[ENFORCE_MOUNTABLE].is_null()) {
                annotation.warn("deprecated in v1.32+; prefer separate namespaces to isolate access to mounted secrets");
            }
        })
        .columns([cells::name(), cells::age()])
}

/// A reference must not lead to another namespace.
fn keep_only_secret_names(account: &mut Value) {
    let references = account.items_mut("secrets").iter_mut().filter_map(Value::as_object_mut);
    for reference in references {
        reference.retain(|field, _| field == "name");
    }
}
