//! `custom.metrics.k8s.io`: what pods export for Prometheus. The metric of another object is the sum over the pods that it
//! selects.

use std::sync::{Arc, LazyLock};

use http::Method;
use jiff::Timestamp;
use serde_json::{Value, json};
use trireme_kinds::{
    names::BuiltIn,
    registry::Resource,
    status::{Reason, Status},
};
use trireme_primitives::{
    quantity::{Format, Quantity},
    selector::LabelSelector,
};
use trireme_schema::{json::Json, projection::Projection};

use super::{
    exporters::{Exporters, Sample, ScrapeError},
    resources::{CUSTOM_GROUP, CUSTOM_VERSIONS, DESCRIBED},
    state::MetricsApi,
};
use crate::{
    caller::context::RequestContext,
    http::{
        body::ResponseBody,
        negotiate::Encoding,
        respond,
        router::path::{ResourcePath, not_allowed},
    },
    limits::caller_class::CallerClass,
    objects::{
        cache::{CachedObject, Filter},
        selector_text::selector_text,
    },
    query::{Query, percent_encode},
};

/// The selector of each object is compared with all pods of the namespace.
const SELECTING_OBJECTS_LIMIT: usize = 100;
/// For the name of a metric and its selector together.
const METRIC_LIMIT_BYTES: usize = 1024;

struct MetricRequest {
    version: String,
    namespace: String,
    resource: Arc<Resource>,
    /// `None` for `*`.
    name: Option<String>,
    filter: Filter,
    metric: String,
    /// Selects among the series of the metric.
    series: LabelSelector,
}

/// # Errors
/// 404 if no object has the metric, or 503 if the reason is a ready pod that cannot be scraped.
pub async fn respond(
    api: &Arc<MetricsApi>,
    context: &RequestContext,
    method: &Method,
    path: &ResourcePath,
    query: &Query,
) -> Result<http::Response<ResponseBody>, Status> {
    let request = MetricRequest::parse(api, path, query)?;
    if method != Method::GET {
        return Err(not_allowed());
    }
    let class = CallerClass::for_caller(context);
    let snapshot = api.objects.cache(&request.resource)?.snapshot(api.objects.caches().applied());
    let (objects, _) = snapshot.select(&request.filter, None, usize::MAX).await;
    if objects.len() > SELECTING_OBJECTS_LIMIT && !request.resource.is(BuiltIn::Pods) {
        return Err(Status::bad_request(format!("the selector must match at most {SELECTING_OBJECTS_LIMIT} objects")));
    }
    let cached = api.clone();
    let find_pods = move || {
        let pods: Vec<_> = objects.iter().map(|object| request.pods_of(&cached, object)).collect();
        (Exporters::among(pods.iter().flatten()), objects.into_iter().zip(pods), request)
    };
    let (mut exporters, described, request) = api.limits.work_pool().run(class, find_pods).await;
    let metric = percent_encode(&request.metric);
    let series = percent_encode(&request.series.to_string());
    exporters.ask(api, &format!("metric={metric}&selector={series}")).await;
    let now = api.objects.now();
    let encode = move || {
        let list = request.list(described.map(|(object, pods)| (object, exporters.sum(&pods))), now)?;
        Ok(respond::value_document(200, &list, Encoding::Json))
    };
    api.limits.work_pool().run(class, encode).await
}

