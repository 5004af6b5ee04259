//! Access to a cluster's etcd API for Rust clients.

use std::path::Path;

use trireme_jepsen::access::{Access, Files};

use crate::{cluster::Cluster, etcdctl::Etcdctl};

/// All masters of a cluster, with the administrator's certificate.
///
/// # Panics
/// When the certificates cannot be read.
pub fn access(cluster: &Cluster) -> Access {
    let etcdctl = Etcdctl::new(cluster);
    let identity = Some((Path::new(etcdctl.variable("CERT")), Path::new(etcdctl.variable("KEY"))));
    let files = Files { ca: Path::new(etcdctl.variable("CACERT")), identity };
    Access::with_tls(etcdctl.endpoints(), files).expect("the cluster's certificates are readable")
}
