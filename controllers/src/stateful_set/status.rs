//! The status of a StatefulSet, from its pods.

use k8s_openapi::api::apps::v1::{StatefulSet, StatefulSetStatus};

use super::plan::Observed;
use crate::{
    common::pod_status,
    pod_control::{non_zero, status_count},
};

/// Unlike in a ReplicaSet, terminating pods count as replicas: they still hold their identity.
pub fn status(set: &StatefulSet, observed: &Observed, collision_count: i32) -> StatefulSetStatus {
    let Observed { spec, members, update_revision, now, .. } = *observed;
    let ready_pods = || members.values().filter(|pod| pod_status::phase(pod) == "Running" && pod_status::is_ready(pod));
    let available = ready_pods().filter(|pod| pod_status::is_available(pod, spec.min_ready_seconds.unwrap_or(0), now));
    let replicas = status_count(members.len());
    let ready = status_count(ready_pods().count());
    let updated = observed.replicas_of(update_revision);
    let is_complete = observed.is_rolling() && [replicas, ready, updated] == [spec.replicas.unwrap_or(1); 3];
    let current_revision = if is_complete { update_revision } else { observed.current_revision };
    StatefulSetStatus {
        observed_generation: set.metadata.generation,
        replicas,
        ready_replicas: non_zero(ready),
        available_replicas: Some(status_count(available.count())),
        current_replicas: non_zero(observed.replicas_of(current_revision)),
        updated_replicas: non_zero(updated),
        current_revision: Some(current_revision.to_owned()),
        update_revision: Some(update_revision.to_owned()),
        collision_count: Some(collision_count),
        conditions: set.status.as_ref().and_then(|status| status.conditions.clone()),
    }
}
