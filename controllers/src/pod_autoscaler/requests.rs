//! The autoscaler's requests for `scale` subresources and for metrics.

use std::{collections::HashMap, time::Duration};

use http::Request;
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::APIGroup;
use k8s_openapi::{
    api::autoscaling::{
        v1::{Scale, ScaleSpec},
        v2::{CrossVersionObjectReference, MetricIdentifier},
    },
    apimachinery::pkg::{
        api::resource::Quantity,
        apis::meta::v1::{ObjectMeta, Time},
    },
};
use kube::{Client, core::ApiResource};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::json;
use tokio::{sync::Mutex, time::Instant};
use trireme_controlloop::{
    discovery::{Discovery, discover, group_of},
    error::is_conflict,
};
use trireme_primitives::selector::LabelSelector;

use super::{
    error::{MetricError, RequestError},
    metric::{Measured, PodSample, Source, millis},
};

/// How long discovery is trusted about a kind that it has, and about one that it lacks.
const KNOWN_KIND_AGE_LIMIT: Duration = Duration::from_secs(60);
const UNKNOWN_KIND_AGE_LIMIT: Duration = Duration::from_secs(5);
const SCALE_ATTEMPTS: usize = 5;

pub struct Requests {
    client: Client,
    discovery: Mutex<Option<(Instant, Discovery)>>,
}

/// An adapter in Go writes `null` for an empty list or map, and for a time that it does not know.
#[derive(Deserialize)]
struct List<Item> {
    items: Option<Vec<Item>>,
}

#[derive(Deserialize)]
struct PodMetrics {
    metadata: Option<ObjectMeta>,
    timestamp: Option<Time>,
    window: Option<String>,
    containers: Option<Vec<ContainerMetrics>>,
}

#[derive(Deserialize)]
struct ContainerMetrics {
    name: Option<String>,
    usage: Option<HashMap<String, Quantity>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct MetricValue {
    described_object: Option<CrossVersionObjectReference>,
    value: Option<Quantity>,
}

impl PodMetrics {
    fn sample(self, resource: &str, only: Option<&str>) -> Option<(String, PodSample)> {
        let containers = self.containers.iter().flatten().filter(|container| only.is_none() || container.name.as_deref() == only);
        let amounts: Vec<i64> =
            containers.map(|container| millis(container.usage.as_ref()?.get(resource)?)).collect::<Option<_>>()?;
        let window = self.window.map_or(Some(SignedDuration::ZERO), |window| window.parse().ok())?;
        let since = self.timestamp.and_then(|time| time.0.checked_sub(window).ok());
        Some((self.metadata?.name?, PodSample { amount: amounts.into_iter().reduce(i64::saturating_add)?, since }))
    }
}

impl MetricValue {
    fn amount(&self) -> Option<i64> {
        self.value.as_ref().map_or(Some(0), millis)
    }

    fn sample(self) -> Option<(String, PodSample)> {
        let amount = self.amount()?;
        Some((self.described_object?.name, PodSample { amount, since: None }))
    }
}

/// Users choose the names, and the controller has more permissions than they do.
fn encoded(text: &str) -> PercentEncode<'_> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(text, RESERVED)
}

/// `name?parameter=selector`.
fn with_selector(metric: &MetricIdentifier, parameter: &str) -> Result<String, MetricError> {
    let selector = LabelSelector::from_json(&json!(metric.selector.clone().unwrap_or_default()))?;
    Ok(format!("{}?{parameter}={}", encoded(&metric.name), encoded(&selector.to_string())))
}

pub fn replicas_of(scale: &Scale) -> i32 {
    scale.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(0).max(0)
}

impl Requests {
    pub fn new(client: Client) -> Self {
        Self { client, discovery: Mutex::default() }
    }

    async fn get<Response: DeserializeOwned>(&self, path: &str) -> Result<Response, RequestError> {
        let request = Request::get(path).body(Vec::new())?;
        self.client.request(request).await.map_err(RequestError::Api)
    }

    async fn resource_of(&self, object: &CrossVersionObjectReference) -> Result<ApiResource, RequestError> {
        let api_version = object.api_version.as_deref().unwrap_or_default();
        let find = |(_, discovery): &(Instant, Discovery)| Some(discovery.of_kind(api_version, &object.kind)?.resource.clone());
        let mut known = self.discovery.lock().await;
        let age_limit = if known.as_ref().and_then(find).is_some() { KNOWN_KIND_AGE_LIMIT } else { UNKNOWN_KIND_AGE_LIMIT };
        if known.as_ref().is_none_or(|(read_at, _)| read_at.elapsed() > age_limit) {
            let discovery = discover(&self.client).await.map_err(|error| RequestError::Discovery(Box::new(error)))?;
            *known = Some((Instant::now(), discovery));
        }
        known
            .as_ref()
            .and_then(find)
            .ok_or_else(|| RequestError::UnknownKind { kind: object.kind.clone(), group: group_of(api_version).to_owned() })
    }

