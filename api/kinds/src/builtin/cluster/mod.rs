//! Kinds that configure or describe the cluster itself: leases, priorities, flow control, API services and runtimes.

mod api_service;
mod component_status;
mod flow_control;
mod flow_schema;
mod lease;
mod lease_candidate;
mod pod_group;
mod priority_class;
mod priority_level;
mod runtime_class;
mod storage_migration;
mod storage_version;

pub use self::flow_control::mandatory_specs;
use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![
        Kind::new("v1", "Binding"),
        api_service::kind(),
        component_status::kind(),
        flow_schema::kind(),
        lease::kind(),
        lease_candidate::kind(),
        priority_class::kind(),
        pod_group::kind(),
        pod_group::workload(),
        priority_level::kind(),
        runtime_class::kind(),
        storage_migration::kind(),
        storage_version::kind(),
    ]
}