impl MetricRequest {
    fn parse(api: &MetricsApi, path: &ResourcePath, query: &Query) -> Result<Self, Status> {
        let (namespace, plural, name, metric) = match (&path.namespace, path.plural.as_str(), &path.name, &path.subresource) {
            _ if path.watch || !path.rest.is_empty() || !CUSTOM_VERSIONS.contains(&&*path.version) => {
                return Err(Status::unknown_path());
            }
            (Some(namespace), "metrics", Some(metric), None) => (namespace, "namespaces", Some(namespace), metric),
            (Some(namespace), plural, Some(name), Some(metric)) if plural != "namespaces" && DESCRIBED.contains(&plural) => {
                (namespace, plural, Some(name).filter(|name| *name != "*"), metric)
            }
            _ => return Err(Status::unknown_path()),
        };
        let (plural, group) = plural.split_once('.').unwrap_or((plural, ""));
        let resource = api.objects.builtin().get(group, "v1", plural).ok_or_else(Status::unknown_path)?.clone();
        let series = query.get("metricLabelSelector").unwrap_or_default();
        if metric.len() + series.len() > METRIC_LIMIT_BYTES {
            return Err(Status::bad_request(format!("a metric and its selector must have at most {METRIC_LIMIT_BYTES} bytes")));
        }
        // A field selector would tell about the objects themselves, which the caller may have no permission to read.
        let labels = Query::parse(Some(&query.select(&["labelSelector"])));
        let scope = if plural == "namespaces" { None } else { Some(namespace.as_str()) };
        Ok(Self {
            version: path.version.clone(),
            namespace: namespace.clone(),
            filter: Filter::parse(&resource, scope, name.map(String::as_str), &labels)?,
            resource,
            name: name.cloned(),
            metric: metric.clone(),
            series: LabelSelector::parse(series).map_err(|error| Status::bad_request(error.to_string()))?,
        })
    }

    fn pods_of(&self, api: &MetricsApi, object: &Arc<CachedObject>) -> Vec<Arc<CachedObject>> {
        static SELECTOR: LazyLock<Projection> = LazyLock::new(|| Projection::new(["spec.selector"]));
        let selector = match self.resource.plural.as_str() {
            "pods" => return vec![object.clone()],
            "namespaces" => LabelSelector::everything(),
            _ => {
                let text = selector_text(SELECTOR.parse(&object.json).unwrap_or_default().at("spec.selector"));
                match LabelSelector::parse(&text) {
                    Ok(selector) if !text.is_empty() => selector,
                    _ => LabelSelector::nothing(),
                }
            }
        };
        let mut pods = api.objects.all_cached(BuiltIn::Pods, Some(&self.namespace));
        pods.retain(|pod| selector.matches(&**pod));
        pods.shrink_to_fit();
        pods
    }

    /// The MetricValueList. It leaves out the objects without a value, and is an error if none is left.
    fn list(
        &self,
        sums: impl Iterator<Item = (Arc<CachedObject>, Result<Option<Sample>, ScrapeError>)>,
        now: Timestamp,
    ) -> Result<Value, Status> {
        let mut items = Vec::new();
        let mut failure = None;
        for (object, sum) in sums {
            match sum {
                Ok(sample) => items.extend(sample.map(|sample| self.item(&object, sample, now))),
                Err(error) => failure = Some(error),
            }
        }
        if items.is_empty() {
            let objects = format!("{} {}", self.resource.qualified_plural(), self.name.as_deref().unwrap_or_default());
            let message = format!("the server could not find the metric {} for {}", self.metric, objects.trim_end());
            return Err(match failure {
                Some(error) => Status::unavailable(error.to_string()),
                None => Status::new(404, Reason::NotFound, message),
            });
        }
        let mut list =
            json!({ "kind": "MetricValueList", "apiVersion": format!("{CUSTOM_GROUP}/{}", self.version), "metadata": {} });
        list.set("items", items);
        Ok(list)
    }

    fn item(&self, object: &CachedObject, sample: Sample, now: Timestamp) -> Value {
        let mut item = json!({
            "describedObject": { "apiVersion": self.resource.api_version, "kind": self.resource.kind, "name": object.name() },
            "timestamp": format!("{now:.0}"),
            "value": Quantity::from_millis((sample.value * 1000.0).round() as i64, Format::DecimalSi).to_string(),
        });
        let (name, window) = if self.version == "v1beta1" { ("metricName", "window") } else { ("metric.name", "windowSeconds") };
        item.set(name, self.metric.as_str());
        if let Some(seconds) = sample.window_seconds {
            item.set(window, seconds);
        }
        if let Some(namespace) = object.namespace() {
            item.set("describedObject.namespace", namespace);
        }
        item
    }
}
