//! The paths in `selectableFields` and in the `fieldPath` of a rule: `.spec.color`, `.labels['example.com/tier']`.

use super::model::Schema;

impl Schema {
    /// The path as errors show it, and the schema that it leads to.
    pub fn resolve(&self, path: &str) -> Result<(String, &Self), String> {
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
            (schema, rest) = (schema.child(&name).or(any).ok_or("does not refer to a valid field")?, after);
        }
        Ok((shown, schema))
    }
}

/// Also returns the rest of the path.
fn first_name(path: &str) -> Result<(String, &str), String> {
    const TRUNCATED: &str = "unexpected end of JSON path";
    if let Some(quoted) = path.strip_prefix("['") {
        let (end, _) = quoted.match_indices("']").find(|(at, _)| !quoted[..*at].ends_with('\\')).ok_or(TRUNCATED)?;
        return Ok((quoted[..end].replace("\\'", "'").replace("\\\\", "\\"), &quoted[end + 2..]));
    }
    let text = path.strip_prefix('.').unwrap_or(path);
    let (name, rest) = text.split_at(text.find(['.', '[', ']']).unwrap_or(text.len()));
    match path {
        "." => Err(TRUNCATED.to_owned()),
        _ if path.starts_with('.') => Ok((name.to_owned(), rest)),
        _ => Err(format!("expected [ or . but got: {name}")),
    }
}
