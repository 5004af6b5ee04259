//! Expands `$(NAME)` in commands, arguments and variables (`k8s.io/kubernetes/third_party/forked/golang/expansion`). A known name
//! is replaced, an unknown one stays, and `$$` becomes `$`.

use std::collections::BTreeSet;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("missing value for {}", .names.join(", "))]
pub struct MissingVariables {
    names: Vec<String>,
}

/// Expands the references in `text`.
pub fn expand<'a>(text: &str, mut lookup: impl FnMut(&str) -> Option<&'a str>) -> String {
    let mut expanded = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(dollar) = rest.find('$') {
        let (before, after) = rest.split_at(dollar);
        expanded.push_str(before);
        let after = &after[1..];
        if let Some(escaped) = after.strip_prefix('$') {
            expanded.push('$');
            rest = escaped;
        } else if let Some((name, behind)) = after.strip_prefix('(').and_then(|reference| reference.split_once(')')) {
            match lookup(name) {
                Some(value) => expanded.push_str(value),
                None => expanded.extend(["$(", name, ")"]),
            }
            rest = behind;
        } else {
            expanded.push('$');
            rest = after;
        }
    }
    expanded.push_str(rest);
    expanded
}

/// Expands a `subPathExpr`.
///
/// # Errors
/// If a variable is unknown or empty: the container would get another directory, or the whole volume.
pub fn expand_completely<'a>(text: &str, lookup: impl Fn(&str) -> Option<&'a str>) -> Result<String, MissingVariables> {
    let mut missing = BTreeSet::new();
    let expanded = expand(text, |name| {
        let value = lookup(name).filter(|value| !value.is_empty());
        if value.is_none() {
            missing.insert(name.to_owned());
        }
        value
    });
    if missing.is_empty() { Ok(expanded) } else { Err(MissingVariables { names: Vec::from_iter(missing) }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_expand_as_in_kubernetes() {
        let lookup = |name: &str| match name {
            "A" => Some("a"),
            "EMPTY" => Some(""),
            "NESTED" => Some("$(A)"),
            _ => None,
        };
        for (text, expected) in [
            ("", ""),
            ("$(A)", "a"),
            ("x$(A)y$(A)", "xaya"),
            ("$(UNKNOWN)", "$(UNKNOWN)"),
            ("$$(A)", "$(A)"),
            ("$$$(A)", "$a"),
            ("$(EMPTY)|", "|"),
            ("$(NESTED)", "$(A)"),
            ("$(A", "$(A"),
            ("$A ${A}", "$A ${A}"),
            ("100$", "100$"),
            ("$()", "$()"),
            ("é$(A)é", "éaé"),
        ] {
            assert_eq!(expand(text, lookup), expected, "{text}");
        }
        assert_eq!(expand_completely("$(NESTED)/$$(B)", lookup).as_deref(), Ok("$(A)/$(B)"));
        assert_eq!(expand_completely("$(Z)/$(EMPTY)/$(A)", lookup).unwrap_err().to_string(), "missing value for EMPTY, Z");
    }
}
