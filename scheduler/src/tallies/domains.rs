//! The domains of topology keys, as numbers.

use std::{collections::HashMap, sync::Arc};

use crate::{cluster::Cluster, node::NodeIndex};

/// Pods choose the keys, so there can be any number of them.
const MAX_CACHED_KEYS: usize = 64;

pub type Domain = usize;

/// The nodes by their value of one label.
#[derive(Debug, Default)]
pub struct Domains {
    /// By [`NodeIndex`], up to the last node that has the label.
    of_node: Vec<Option<Domain>>,
    /// By [`Domain`].
    pub nodes: Vec<Vec<NodeIndex>>,
}

impl Domains {
    fn new(key: &str, cluster: &Cluster) -> Self {
        let mut domains = Self::default();
        let mut numbers = HashMap::new();
        for (index, _, spec) in cluster.nodes() {
            let Some(value) = spec.labels.get(key) else { continue };
            let domain = *numbers.entry(value).or_insert(domains.nodes.len());
            domains.nodes.resize_with(numbers.len(), Vec::new);
            domains.nodes[domain].push(index);
            domains.of_node.resize(index, None);
            domains.of_node.push(Some(domain));
        }
        domains
    }

    pub fn domain_of(&self, node: NodeIndex) -> Option<Domain> {
        self.of_node.get(node).copied().flatten()
    }
}

/// The domains of the keys that were used since the nodes last changed.
#[derive(Debug, Default)]
pub struct DomainCache {
    nodes_version: u64,
    by_key: HashMap<Arc<str>, Arc<Domains>>,
}

impl DomainCache {
    pub fn get(&mut self, key: &Arc<str>, cluster: &Cluster) -> Arc<Domains> {
        if self.nodes_version != cluster.nodes_version() || self.by_key.len() > MAX_CACHED_KEYS {
            *self = Self { nodes_version: cluster.nodes_version(), by_key: HashMap::new() };
        }
        Arc::clone(self.by_key.entry(Arc::clone(key)).or_insert_with(|| Arc::new(Domains::new(key, cluster))))
    }
}