    /// The path of the target's `scale`, and what is there.
    pub async fn scale(&self, namespace: &str, target: &CrossVersionObjectReference) -> Result<(String, Scale), RequestError> {
        let ApiResource { group, api_version, plural, .. } = self.resource_of(target).await?;
        let root = if group.is_empty() { "api" } else { "apis" };
        let path = format!("/{root}/{api_version}/namespaces/{namespace}/{plural}/{}/scale", encoded(&target.name));
        let scale = self.get(&path).await?;
        Ok((path, scale))
    }

    /// Repeats the write after a conflict, unless another client has changed the replicas.
    pub async fn set_replicas(&self, path: &str, seen: &Scale, replicas: i32) -> Result<(), RequestError> {
        let mut scale = seen.clone();
        for _ in 0..SCALE_ATTEMPTS {
            scale.spec = Some(ScaleSpec { replicas: Some(replicas) });
            let request = Request::put(path).header("content-type", "application/json").body(json!(scale).to_string().into());
            match self.client.request_text(request?).await {
                Err(error) if is_conflict(&error) => scale = self.get(path).await?,
                result => return result.map(drop).map_err(RequestError::Api),
            }
            if replicas_of(&scale) != replicas_of(seen) || scale.metadata.uid != seen.metadata.uid {
                break;
            }
        }
        Err(RequestError::Conflict)
    }

    /// `pods` is the selector of the workload.
    pub async fn measure(&self, namespace: &str, pods: &str, source: Source<'_>) -> Result<Measured, MetricError> {
        let pods = encoded(pods);
        let values: Vec<MetricValue> = match source {
            Source::Resource { name, container } => {
                let path = format!("/apis/metrics.k8s.io/v1beta1/namespaces/{namespace}/pods?labelSelector={pods}");
                let items = self.items::<PodMetrics>("resource", &path).await;
                let items = items.map_err(|cause| MetricError::Resource { resource: name.to_owned(), cause: Box::new(cause) })?;
                return Ok(Measured::PerPod(items.into_iter().filter_map(|pod| pod.sample(name, container)).collect()));
            }
            Source::Pods(metric) => {
                let path = format!("{namespace}/pods/*/{}&labelSelector={pods}", with_selector(metric, "metricLabelSelector")?);
                return Ok(Measured::PerPod(
                    self.custom_items(&path).await?.into_iter().filter_map(MetricValue::sample).collect(),
                ));
            }
            Source::Object(metric, object) => {
                let ApiResource { group, plural, .. } = self.resource_of(object).await.map_err(MetricError::DescribedObject)?;
                let object = match (group.as_str(), plural.as_str()) {
                    // Always the own namespace, whatever the name is.
                    ("", "namespaces") => "metrics".to_owned(),
                    ("", _) => format!("{plural}/{}", encoded(&object.name)),
                    _ => format!("{plural}.{group}/{}", encoded(&object.name)),
                };
                self.custom_items(&format!("{namespace}/{object}/{}", with_selector(metric, "metricLabelSelector")?)).await?
            }
            Source::External(metric) => {
                let metric = with_selector(metric, "labelSelector")?;
                self.items("external", &format!("/apis/external.metrics.k8s.io/v1beta1/namespaces/{namespace}/{metric}")).await?
            }
        };
        let total = values.iter().try_fold(0, |total, item| Some(item.amount()?.saturating_add(total)));
        Ok(Measured::Total(total.ok_or(MetricError::NotAQuantity)?))
    }

    /// An adapter may serve only the older version. `path` starts with the namespace.
    async fn custom_items(&self, path: &str) -> Result<Vec<MetricValue>, MetricError> {
        let group = self.get::<APIGroup>("/apis/custom.metrics.k8s.io").await;
        let is_old = group.is_ok_and(|group| group.versions.iter().all(|served| served.version != "v1beta2"));
        let version = if is_old { "v1beta1" } else { "v1beta2" };
        self.items("custom", &format!("/apis/custom.metrics.k8s.io/{version}/namespaces/{path}")).await
    }

    async fn items<Item: DeserializeOwned>(&self, api: &'static str, path: &str) -> Result<Vec<Item>, MetricError> {
        match self.get::<List<Item>>(path).await {
            Ok(List { items: Some(items) }) if !items.is_empty() => Ok(items),
            Ok(_) => Err(MetricError::EmptyResponse { api }),
            Err(cause) => Err(MetricError::Fetch { api, cause }),
        }
    }
}
