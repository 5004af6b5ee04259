//! One metric of an autoscaler: where it comes from, its target, and its names in the status. All amounts are in thousandths.

use std::collections::HashMap;

use jiff::Timestamp;
use k8s_openapi::{
    api::autoscaling::v2::{
        ContainerResourceMetricStatus, CrossVersionObjectReference, ExternalMetricStatus, MetricIdentifier, MetricSpec,
        MetricStatus, MetricTarget, MetricValueStatus, ObjectMetricStatus, PodsMetricStatus, ResourceMetricStatus,
    },
    apimachinery::pkg::api::resource::Quantity as QuantityText,
};
use trireme_primitives::quantity::{Format, Quantity};

use super::error::MetricError;

#[derive(Clone, Copy)]
pub struct Metric<'a> {
    pub source: Source<'a>,
    target: &'a MetricTarget,
}

#[derive(Clone, Copy)]
pub enum Source<'a> {
    Resource { name: &'a str, container: Option<&'a str> },
    Pods(&'a MetricIdentifier),
    Object(&'a MetricIdentifier, &'a CrossVersionObjectReference),
    External(&'a MetricIdentifier),
}

#[derive(Clone, Copy)]
pub enum TargetValue {
    /// In percent of the pods' requests.
    Utilization(i64),
    AverageValue(i64),
    Value(i64),
}

/// What a metrics API has returned.
pub enum Measured {
    /// By the name of the pod.
    PerPod(HashMap<String, PodSample>),
    Total(i64),
}

#[derive(Clone, Copy)]
pub struct PodSample {
    pub amount: i64,
    /// The start of the time over which resource usage was measured.
    pub since: Option<Timestamp>,
}

pub fn millis(text: &QuantityText) -> Option<i64> {
    Quantity::parse(&text.0).ok().map(Quantity::millis)
}

impl<'a> Metric<'a> {
    /// The API server makes sure that a spec has exactly one source.
    pub fn of(spec: &'a MetricSpec) -> Option<Self> {
        let (source, target) = match spec {
            MetricSpec { resource: Some(spec), .. } => (Source::Resource { name: &spec.name, container: None }, &spec.target),
            MetricSpec { container_resource: Some(spec), .. } => {
                (Source::Resource { name: &spec.name, container: Some(&spec.container) }, &spec.target)
            }
            MetricSpec { pods: Some(spec), .. } => (Source::Pods(&spec.metric), &spec.target),
            MetricSpec { object: Some(spec), .. } => (Source::Object(&spec.metric, &spec.described_object), &spec.target),
            MetricSpec { external: Some(spec), .. } => (Source::External(&spec.metric), &spec.target),
            _ => return None,
        };
        Some(Self { source, target })
    }

    /// As in Kubernetes, `type` only matters for an object, whose target may have two values.
    pub fn target(&self) -> Option<TargetValue> {
        let average = self.target.average_value.as_ref().and_then(millis).map(TargetValue::AverageValue);
        let value = self.target.value.as_ref().and_then(millis).map(TargetValue::Value);
        match self.source {
            Source::Resource { .. } => average.or(self.target.average_utilization.map(i64::from).map(TargetValue::Utilization)),
            Source::Object(..) if self.target.type_ == "Value" => value,
            Source::Object(..) | Source::Pods(_) => average,
            Source::External(_) => average.or(value),
        }
    }

    pub fn description(&self) -> String {
        match self.source {
            Source::Resource { name, .. } if self.target.average_value.is_some() => format!("{name} resource"),
            Source::Resource { name, container: None } => format!("{name} resource utilization (percentage of request)"),
            Source::Resource { name, .. } => format!("{name} container resource utilization (percentage of request)"),
            Source::Pods(metric) => format!("pods metric {}", metric.name),
            Source::Object(metric, object) => format!("{} metric {}", object.kind, metric.name),
            Source::External(metric) => format!("external metric {}", metric.name),
        }
    }

    /// The reason and the message of the event for a metric that gives no replica count.
    pub fn failure(&self, why: &MetricError) -> (&'static str, String) {
        match self.source {
            Source::Resource { name, container } => {
                let reason = if container.is_some() { "FailedGetContainerResourceMetric" } else { "FailedGetResourceMetric" };
                let measure = if self.target.average_value.is_some() { "usage" } else { "utilization" };
                (reason, format!("failed to get {name} {measure}: {why}"))
            }
            Source::Pods(metric) => ("FailedGetPodsMetric", format!("unable to get metric {}: {why}", metric.name)),
            Source::Object(metric, _) => ("FailedGetObjectMetric", format!("unable to get metric {}: {why}", metric.name)),
            Source::External(metric) => {
                ("FailedGetExternalMetric", format!("unable to get external metric {}: {why}", metric.name))
            }
        }
    }

    pub fn quantity(&self, amount: f64) -> QuantityText {
        let format =
            if matches!(self.source, Source::Resource { name: "memory", .. }) { Format::BinarySi } else { Format::DecimalSi };
        QuantityText(Quantity::from_millis(amount as i64, format).to_string())
    }

    pub fn status(&self, current: MetricValueStatus) -> MetricStatus {
        match self.source {
            Source::Resource { name, container: None } => {
                MetricStatus { resource: Some(ResourceMetricStatus { name: name.into(), current }), ..status_of_type("Resource") }
            }
            Source::Resource { name, container: Some(container) } => {
                let status = ContainerResourceMetricStatus { name: name.into(), container: container.into(), current };
                MetricStatus { container_resource: Some(status), ..status_of_type("ContainerResource") }
            }
            Source::Pods(metric) => {
                MetricStatus { pods: Some(PodsMetricStatus { metric: metric.clone(), current }), ..status_of_type("Pods") }
            }
            Source::Object(metric, object) => {
                let status = ObjectMetricStatus { metric: metric.clone(), described_object: object.clone(), current };
                MetricStatus { object: Some(status), ..status_of_type("Object") }
            }
            Source::External(metric) => MetricStatus {
                external: Some(ExternalMetricStatus { metric: metric.clone(), current }),
                ..status_of_type("External")
            },
        }
    }
}

fn status_of_type(name: &str) -> MetricStatus {
    MetricStatus { type_: name.to_owned(), ..MetricStatus::default() }
}
