//! A parsed document. Aliases share what they refer to, and `<<` is already merged.

use std::{collections::HashMap, rc::Rc};

use super::{
    error::Error,
    scalar::{Meaning, Scalar},
};

#[derive(Clone, Debug)]
pub struct Node {
    /// Where it starts, counted from 1.
    pub line: u32,
    pub content: Content,
}

#[derive(Clone, Debug)]
pub enum Content {
    Scalar(Scalar),
    List(Rc<[Node]>),
    /// A key can occur more than once. The last entry counts.
    Map(Rc<[Entry]>),
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub key: Scalar,
    /// The line of the key.
    pub line: u32,
    pub value: Node,
    /// Whether it came from another map through `<<`.
    pub is_merged: bool,
}

impl Node {
    pub(super) fn null() -> Self {
        Self { line: 1, content: Content::Scalar(Scalar::plain("")) }
    }

    pub fn is_null(&self) -> bool {
        matches!(&self.content, Content::Scalar(scalar) if scalar.meaning() == Meaning::Null)
    }

    /// The value of a key, if this is a map.
    pub fn field(&self, key: &str) -> Option<&Node> {
        self.entry(key).map(|entry| &entry.value)
    }

    /// An item, if this is a list.
    pub fn item(&self, position: usize) -> Option<&Node> {
        match &self.content {
            Content::List(items) => items.get(position),
            _ => None,
        }
    }

    fn entry(&self, key: &str) -> Option<&Entry> {
        match &self.content {
            Content::Map(entries) => entries.iter().rfind(|entry| entry.key.text() == key),
            _ => None,
        }
    }

    /// The line of the field at `path`, or of the nearest one around it. `None` if not even the first step exists.
    pub(super) fn line_of<'a>(&self, path: impl Iterator<Item = &'a str>) -> Option<u32> {
        let mut node = self;
        let mut line = None;
        for step in path {
            let item = step.parse().ok().and_then(|position| node.item(position)).map(|item| (item, item.line));
            let Some(found) = item.or_else(|| node.entry(step).map(|entry| (&entry.value, entry.line))) else { break };
            node = found.0;
            line = Some(found.1);
        }
        line
    }
}

impl Entry {
    /// The entries that count in a file of settings, in their order.
    ///
    /// # Errors
    /// When a key is typed twice: one of its values would be ignored.
    pub fn distinct(entries: &[Self]) -> Result<Vec<&Self>, Error> {
        let mut typed_on = HashMap::new();
        let mut last = HashMap::new();
        for (position, entry) in entries.iter().enumerate() {
            let key = entry.key.text();
            last.insert(key, position);
            if !entry.is_merged
                && let Some(line) = typed_on.insert(key, entry.line)
            {
                return Err(Error::invalid(entry.line, format!("already set on line {line}; keep one")).inside(key, entry.line));
            }
        }
        let counts = |(position, entry): &(usize, &Self)| last[entry.key.text()] == *position;
        Ok(entries.iter().enumerate().filter(counts).map(|(_, entry)| entry).collect())
    }
}
