//! Which references may lead into another namespace.

use trireme_schema::json::Json;

use super::conditions::{Fault, fault};
use crate::kinds::{GROUP, Object, Reference};

pub struct Grants<'a>(pub Vec<&'a dyn Object>);

fn allows(grant: &dyn Object, from: &dyn Object, to: &Reference<'_>) -> bool {
    let mut sources = grant.spec()["from"].items().iter();
    let mut targets = grant.spec()["to"].items().iter();
    grant.namespace() == to.key.namespace
        && sources.any(|it| it["group"] == GROUP && it["kind"] == from.kind() && it["namespace"] == from.namespace())
        && targets
            .any(|it| to.is((it["group"].text(), it["kind"].text())) && (it["name"].is_null() || it["name"] == *to.key.name))
}

impl Grants<'_> {
    pub fn check(&self, from: &dyn Object, to: &Reference<'_>) -> Result<(), Fault> {
        if from.namespace() == to.key.namespace || self.0.iter().any(|grant| allows(*grant, from, to)) {
            return Ok(());
        }
        let message =
            format!("no ReferenceGrant in {} allows this reference to the {} {}", to.key.namespace, to.kind, to.key.name);
        Err(fault("RefNotPermitted", message))
    }
}
