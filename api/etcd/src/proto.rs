//! Messages, servers and clients of etcd 3.5's API, generated from the files in `proto/`.

/// etcd's main services: KV, Watch, Lease, Cluster, Maintenance and Auth.
#[allow(clippy::all, missing_docs, clippy::doc_markdown)]
pub mod etcdserverpb {
    tonic::include_proto!("etcdserverpb");
}

/// Key-values and events.
#[allow(clippy::all, missing_docs)]
pub mod mvccpb {
    tonic::include_proto!("mvccpb");
}

/// Users and roles. Only the Auth service's messages refer to them.
#[allow(clippy::all, missing_docs)]
pub mod authpb {
    tonic::include_proto!("authpb");
}

/// The lock service.
#[allow(clippy::all, missing_docs)]
pub mod v3lockpb {
    tonic::include_proto!("v3lockpb");
}

/// The election service.
#[allow(clippy::all, missing_docs)]
pub mod v3electionpb {
    tonic::include_proto!("v3electionpb");
}
