//! Why a text is not the YAML that was expected, and where.

use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Error {
    /// Counted from 1.
    pub line: Option<u32>,
    /// The field, as in `rules[2].level`. Empty for an error of syntax.
    pub path: String,
    pub problem: Problem,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    #[error("{0}")]
    Invalid(String),
    #[error("too many lists and maps")]
    TooManyCollections,
}

impl Error {
    pub(super) fn invalid(line: u32, message: impl Into<String>) -> Self {
        Self { line: Some(line), path: String::new(), problem: Problem::Invalid(message.into()) }
    }

    /// The same error, seen from the list or map around it. `step` is a key, or an index in brackets.
    pub(super) fn inside(mut self, step: &str, line: u32) -> Self {
        let dot = if self.path.is_empty() || self.path.starts_with('[') { "" } else { "." };
        self.path = format!("{step}{dot}{}", self.path);
        self.on_line(line)
    }

    pub(super) fn on_line(mut self, line: u32) -> Self {
        self.line.get_or_insert(line);
        self
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(line) = self.line {
            write!(f, "line {line}: ")?;
        }
        if !self.path.is_empty() {
            write!(f, "{}: ", self.path)?;
        }
        self.problem.fmt(f)
    }
}

impl serde::de::Error for Error {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self { line: None, path: String::new(), problem: Problem::Invalid(message.to_string()) }
    }

    /// Does not quote the value: it can be a secret in the wrong place.
    fn invalid_type(found: serde::de::Unexpected<'_>, expected: &dyn serde::de::Expected) -> Self {
        use serde::de::Unexpected;
        let found = match found {
            Unexpected::Unit => "nothing",
            Unexpected::Bool(_) => "a boolean",
            Unexpected::Signed(_) | Unexpected::Unsigned(_) | Unexpected::Float(_) => "a number",
            Unexpected::Seq => "a list",
            Unexpected::Map => "a map",
            _ => "text",
        };
        Self::custom(format_args!("expected {expected}, but found {found}"))
    }
}
