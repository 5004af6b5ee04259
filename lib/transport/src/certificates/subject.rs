//! The subjects of the cluster's certificates.

use std::net::IpAddr;

use crate::identity::{ETCD_PREFIX_GROUP, MASTERS, NODE_CLIENTS, NODES, PEERS};

/// Names in the certificate of every master, by which pods and node agents connect to the API.
pub const API_NAMES: [&str; 5] =
    ["kubernetes", "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local", "localhost"];

/// The DNS name in the certificates that masters use among each other.
pub fn peer_dns_name(cluster_id: &str) -> String {
    format!("{cluster_id}.peers.trireme.internal")
}

/// The file name of the certificate that a master uses to call node agents.
pub const NODE_CLIENT: &str = "node-client";

/// The owner of a certificate. As in Kubernetes, the common name is the user, and the organizations are the groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    pub common_name: String,
    pub organizations: Vec<String>,
    pub dns_names: Vec<String>,
    pub addresses: Vec<IpAddr>,
}

impl Subject {
    /// The administrator, who has all permissions as a member of `system:masters`.
    pub fn admin() -> Self {
        Self::client("kubernetes-admin", MASTERS)
    }

    /// An API server as the client of node agents. It has no permissions elsewhere, because a node chooses the address of its
    /// agent, and could choose that of another server.
    pub fn node_client() -> Self {
        Self::client("kube-apiserver-kubelet-client", NODE_CLIENTS)
    }

    /// A client of the etcd API that may use the keys under `prefix`.
    pub fn etcd_client(name: &str, prefix: &str) -> Self {
        Self::client(&format!("trireme:etcd-client:{name}"), &format!("{ETCD_PREFIX_GROUP}{prefix}"))
    }

    /// A node agent: a client of the API, and the server of the node's own API.
    pub fn node(name: &str, addresses: Vec<IpAddr>) -> Self {
        Self { dns_names: vec![name.to_owned()], addresses, ..Self::client(&format!("system:node:{name}"), NODES) }
    }

    /// The API server of a master.
    pub fn api(name: &str, addresses: Vec<IpAddr>, extra_names: &[String]) -> Self {
        let dns_names = API_NAMES.iter().map(|name| (*name).to_owned()).chain(extra_names.iter().cloned());
        Self {
            common_name: "kube-apiserver".to_owned(),
            organizations: vec![MASTERS.to_owned()],
            dns_names: dns_names.chain([name.to_owned()]).collect(),
            addresses,
        }
    }

    /// A member of the Raft group, as server and client. All members of a cluster share one DNS name.
    pub fn peer(name: &str, cluster_id: &str, addresses: Vec<IpAddr>) -> Self {
        Self {
            common_name: format!("trireme:master:{name}"),
            organizations: vec![PEERS.to_owned()],
            dns_names: vec![peer_dns_name(cluster_id), name.to_owned()],
            addresses,
        }
    }

    fn client(common_name: &str, organization: &str) -> Self {
        Self { common_name: common_name.to_owned(), organizations: vec![organization.to_owned()], ..Self::default() }
    }
}
