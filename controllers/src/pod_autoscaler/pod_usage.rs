//! Sorts the pods of a workload by whether their metric can be trusted, and sums what they use and request.

use std::{collections::HashMap, sync::Arc};

use jiff::{SignedDuration, Timestamp};
use trireme_controlloop::meta::{is_deleting, name};
use trireme_placement::pod_summary::PodSummary;

use super::{
    error::MetricError,
    metric::{Metric, PodSample, Source, TargetValue},
};
use crate::common::{
    pod_status::{phase, ready_condition},
    zones::lost::is_lost,
};

/// Kubernetes' `--horizontal-pod-autoscaler-cpu-initialization-period`.
const CPU_INITIALIZATION: SignedDuration = SignedDuration::from_mins(5);
/// Kubernetes' `--horizontal-pod-autoscaler-initial-readiness-delay`.
const INITIAL_READINESS_DELAY: SignedDuration = SignedDuration::from_secs(30);

#[derive(Clone, Copy, Default)]
pub struct PodGroup {
    pub count: f64,
    /// Only summed for a target in percent.
    pub requested: f64,
}

#[derive(Default)]
pub struct PodUsage {
    pub measured: PodGroup,
    /// By the `measured` pods.
    pub used: f64,
    pub starting: PodGroup,
    pub without_metric: PodGroup,
}

impl PodUsage {
    pub fn of(
        metric: &Metric,
        pods: &[Arc<PodSummary>],
        samples: &HashMap<String, PodSample>,
        now: Timestamp,
    ) -> Result<Self, MetricError> {
        let mut usage = Self::default();
        let target = metric.target();
        let is_cpu = matches!(metric.source, Source::Resource { name: "cpu", .. });
        for pod in pods.iter().filter(|pod| !is_deleting(&pod.metadata) && !is_lost(pod) && phase(pod) != "Failed") {
            let group = match samples.get(name(&pod.metadata)) {
                _ if phase(pod) == "Pending" => &mut usage.starting,
                None => &mut usage.without_metric,
                Some(sample) if is_cpu && includes_start(sample, pod, now).unwrap_or(true) => &mut usage.starting,
                Some(sample) => {
                    usage.used += sample.amount as f64;
                    &mut usage.measured
                }
            };
            group.count += 1.0;
            if let (Source::Resource { name, container }, Some(TargetValue::Utilization(_))) = (metric.source, target) {
                group.requested += request(pod, name, container)?;
            }
        }
        Ok(usage)
    }
}

/// Whether the sample may include the CPU time that the pod needed to start. `None` if its status does not tell.
fn includes_start(sample: &PodSample, pod: &PodSummary, now: Timestamp) -> Option<bool> {
    let started = pod.status.as_ref()?.start_time.as_ref()?.0;
    let ready = ready_condition(pod)?;
    let is_unready = ready.status == "False";
    let changed = ready.last_transition_time.as_ref().map_or(started, |time| time.0);
    if now.duration_since(started) < CPU_INITIALIZATION {
        return Some(is_unready || sample.since? < changed);
    }
    // An older pod counts unless it has never been ready. The load may be the reason why it is not ready now.
    Some(is_unready && changed.duration_since(started) < INITIAL_READINESS_DELAY)
}

/// The request of one container, or else of the whole pod with its sidecars.
fn request(pod: &PodSummary, resource: &str, only: Option<&str>) -> Result<f64, MetricError> {
    let pod_name = name(&pod.metadata);
    let Some(spec) = &pod.spec else { return Ok(0.0) };
    if let (None, Some(amount)) = (only, spec.resources.request_millis(resource)) {
        return Ok(amount as f64);
    }
    let sidecars = spec.init_containers.iter().flatten().filter(|init| init.restart_policy.as_deref() == Some("Always"));
    let mut sum = None;
    for container in spec.containers.iter().chain(sidecars).filter(|container| only.is_none_or(|only| *container.name == *only)) {
        let Some(amount) = container.resources.request_millis(resource) else {
            return Err(MetricError::MissingRequest {
                resource: resource.to_owned(),
                container: container.name.to_string(),
                pod: pod_name.to_owned(),
            });
        };
        *sum.get_or_insert(0.0) += amount as f64;
    }
    sum.ok_or_else(|| MetricError::UnknownContainer { container: only.unwrap_or_default().to_owned(), pod: pod_name.to_owned() })
}
