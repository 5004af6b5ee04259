//! Checks that several kinds need, with the messages of Kubernetes.

use std::{collections::HashSet, ops::RangeInclusive};

use serde_json::Value;
use trireme_primitives::{field::FieldError, names, quantity::Quantity};
use trireme_schema::{json::Json, normalize::ZERO_TIME};

use super::Field;

/// The limit for all annotations of an object together, including their keys.
const ANNOTATIONS_LIMIT_BYTES: usize = 256 * 1024;

impl Field<'_> {
    /// Reports a value that is missing, zero or empty. Returns whether there is one.
    pub fn require(&self) -> bool {
        if self.is_zero() {
            self.missing("");
        }
        !self.is_zero()
    }

    /// Checks a string with a function such as those in [`names`].
    pub fn syntax(&self, rule: impl Fn(&str) -> Vec<String>) {
        self.syntax_of(self.text(), rule);
    }

    /// The same for a text that is not the field's value, such as a key.
    pub fn syntax_of(&self, text: &str, rule: impl Fn(&str) -> Vec<String>) {
        for why in rule(text) {
            self.invalid_value(text, why);
        }
    }

    pub fn required_syntax(&self, rule: impl Fn(&str) -> Vec<String>) {
        if self.require() {
            self.syntax(rule);
        }
    }

    /// Skips a field that is missing.
    pub fn optional_syntax(&self, rule: impl Fn(&str) -> Vec<String>) {
        if !self.is_null() {
            self.syntax(rule);
        }
    }

    /// `supported` must have the order of Kubernetes' message.
    pub fn one_of(&self, supported: &[&str]) {
        if !supported.contains(&self.text()) {
            self.unsupported(supported);
        }
    }

    pub fn unsupported(&self, supported: &[&str]) {
        self.report(|path| FieldError::not_supported(path, self.text(), supported));
    }

    pub fn required_one_of(&self, supported: &[&str]) {
        if self.require() {
            self.one_of(supported);
        }
    }

    /// Skips a field that is missing.
    pub fn optional_one_of(&self, supported: &[&str]) {
        if !self.is_null() {
            self.one_of(supported);
        }
    }

    /// For a number or a quantity.
    pub fn non_negative(&self) {
        if self.int() < 0 || self.is_string() && self.quantity().sign() < 0 {
            self.invalid("must be greater than or equal to 0");
        }
    }

    pub fn all_non_negative(&self, paths: &[&str]) {
        for number in self.each_given(paths) {
            number.non_negative();
        }
    }

    /// Zero if there is none.
    pub fn quantity(&self) -> Quantity {
        Quantity::parse(self.text()).unwrap_or(Quantity::ZERO)
    }

    pub fn between(&self, range: RangeInclusive<i64>) {
        if !range.contains(&self.int()) {
            self.invalid_value(self.int(), format!("must be between {} and {}, inclusive", range.start(), range.end()));
        }
    }

    /// A port number, or the name of a container port.
    pub fn port(&self) {
        if self.is_string() { self.syntax(names::is_port_name) } else { self.between(1..=65535) }
    }

    pub fn max_bytes(&self, limit: usize) {
        if self.text().len() > limit {
            self.too_long(limit);
        }
    }

    /// For a list or a map. Returns whether it is within the limit.
    pub fn max_items(&self, limit: usize) -> bool {
        let count = self.as_object().map_or(self.items().len(), serde_json::Map::len);
        if count > limit {
            self.too_many(count, limit);
        }
        count <= limit
    }

    /// Reports each field whose value an earlier one has.
    pub fn distinct(fields: impl Iterator<Item = Self>) {
        let mut seen = HashSet::new();
        for field in fields.filter(|field| !seen.insert(field.value())) {
            field.duplicate();
        }
    }

    /// Reports the paths below this field whose values differ in `old`, which is the old value of this field.
    pub fn immutable(&self, old: &Value, paths: &[&str]) {
        for path in paths {
            let new = self.at(path);
            let old = old.at(path);
            // Go shows an omitted string as an empty one.
            match new.value() {
                same if same == old => {}
                Value::Null if old.is_string() => new.invalid_value("", "field is immutable"),
                _ => new.invalid("field is immutable"),
            }
        }
    }

    pub fn labels(&self) {
        for (key, value) in self.entries() {
            self.syntax_of(key, names::is_qualified_name);
            self.syntax_of(value.text(), names::is_label_value);
        }
    }

    pub fn annotations(&self) {
        for (key, _) in self.entries() {
            self.syntax_of(key, |key| names::is_qualified_name(&key.to_lowercase()));
        }
        self.max_map_bytes(ANNOTATIONS_LIMIT_BYTES);
    }

    /// For the keys and strings of a map together.
    pub fn max_map_bytes(&self, limit: usize) {
        if self.entries().map(|(key, value)| key.len() + value.text().len()).sum::<usize>() > limit {
            self.too_long(limit);
        }
    }

    /// The metadata in the template of a claim.
    pub fn template_metadata(&self) {
        self.at("annotations").annotations();
        self.at("labels").labels();
        for (name, _) in self.entries().filter(|(name, value)| !value.is_null() && *name != "annotations" && *name != "labels") {
            self.at(name).forbidden("cannot be set");
        }
    }

    /// A `LabelSelector`, which may be missing or empty.
    pub fn label_selector(&self) {
        self.at("matchLabels").labels();
        for requirement in self.at("matchExpressions").each() {
            requirement.label_requirement();
        }
    }

    pub fn label_requirement(&self) {
        self.selector_operator();
        self.at("key").syntax(names::is_qualified_name);
        for value in self.at("values").each() {
            value.syntax(names::is_label_value);
        }
    }

    /// Checks that the operator of a requirement fits its values.
    pub fn selector_operator(&self) {
        let operator = self.at("operator");
        let values = self.at("values");
        match (operator.text(), values.is_zero()) {
            ("In" | "NotIn", true) => values.missing("must be specified when `operator` is 'In' or 'NotIn'"),
            ("Exists" | "DoesNotExist", false) => {
                values.forbidden("may not be specified when `operator` is 'Exists' or 'DoesNotExist'");
            }
            ("In" | "NotIn" | "Exists" | "DoesNotExist", _) => {}
            _ => operator.invalid("not a valid selector operator"),
        }
    }

    /// A list of `meta.v1.Condition`.
    pub fn conditions(&self) {
        let mut types = HashSet::new();
        for condition in self.each() {
            let condition_type = condition.at("type");
            let time = condition.at("lastTransitionTime");
            let reason = condition.at("reason");
            if !types.insert(condition_type.text()) {
                condition_type.duplicate();
            }
            condition_type.syntax(names::is_qualified_name);
            condition.at("status").one_of(&["False", "True", "Unknown"]);
            if condition["observedGeneration"].int() < 0 {
                condition.at("observedGeneration").invalid("must be greater than or equal to zero");
            }
            if time.text() == ZERO_TIME {
                time.missing("");
            }
            reason.required_syntax(is_condition_reason);
            reason.max_bytes(1024);
            condition.at("message").max_bytes(32 * 1024);
        }
    }
}

fn is_condition_reason(reason: &str) -> Vec<String> {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "_,:".contains(letter);
    if reason.starts_with(|letter: char| letter.is_ascii_alphabetic())
        && reason.chars().all(is_allowed)
        && !reason.ends_with([',', ':'])
    {
        return Vec::new();
    }
    let why = "a condition reason must start with alphabetic character, optionally followed by a string of alphanumeric characters \
               or '_,:', and must end with an alphanumeric character or '_' (e.g. 'my_name',  or 'MY_NAME',  or 'MyName',  or \
               'ReasonA,ReasonB',  or 'ReasonA:ReasonB', regex used for validation is '[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?')";
    vec![why.to_owned()]
}
