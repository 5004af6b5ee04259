//! The paths in `selectableFields` and in the `fieldPath` of a rule: `.spec.color`, `.labels['example.com/tier']`.

use super::model::Schema;

/// Why a path does not lead to a field of the schema.
#[derive(Debug, thiserror::Error)]
pub enum FieldPathError {
    #[error("does not refer to a valid field")]
    UnknownField,
    #[error("unexpected end of JSON path")]
    Truncated,
    #[error("expected [ or . but got: {0}")]
    MissingSeparator(String),
}

impl Schema {
    /// The path as errors show it, and the schema that it leads to.
    pub fn resolve(&self, path: &str) -> Result<(String, &Self), FieldPathError> {
        let mut shown = String::new();
        let mut schema = self;
        let mut rest = path;
        while !rest.is_empty() {
            let (name, after) = first_name(rest)?;
            shown += &match schema.property(&name) {
                Some(_) if shown.is_empty() => name.clone(),
                Some(_) => format!(".{name}"),
                None => format!("[{name}]"),
            };
            let any = schema.allows_other_keys.map(|_| Self::empty());
            (schema, rest) = (schema.child(&name).or(any).ok_or(FieldPathError::UnknownField)?, after);
        }
        Ok((shown, schema))
    }
}

/// Splits a path into its first name and the remainder.
fn first_name(path: &str) -> Result<(String, &str), FieldPathError> {
    if let Some(quoted) = path.strip_prefix("['") {
        let (end, _) =
            quoted.match_indices("']").find(|(at, _)| !quoted[..*at].ends_with('\\')).ok_or(FieldPathError::Truncated)?;
        return Ok((quoted[..end].replace("\\'", "'").replace("\\\\", "\\"), &quoted[end + 2..]));
    }
    let text = path.strip_prefix('.').unwrap_or(path);
    let (name, rest) = text.split_at(text.find(['.', '[', ']']).unwrap_or(text.len()));
    match path {
        "." => Err(FieldPathError::Truncated),
        _ if path.starts_with('.') => Ok((name.to_owned(), rest)),
        _ => Err(FieldPathError::MissingSeparator(name.to_owned())),
    }
}
