//! Each default in a schema must be a valid value of that schema.

use serde_json::{Value, json};
use trireme_primitives::field_paths::shortened;
use trireme_schema::{json::Json, normalize::normalize};

use crate::{
    custom::schema::{Evaluation, IMPLICIT_FIELDS, OBJECT_META, Origin, Schema, validate_resource},
    validation::{Field, Findings},
};

/// For a schema in an implicit field: makes the part of the resource that holds a value of it.
type Surround<'a> = Option<&'a dyn Fn(Value) -> Value>;

/// All defaults share the budgets of one object.
struct Walk {
    rules: Evaluation,
    steps: usize,
}

pub fn validate(root: &Field, compiled: &Schema) {
    Walk { rules: Evaluation::strict(), steps: 0 }.schema(root, compiled, None);
}

impl Walk {
    /// Like Kubernetes, this skips the defaults below `additionalProperties`.
    fn schema(&mut self, source: &Field, schema: &Schema, surround: Surround) {
        if let Some(default) = source.given("default") {
            self.default(&default, schema, surround);
        }
        let outer = surround.unwrap_or(&std::convert::identity);
        if let Some(items) = &schema.items {
            self.schema(&source.at("items"), items, surround.and(Some(&|item| outer(vec![item].into()))));
        }
        for (name, property) in &schema.properties {
            let is_implicit = surround.is_some() || schema.is_resource && IMPLICIT_FIELDS.contains(&&**name);
            // No valid key in metadata is that long.
            let inner = |value: Value| outer(Value::from_iter([(shortened(name, 512), value)]));
            self.schema(&source.at("properties").key(name), property, is_implicit.then_some(&inner));
        }
    }

    fn default(&mut self, default: &Field, schema: &Schema, surround: Surround) {
        let is_well_formed = match surround {
            Some(surround) => {
                let checked = check_implicit(&surround(default.value().clone()));
                checked.inspect_err(|why| default.invalid(format!("must result in valid metadata: {why}"))).is_ok()
            }
            None => validate_fields(default, schema),
        };
        if is_well_formed
            && default.passes(|| schema.validate_values(default, None, &mut self.steps))
            && default.passes(|| self.rules.run(schema, default, Some(default)))
        {
            self.rules.run(schema, default, None);
        }
    }
}

/// Returns whether the resources in a default are valid.
fn validate_fields(default: &Field, schema: &Schema) -> bool {
    let mut decoded = default.value().clone();
    let Ok(unknown) = schema.decode(&mut decoded, Origin::Default).map_err(|why| default.invalid(why.to_string())) else {
        return false;
    };
    if !unknown.is_empty() {
        default.invalid("must not have unknown fields");
    }
    default.passes(|| {
        if schema.is_resource && decoded.is_object() {
            validate_resource(&default.with(&decoded));
        }
        schema.validate_embedded(&default.with(&decoded));
    })
}

fn check_implicit(part: &Value) -> Result<(), String> {
    let mut resource = json!({ "apiVersion": "v1", "kind": "Example" });
    for (name, _) in part.entries() {
        resource.copy_from(part, name);
    }
    normalize(&OBJECT_META, resource.place("metadata")).map_err(|error| error.0)?;
    let findings = Findings::default();
    validate_resource(&findings.root(&resource));
    findings.into_result().map(drop).map_err(|errors| errors.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
}
