//! Checks of presence, bounds and syntax, for kinds that have their own messages for them.

use trireme_schema::json::Json;

use super::Field;

impl Field<'_> {
    /// Like [`Self::require`], with a reason.
    pub fn require_because(&self, why: &str) -> bool {
        if self.is_zero() {
            self.missing(why);
        }
        !self.is_zero()
    }

    /// Reports a field that is set.
    pub fn forbid_because(&self, why: &str) {
        if !self.is_null() {
            self.forbidden(why);
        }
    }

    /// Skips a field that is missing.
    pub fn not_below(&self, minimum: i64, why: &str) {
        if self.as_i64().is_some_and(|number| number < minimum) {
            self.invalid(why);
        }
    }

    /// Skips a field that is missing.
    pub fn not_above(&self, maximum: i64, why: &str) {
        if self.as_i64().is_some_and(|number| number > maximum) {
            self.invalid(why);
        }
    }

    /// Reports a list that has other `items` beside `*`. Returns whether it has `*`.
    pub fn lone_wildcard(&self, items: &str) -> bool {
        let has_wildcard = self.texts().any(|item| item == "*");
        if has_wildcard && self.items().len() > 1 {
            self.invalid(format!("if '*' is present, must not specify other {items}"));
        }
        has_wildcard
    }

    /// Like [`Self::syntax_of`], but all reasons make one error.
    pub fn joined_syntax_of(&self, text: &str, rule: impl Fn(&str) -> Vec<String>) {
        let reasons = rule(text);
        if !reasons.is_empty() {
            self.invalid_value(text, reasons.join(","));
        }
    }
}
