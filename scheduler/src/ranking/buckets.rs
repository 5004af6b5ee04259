//! The nodes of a ranking, grouped by what the filters and scores see of them.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{node::NodeIndex, rejection::Rejection, tallies::tally::Cell};

/// The inputs of all scores that are normalized over the feasible nodes, and of the filters that count pods.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Traits {
    pub untolerated_preferences: i64,
    pub preferred_affinity: i64,
    pub cells: Vec<Cell>,
    /// The result of DynamicResources, the last filter.
    pub devices: Result<i64, Rejection>,
}

/// What the nodes of a bucket have in common: a filter rejects each by itself, or they have these traits.
pub type BucketKey = Result<Traits, Rejection>;

/// A node in a bucket. The best one sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// The sum of the scores that depend on the node alone.
    pub score: Reverse<i64>,
    /// A random number that breaks ties.
    pub tie_breaker: u32,
    pub node: NodeIndex,
}

#[derive(Debug, Default)]
pub struct Buckets {
    /// No bucket is empty.
    members: BTreeMap<Arc<BucketKey>, BTreeSet<Member>>,
    /// By [`NodeIndex`].
    by_node: Vec<Option<(Arc<BucketKey>, Member)>>,
}

impl Buckets {
    /// Adds a node, or moves it.
    pub fn insert(&mut self, key: BucketKey, member: Member) {
        if self.by_node.len() <= member.node {
            self.by_node.resize(member.node + 1, None);
        }
        if let Some((old_key, old)) = self.by_node[member.node].take()
            && let Some(members) = self.members.get_mut(&old_key)
        {
            members.remove(&old);
            if members.is_empty() {
                self.members.remove(&old_key);
            }
        }
        let key = self.members.get_key_value(&key).map_or_else(|| Arc::new(key), |(known, _)| Arc::clone(known));
        self.members.entry(Arc::clone(&key)).or_default().insert(member);
        self.by_node[member.node] = Some((key, member));
    }

    pub fn iter(&self) -> impl Iterator<Item = (&BucketKey, &BTreeSet<Member>)> {
        self.members.iter().map(|(key, members)| (&**key, members))
    }
}
