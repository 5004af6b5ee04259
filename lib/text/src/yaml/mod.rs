//! YAML as Kubernetes reads and writes it, which is go-yaml v2 through `sigs.k8s.io/yaml`.
//!
//! That parser is a port of libyaml, and so is ours: both accept the same syntax. [`Documents`] turns a text into trees of
//! [`Node`]s, which keep the typed text and the line of each value. [`from_str`] reads a file of settings into a Rust type.

mod deserialize;
mod documents;
mod error;
mod libyaml;
mod node;
mod scalar;
mod write;

pub use self::{
    documents::{Documents, Limits},
    error::{Error, Problem},
    node::{Content, Entry, Node},
    scalar::Scalar,
    write::to_string,
};

const FILE_LIMITS: Limits = Limits { depth: 100, collections: 1_000_000, alias_bytes: 16 << 20 };

/// Parses a file of settings: one document, and any number of empty ones.
///
/// # Errors
/// When the syntax is wrong, or a second document would be ignored.
pub fn parse_file(text: &str) -> Result<Node, Error> {
    let mut documents = parse_all(text)?;
    if let Some(second) = documents.get(1) {
        return Err(Error::invalid(second.line, "a second document starts here; remove it, or the `---` before it"));
    }
    Ok(documents.pop().unwrap_or_else(Node::null))
}

/// Parses a file with any number of documents, and leaves out the empty ones.
///
/// # Errors
/// When the syntax is wrong.
pub fn parse_all(text: &str) -> Result<Vec<Node>, Error> {
    let mut documents = Documents::new(text, FILE_LIMITS);
    let mut all = Vec::new();
    while let Some(document) = documents.read_next()? {
        if !document.is_null() {
            all.push(document);
        }
    }
    Ok(all)
}

/// Reads a file of settings. A field for text gets what was typed, even if that looks like a number. An empty value is the same as
/// empty text, an empty list or an empty map.
///
/// # Errors
/// With the line and the path of the wrong field.
pub fn from_str<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, Error> {
    T::deserialize(&parse_file(text)?)
}

/// Adds the line to a message that starts with the path of a field in `text`: `rules[2].level: …` or `rules[2]: level must …`.
pub fn with_line(text: &str, message: String) -> String {
    let steps = message.split(['.', '[', ']', ':', ' ']).filter(|step| !step.is_empty());
    match parse_file(text).ok().and_then(|root| root.line_of(steps)) {
        Some(line) => format!("line {line}: {message}"),
        None => message,
    }
}
