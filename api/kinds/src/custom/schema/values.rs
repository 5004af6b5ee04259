//! Validates values against the OpenAPI keywords of their schema, with the messages of `k8s.io/kube-openapi`.

use std::{cmp::Ordering, collections::HashSet, fmt::Display};

use serde_json::{Number, Value};
use trireme_primitives::field::{FieldError, FieldErrorKind};
use trireme_schema::{json::Json, path::Path};

use super::model::{Count, INTEGER_OR_STRING, Limits, Schema, whole_number};
use crate::validation::Field;

/// With `allOf` or `required`, the work is the size of the schema times the size of the object. A step is the check of one value.
const STEPS_LIMIT: usize = 10_000_000;
/// How much text is read or copied in one step.
const STEP_BYTES: usize = 4;
const ERRORS_LIMIT: usize = 1000;
/// The path of the whole object in Kubernetes' messages.
pub const ROOT_PATH: &str = "<nil>";

#[derive(Default)]
struct Verdict {
    /// Their paths start at the validated value.
    errors: Vec<FieldError>,
    /// Of the alternatives that fail, the one that has checked the most values explains the failure.
    checked_values: usize,
}

struct Walk {
    verdict: Verdict,
    steps: usize,
}

impl Schema {
    /// `steps` counts the work of the request so far.
    pub fn validate_values(&self, new: &Field, old: Option<&Value>, steps: &mut usize) {
        let mut walk = Walk { verdict: Verdict::default(), steps: *steps };
        walk.value(self, new, old, &Path::Root);
        *steps = walk.steps;
        if walk.steps > STEPS_LIMIT {
            walk.verdict
                .errors
                .insert(0, FieldError::forbidden("", "checking this value against the schema takes too many steps"));
        }
        let mut seen = HashSet::new();
        for error in walk.verdict.errors.into_iter().filter(|error| seen.insert(error.to_string())) {
            new.report(|base| FieldError { path: joined_path(&base, &error.path), ..error });
        }
    }
}

pub fn joined_path(base: &str, rest: &str) -> String {
    match (base, rest) {
        ("", "") => ROOT_PATH.to_owned(),
        ("", path) | (path, "") => path.to_owned(),
        _ => format!("{base}.{rest}"),
    }
}

impl Walk {
    /// Returns whether the steps are within the limit.
    fn spend(&mut self, steps: usize) -> bool {
        self.steps += steps;
        self.steps <= STEPS_LIMIT
    }

    fn report(&mut self, make: impl FnOnce() -> FieldError) {
        if self.verdict.errors.len() < ERRORS_LIMIT && self.spend(1) {
            let error = make();
            self.spend(error.to_string().len() / STEP_BYTES);
            self.verdict.errors.push(error);
        }
    }

    fn invalid(&mut self, path: &Path, value: &Value, why: impl Display) {
        self.report(|| FieldError::invalid(path.to_string(), value.clone(), format!("{path} in body {why}")));
    }

    /// Kubernetes reports some errors without a path or a value.
    fn invalid_somewhere(&mut self, why: impl Display) {
        self.report(|| FieldError::invalid("", "", why.to_string()));
    }

    fn wrong_type(&mut self, path: &Path, expected: &str, found: &str) {
        let why = || format!("{path} in body must be of type {expected}: {found:?}");
        self.report(|| FieldError { kind: FieldErrorKind::TypeInvalid, ..FieldError::invalid(path.to_string(), found, why()) });
    }

    fn value(&mut self, schema: &Schema, value: &Value, old: Option<&Value>, path: &Path) {
        if !self.spend(1) {
            return;
        }
        let limits = schema.limits();
        let errors_before = self.verdict.errors.len();
        self.verdict.checked_values += 1;
        self.value_type(schema, value, path);
        if !value.is_null() {
            self.alternatives(limits, value, path);
        }
        match value {
            Value::String(_) => self.string(limits, value, path),
            Value::Number(number) => self.number(schema, number, path),
            Value::Array(_) => self.list(schema, value, old, path),
            Value::Object(_) => self.object(schema, value, old, path),
            Value::Null | Value::Bool(_) => {}
        }
        self.enumeration(limits, value, path);
        if self.verdict.errors.len() > errors_before && schema.is_unchanged(value, old) {
            self.verdict.errors.truncate(errors_before);
        }
    }

