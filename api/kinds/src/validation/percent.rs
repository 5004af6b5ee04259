//! Amounts of pods that are a number or a percentage.

use trireme_schema::json::Json;

use super::Field;

fn percentage(text: &str) -> Option<i64> {
    let digits =
        text.strip_suffix('%').filter(|digits| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()))?;
    Some(digits.parse().unwrap_or(i64::MAX))
}

impl Field<'_> {
    /// Returns the number, with or without a percent sign.
    pub fn int_or_percent(&self) -> i64 {
        let Some(text) = self.as_str() else {
            self.non_negative();
            return self.int();
        };
        percentage(text).unwrap_or_else(|| {
            self.invalid(
                "a valid percent string must be a numeric string followed by an ending '%' (e.g. '1%',  or '93%', regex used \
                 for validation is '[0-9]+%')",
            );
            text.parse().unwrap_or_default()
        })
    }

    pub fn at_most_100_percent(&self) {
        if percentage(self.text()) > Some(100) {
            self.invalid("must not be greater than 100%");
        }
    }
}
