//! One method of one path, independent of the version of the document.

use serde_json::Value;

pub(super) struct Operation {
    pub method: &'static str,
    pub id: String,
    pub description: String,
    pub action: &'static str,
    /// The names of the [query parameters](super::operations::query_parameter).
    pub query: &'static [&'static str],
    pub body: Option<Body>,
    /// Status codes and the name of the schema; `None` for plain text.
    pub responses: Vec<(u16, Option<String>)>,
    pub gvk: Value,
}

pub(super) struct Body {
    pub schema: String,
    pub content_types: &'static [&'static str],
    pub required: bool,
}

impl Operation {
    /// The content type of answers without a schema.
    pub fn text_type(&self) -> &'static str {
        if self.action == "connect" { "*/*" } else { "text/plain" }
    }
}

pub(super) fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map(|first| first.to_uppercase().collect::<String>() + letters.as_str()).unwrap_or_default()
}
