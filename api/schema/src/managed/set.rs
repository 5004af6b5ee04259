//! Sets of paths, in the form of `fieldsV1`: a tree of JSON objects. A node is a member of the set if it is empty or has the key
//! `"."`. Any other node only leads to members. The root is never a member.

use std::sync::LazyLock;

use serde_json::{Map, Value};

use super::element::{self, Malformed};
use crate::json::Json;

pub type Fields = Map<String, Value>;

pub static NO_FIELDS: LazyLock<Fields> = LazyLock::new(Fields::new);
const MEMBER: &str = ".";

pub trait FieldSet: Sized {
    /// The set of paths such as `spec.replicas`.
    fn of_paths(paths: &[&str]) -> Self;
    fn is_member(&self) -> bool;
    fn child(&self, element: &str) -> Option<&Self>;
    fn children(&self) -> impl Iterator<Item = (&String, &Self)>;
    fn count(&self) -> usize;
    /// Makes a node that has a parent a member.
    fn mark_member(&mut self);
    /// Adds a new child that is a member, with the paths below it.
    fn add_member(&mut self, element: String, below: Self);
    /// Adds a new child that only leads to the paths below it, if there are any.
    fn add_branch(&mut self, element: &str, below: Self);
    /// Changes the paths below a child. Removes the child if it is no member and nothing is left.
    fn change_below(&mut self, element: &str, change: impl FnOnce(&mut Self));
    fn unite(&mut self, other: Self);
    /// Removes the members of `other`, but not the paths below them.
    fn subtract(&mut self, other: &Self);
    fn intersection(&self, other: &Self) -> Self;
}

impl FieldSet for Fields {
    fn of_paths(paths: &[&str]) -> Self {
        let mut set = Self::new();
        for path in paths {
            set.unite(
                path.rsplit('.').fold(Self::new(), |below, name| Self::from_iter([(element::of_field(name), below.into())])),
            );
        }
        set
    }

    fn is_member(&self) -> bool {
        self.is_empty() || self.contains_key(MEMBER)
    }

    fn child(&self, element: &str) -> Option<&Self> {
        self.get(element)?.as_object()
    }

    fn children(&self) -> impl Iterator<Item = (&String, &Self)> {
        self.iter().filter(|(element, _)| *element != MEMBER).filter_map(|(element, child)| Some((element, child.as_object()?)))
    }

    fn count(&self) -> usize {
        self.children().map(|(_, child)| usize::from(child.is_member()) + child.count()).sum()
    }

    fn mark_member(&mut self) {
        if !self.is_member() {
            self.insert(MEMBER.to_owned(), Self::new().into());
        }
    }

    fn add_member(&mut self, element: String, mut below: Self) {
        below.mark_member();
        self.insert(element, below.into());
    }

    fn add_branch(&mut self, element: &str, below: Self) {
        if !below.is_empty() {
            self.insert(element.to_owned(), below.into());
        }
    }

    fn change_below(&mut self, element: &str, change: impl FnOnce(&mut Self)) {
        let Some(Value::Object(child)) = self.get_mut(element).filter(|child| !child.is_zero()) else { return };
        change(child);
        if child.is_empty() {
            self.remove(element);
        } else if child.len() == 1 {
            child.remove(MEMBER);
        }
    }

    fn unite(&mut self, other: Self) {
        if self.is_empty() {
            return *self = other;
        }
        for (element, theirs) in other {
            match (self.get_mut(&element), theirs) {
                (Some(Value::Object(ours)), Value::Object(theirs)) => {
                    let has_leaf = ours.is_empty() || theirs.is_empty();
                    ours.unite(theirs);
                    if has_leaf {
                        ours.mark_member();
                    }
                }
                (_, theirs) => drop(self.insert(element, theirs)),
            }
        }
    }

    fn subtract(&mut self, other: &Self) {
        for (element, theirs) in shared_children(self, other) {
            self.change_below(element, |ours| ours.subtract(theirs));
            if !theirs.is_member() {
                continue;
            }
            match self.get_mut(element) {
                Some(Value::Object(ours)) if !ours.is_empty() => drop(ours.remove(MEMBER)),
                Some(_) => drop(self.remove(element)),
                None => {}
            }
        }
    }

    fn intersection(&self, other: &Self) -> Self {
        let mut shared = Self::new();
        for (element, theirs) in shared_children(self, other) {
            let Some(ours) = self.child(element) else { continue };
            if ours.is_member() && theirs.is_member() {
                shared.add_member(element.clone(), ours.intersection(theirs));
            } else {
                shared.add_branch(element, ours.intersection(theirs));
            }
        }
        shared
    }
}

/// Walks the smaller set, because one large change can be compared with thousands of small managers.
fn shared_children<'a>(ours: &Fields, theirs: &'a Fields) -> Vec<(&'a String, &'a Fields)> {
    if theirs.len() <= ours.len() {
        return theirs.children().filter(|(element, _)| ours.contains_key(*element)).collect();
    }
    let shared = ours.children().filter_map(|(element, _)| theirs.get_key_value(element));
    shared.filter_map(|(element, child)| Some((element, child.as_object()?))).collect()
}

/// Checks the `fieldsV1` of a client, and gives it the form that the operations above rely on.
pub fn canonical(value: &Value) -> Result<Fields, Malformed> {
    if !value.is_object() && !value.is_null() {
        return Err(Malformed);
    }
    let mut set = Fields::new();
    for (element, child) in value.entries().filter(|(element, _)| *element != MEMBER) {
        if let Some(element) = element::canonical(element)? {
            let mut below = canonical(child)?;
            if child.get(MEMBER).is_some() {
                below.mark_member();
            }
            set.insert(element, below.into());
        }
    }
    Ok(set)
}

/// Removes paths such as `metadata.labels`, and everything below them.
pub fn remove_trees(set: &mut Fields, paths: &[&str]) {
    for path in paths.iter() {
        remove_tree(set, path);
    }
}

fn remove_tree(set: &mut Fields, path: &str) {
    match path.split_once('.') {
        Some((name, rest)) => set.change_below(&element::of_field(name), |below| remove_tree(below, rest)),
        None => drop(set.remove(&element::of_field(path))),
    }
}
