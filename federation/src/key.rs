//! Names an object of any kind.

use std::fmt;

use kube::core::ApiResource;
use trireme_controlloop::ObjectKey;

/// A kind, in whichever version.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Kind {
    pub group: String,
    pub name: String,
}

impl Kind {
    pub fn new(group: &str, name: &str) -> Self {
        Self { group: group.to_owned(), name: name.to_owned() }
    }

    pub fn of(resource: &ApiResource) -> Self {
        Self::new(&resource.group, &resource.kind)
    }

    /// For a `match`.
    pub fn parts(&self) -> (&str, &str) {
        (&self.group, &self.name)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Key {
    pub kind: Kind,
    pub object: ObjectKey,
}

impl fmt::Display for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.kind.name, self.object)
    }
}
