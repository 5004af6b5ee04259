//! The best of all nodes for a pod, at a cost that does not depend on their number.
//!
//! Pods of one *shape* need the same from a node and have the same rules, as the pods of a Deployment or a Job do. A ranking
//! sorts the nodes for one shape into buckets. Within a bucket, nodes differ only in the scores that depend on the node alone,
//! and are ordered by them. So filters and scores run once for each bucket, of which there are a few for each zone, and an
//! assignment moves one node. Pods with equal ResourceClaims have one shape too, if they can only get devices that belong to a
//! single node.
//!
//! **Invariant:** a ranking gives the same rejections and scores as [`crate::plugins`], which look at every node.

mod buckets;
mod cache;
mod nodes;
mod scores;

pub use self::{cache::Rankings, nodes::Ranking};