    fn value_type(&mut self, schema: &Schema, value: &Value, path: &Path) {
        let (found, found_format) = match value {
            Value::Null => ("null", None),
            Value::String(_) => ("string", None),
            Value::Array(_) => ("array", None),
            Value::Bool(_) => ("boolean", Some("")),
            Value::Object(_) => ("object", Some("")),
            Value::Number(_) if value.is_i64() || whole_number(value).is_some() => ("integer", Some("int64")),
            Value::Number(_) => ("number", Some("float64")),
        };
        let format = &schema.limits().format;
        match (schema.type_name, found, found_format) {
            ("", ..) | ("number", "integer", _) | (INTEGER_OR_STRING, "integer" | "string", _) => {}
            (expected, ..) if expected == found || value.is_null() && schema.is_nullable => {}
            (.., Some(found_format)) if !format.is_empty() => self.wrong_type(path, format, found_format),
            (expected, ..) => self.wrong_type(path, expected, found),
        }
    }

    fn enumeration(&mut self, limits: &Limits, value: &Value, path: &Path) {
        if limits.enumeration.is_empty() || !self.spend(value.to_string().len() / STEP_BYTES) {
            return;
        }
        if value.is_null() || !limits.enumerated.contains(whole_number(value).as_ref().unwrap_or(value)) {
            self.report(|| {
                let shown = |allowed: &Value| format!("{:?}", allowed.as_str().unwrap_or(&allowed.to_string()));
                let detail = format!("supported values: {}", limits.enumeration.iter().map(shown).collect::<Vec<_>>().join(", "));
                FieldError { kind: FieldErrorKind::NotSupported, path: path.to_string(), value: Some(value.clone()), detail }
            });
        }
    }

    /// Validates a value without reporting anything.
    fn trial(&mut self, schema: &Schema, value: &Value, path: &Path) -> Verdict {
        let outer = std::mem::take(&mut self.verdict);
        self.value(schema, value, None, path);
        std::mem::replace(&mut self.verdict, outer)
    }

    /// The number of schemas that accept a value, up to `enough`. If none does, also the errors of the closest.
    fn count_valid(&mut self, schemas: &[Schema], enough: usize, value: &Value, path: &Path) -> (usize, Vec<FieldError>) {
        let mut valid = 0;
        let mut closest = Verdict::default();
        for schema in schemas {
            match self.trial(schema, value, path) {
                verdict if verdict.errors.is_empty() => valid += 1,
                verdict if verdict.checked_values > closest.checked_values => closest = verdict,
                _ => {}
            }
            if valid == enough {
                break;
            }
        }
        (valid, if valid == 0 { closest.errors } else { Vec::new() })
    }

    fn alternatives(&mut self, limits: &Limits, value: &Value, path: &Path) {
        let fail = |walk: &mut Self, why: &str, causes: Vec<FieldError>| {
            walk.invalid_somewhere(format_args!("\"{path}\" must {why}"));
            for error in causes {
                walk.report(|| error);
            }
        };
        match self.count_valid(&limits.any_of, 1, value, path) {
            (0, causes) if !causes.is_empty() => fail(self, "validate at least one schema (anyOf)", causes),
            _ => {}
        }
        let only_one = "validate one and only one schema (oneOf)";
        match self.count_valid(&limits.one_of, usize::MAX, value, path) {
            (0, causes) if !causes.is_empty() => fail(self, &format!("{only_one}. Found none valid"), causes),
            (valid @ 2.., causes) => fail(self, &format!("{only_one}. Found {valid} valid alternatives"), causes),
            _ => {}
        }
        let mut failed = 0;
        for schema in &limits.all_of {
            let errors_before = self.verdict.errors.len();
            self.value(schema, value, None, path);
            failed += usize::from(self.verdict.errors.len() > errors_before);
        }
        if failed > 0 {
            let none = if failed == limits.all_of.len() { ". None validated" } else { "" };
            fail(self, &format!("validate all the schemas (allOf){none}"), Vec::new());
        }
        if limits.not.as_ref().is_some_and(|schema| self.trial(schema, value, path).errors.is_empty()) {
            fail(self, "not validate the schema (not)", Vec::new());
        }
    }

    fn string(&mut self, limits: &Limits, value: &Value, path: &Path) {
        let text = value.text();
        let length = value.text().chars().count() as u64;
        self.spend(text.len() / STEP_BYTES);
        if let Some(max) = limits.length.max.filter(|max| length > *max) {
            let detail = format!("may not be more than {max} {}", if max == 1 { "byte" } else { "bytes" });
            self.report(|| FieldError { kind: FieldErrorKind::TooLong, path: path.to_string(), value: None, detail });
        } else if length < limits.length.min {
            self.invalid(path, value, format_args!("should be at least {} chars long", limits.length.min));
        } else if let Some(pattern) = limits.pattern.as_ref().filter(|pattern| !self.matches(pattern, text)) {
            self.invalid(path, value, format_args!("should match '{pattern}'"));
        }
        if limits.format_check.is_some_and(|is_valid| !is_valid(text)) {
            self.wrong_type(path, &limits.format, text);
        }
    }

