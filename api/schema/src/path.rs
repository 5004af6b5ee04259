//! Where a value lies in an object.

use std::fmt;

use trireme_primitives::field_paths::shortened;

use crate::types::Struct;

/// How much of a map's key is shown in a path.
const KEY_LIMIT_BYTES: usize = 256;

/// The way to a value. Its text is only made for an error.
pub enum Path<'a> {
    Root,
    Field(&'a Self, &'a Struct, &'a str),
    Key(&'a Self, &'a str),
    Item(&'a Self, usize),
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root => Ok(()),
            Self::Field(Self::Root, _, name) | Self::Key(Self::Root, name) => f.write_str(shortened(name, KEY_LIMIT_BYTES)),
            Self::Field(parent, _, name) | Self::Key(parent, name) => write!(f, "{parent}.{}", shortened(name, KEY_LIMIT_BYTES)),
            Self::Item(parent, position) => write!(f, "{parent}[{position}]"),
        }
    }
}

impl Path<'_> {
    /// The fields on the way, with their structs.
    pub fn fields(&self) -> Vec<(&Struct, &str)> {
        match self {
            Self::Root => Vec::new(),
            Self::Field(parent, holder, name) => parent.fields().into_iter().chain([(*holder, *name)]).collect(),
            Self::Key(parent, _) | Self::Item(parent, _) => parent.fields(),
        }
    }
}