    fn matches(&mut self, pattern: &str, text: &str) -> bool {
        trireme_cel::matches_pattern(pattern, text, |cost| self.spend(cost as usize)) == Some(true)
    }

    fn number(&mut self, schema: &Schema, number: &Number, path: &Path) {
        let limits = schema.limits();
        let value = Value::Number(number.clone());
        let integer = number.as_i64().or_else(|| whole_number(&value)?.as_i64());
        let fits = match (schema.type_name, limits.format.as_str()) {
            (_, "int32") => integer.is_some_and(|integer| i32::try_from(integer).is_ok()),
            (_, "float") => (float(number) as f32).is_finite(),
            (type_name, _) => type_name != "integer" || integer.is_some(),
        };
        if !fits {
            let format = if limits.format.is_empty() { "(default format)" } else { &format!("with format {}", limits.format) };
            self.invalid_somewhere(format_args!("Checked value must be of type {} {format} in {path}", schema.type_name));
        }
        match &limits.multiple_of {
            Some(factor) if float(factor) <= 0.0 => self.report(|| {
                let why = format!("factor MultipleOf declared for {path} must be positive: {factor}");
                FieldError::invalid(path.to_string(), factor.clone(), why)
            }),
            Some(factor) if !is_multiple(number, factor) => {
                self.invalid(path, &value, format_args!("should be a multiple of {factor}"))
            }
            _ => {}
        }
        for (bound, wanted, word) in [(&limits.minimum, Ordering::Greater, "greater"), (&limits.maximum, Ordering::Less, "less")]
        {
            let Some(bound) = bound else { continue };
            let exact = integer.zip(bound.value.as_i64()).map(|(integer, bound)| integer.cmp(&bound));
            let order = exact.unwrap_or_else(|| float(number).total_cmp(&float(&bound.value)));
            if order != wanted && (order.is_ne() || bound.is_exclusive) {
                let or_equal = if bound.is_exclusive { "" } else { " or equal to" };
                self.invalid(path, &value, format_args!("should be {word} than{or_equal} {}", bound.value));
            }
        }
    }

    fn count(&mut self, allowed: Count, count: usize, noun: &str, path: &Path) {
        if (count as u64) < allowed.min {
            self.invalid(path, &count.into(), format_args!("should have at least {} {noun}", allowed.min));
        }
        if let Some(max) = allowed.max.filter(|max| count as u64 > *max) {
            let detail = format!("must have at most {max} {}", if max == 1 { "item" } else { "items" });
            self.report(|| FieldError {
                kind: FieldErrorKind::TooMany,
                path: path.to_string(),
                value: Some(count.into()),
                detail,
            });
        }
    }

    fn list(&mut self, schema: &Schema, list: &Value, old: Option<&Value>, path: &Path) {
        if let Some(items) = &schema.items {
            for (position, (item, old)) in schema.correlated_items(list, old).enumerate() {
                self.value(items, item, old, &Path::Item(path, position));
            }
        }
        self.count(schema.limits().items, list.items().len(), "items", path);
    }

    fn object(&mut self, schema: &Schema, object: &Value, old: Option<&Value>, path: &Path) {
        let limits = schema.limits();
        self.count(limits.properties, object.entries().count(), "properties", path);
        for (name, value) in object.entries() {
            self.spend(1);
            if let Some(child) = schema.child(name) {
                // The old object was converted, so its version and kind always look unchanged.
                let is_type_field = matches!((path, name.as_str()), (Path::Root, "apiVersion" | "kind"));
                let old_value = if is_type_field { None } else { old.and_then(|old| old.get(name)) };
                self.value(child, value, old_value, &Path::Key(path, name));
            } else if schema.allows_other_keys == Some(false) {
                let why = || format!("{path}.{name} in body is a forbidden property");
                self.report(|| FieldError::invalid(path.to_string(), name.as_str(), why()));
            }
        }
        self.spend(limits.required.len());
        for name in limits.required.iter().filter(|name| object.get(name).is_none()) {
            self.report(|| FieldError::required(Path::Key(path, name).to_string(), ""));
        }
    }
}

fn float(number: &Number) -> f64 {
    number.as_f64().unwrap_or_default()
}

/// The factor is positive.
fn is_multiple(number: &Number, factor: &Number) -> bool {
    let quotient = float(number) / float(factor);
    let is_near = (quotient - quotient.round()).abs() <= quotient.abs() * 1e-9;
    number.as_i64().zip(factor.as_i64()).map_or(is_near, |(number, factor)| number % factor == 0)
}
