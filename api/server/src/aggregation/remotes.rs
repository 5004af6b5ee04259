//! The APIServices that name a Service, and what this master knows of their servers.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use bytes::Bytes;
use prometheus_client::{
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};
use serde_json::Value;
use tokio::sync::watch;
use trireme_kinds::{cells, registry::Versions};
use trireme_schema::json::Json;
use trireme_storage::model::Revision;

use crate::{
    metric_labels::Labels,
    metrics_api::resources::{CUSTOM_GROUP, USAGE_GROUP},
    objects::cache::{ChangeObserver, ObservedChange},
    outbound::webhook::connections::Client,
};

/// The server of an APIService, for as long as its spec stays the same.
pub struct Link {
    pub group: String,
    pub version: String,
    pub spec: Value,
    pub(super) client: Arc<Client>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unavailable {
    pub reason: &'static str,
    pub message: String,
}

/// The documents are the last that the server gave.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Findings {
    /// `None` until the first probe has ended.
    pub availability: Option<Result<(), Unavailable>>,
    /// The APIResourceList, and its resources in the form of aggregated discovery unless it is unreadable. Both are JSON.
    pub resources: Option<(Bytes, Option<Bytes>)>,
    /// The paths of this version and the definitions, as JSON.
    pub openapi_v2: Option<Bytes>,
    /// The query of the version's OpenAPI v3 document, with its question mark.
    pub openapi_v3_query: Option<String>,
}

#[derive(Clone)]
pub struct Remote {
    pub link: Arc<Link>,
    /// As the leader has written it into the status.
    pub is_marked_available: bool,
    pub findings: Findings,
}

/// Never changes, so documents that are made from it can be kept for as long as it is current.
#[derive(Clone, Default)]
pub struct Remotes(BTreeMap<String, Remote>);

pub struct ApiServices {
    builtin_groups: HashSet<String>,
    current: watch::Sender<Arc<Remotes>>,
    unavailable: Family<Labels<1>, Gauge>,
    /// A gauge, because a counter would have the same name as `unavailable` in OpenMetrics.
    failures: Family<Labels<2>, Gauge>,
}

/// An APIService for any version of these replaces the whole built-in group.
pub fn is_metrics_group(group: &str) -> bool {
    [USAGE_GROUP, CUSTOM_GROUP].contains(&group)
}

impl Link {
    pub fn name(&self) -> String {
        format!("{}.{}", self.version, self.group)
    }

    pub fn path(&self) -> String {
        format!("/apis/{}/{}", self.group, self.version)
    }
}

impl Remote {
    pub fn responds_to_probes(&self) -> bool {
        self.findings.availability == Some(Ok(()))
    }

    /// The resources in the form of aggregated discovery.
    pub fn last_resources(&self) -> Option<&Bytes> {
        self.findings.resources.as_ref()?.1.as_ref()
    }
}

impl Remotes {
    pub fn iter(&self) -> impl Iterator<Item = &Remote> {
        self.0.values()
    }

    pub fn named(&self, name: &str) -> Option<&Remote> {
        self.0.get(name)
    }

    pub fn find(&self, group: &str, version: &str) -> Option<&Remote> {
        self.iter().find(|remote| remote.link.group == group && remote.link.version == version)
    }

    /// Whether this server does not serve its own resources of this version.
    pub fn hides(&self, group: &str, version: &str) -> bool {
        self.iter().any(|remote| remote.link.group == group && (remote.link.version == version || is_metrics_group(group)))
    }
}

impl ApiServices {
    pub fn new(builtin: &[Versions], registry: &mut Registry) -> Self {
        let groups = builtin.iter().map(|versions| versions.stored.group.clone());
        let builtin_groups = groups.filter(|group| !is_metrics_group(group)).collect();
        let unavailable = Family::default();
        let failures = Family::default();
        registry.register(
            "aggregator_unavailable_apiservice",
            "1 while this master's probes of the APIService fail",
            unavailable.clone(),
        );
        registry.register(
            "aggregator_unavailable_apiservice_total",
            "Number of times that the APIService became unavailable",
            failures.clone(),
        );
        Self { builtin_groups, current: watch::Sender::default(), unavailable, failures }
    }

    pub fn is_builtin(&self, group: &str) -> bool {
        self.builtin_groups.contains(group)
    }

    pub fn current(&self) -> Arc<Remotes> {
        self.current.borrow().clone()
    }

    pub fn subscribe(&self) -> watch::Receiver<Arc<Remotes>> {
        self.current.subscribe()
    }

    /// Has no effect if the APIService has changed meanwhile.
    pub(super) fn note(&self, link: &Arc<Link>, findings: &Findings) {
        self.current.send_if_modified(|remotes| {
            let name = link.name();
            let is_new = remotes.named(&name).is_some_and(|known| Arc::ptr_eq(&known.link, link) && known.findings != *findings);
            if is_new {
                let failure = findings.availability.as_ref().and_then(|availability| availability.as_ref().err());
                let has_failed_before =
                    self.unavailable.get_or_create(&[("name", name.clone())]).set(failure.is_some().into()) == 1;
                if !has_failed_before && let Some(why) = failure {
                    tracing::warn!(name, error = why.message, "an APIService is not available");
                    self.failures.get_or_create(&[("name", name.clone()), ("reason", why.reason.to_owned())]).inc();
                }
                Arc::make_mut(remotes).0.entry(name).and_modify(|remote| remote.findings = findings.clone());
            }
            is_new
        });
    }

    fn change(&self, changes: &[ObservedChange], keeps_others: bool) {
        self.current.send_modify(|remotes| {
            let mut changed = if keeps_others { remotes.0.clone() } else { BTreeMap::new() };
            for ObservedChange { path, object, .. } in changes {
                match object.as_ref().and_then(|object| self.read(&object.value(), remotes.named(path))) {
                    Some(remote) => changed.insert(path.clone(), remote),
                    None => changed.remove(path),
                };
            }
            for name in remotes.0.keys().filter(|name| !changed.contains_key(*name)) {
                self.unavailable.remove(&[("name", name.clone())]);
            }
            *remotes = Arc::new(Remotes(changed));
        });
    }

    fn read(&self, object: &Value, before: Option<&Remote>) -> Option<Remote> {
        let spec = object.get("spec").filter(|spec| spec.has("service") && !self.is_builtin(spec["group"].text()))?;
        let available = cells::condition(object, "Available");
        let is_marked_available = available["status"] == "True" && available["reason"] != "Local";
        if let Some(same) = before.filter(|before| before.link.spec == *spec) {
            return Some(Remote { is_marked_available, ..same.clone() });
        }
        let [group, version] = ["group", "version"].map(|field| spec[field].text().to_owned());
        let link = Arc::new(Link { group, version, spec: spec.clone(), client: Arc::default() });
        Some(Remote { link, is_marked_available, findings: Findings::default() })
    }
}

impl ChangeObserver for ApiServices {
    fn observes(&self, segment: &str) -> bool {
        segment == "apiregistration.k8s.io/apiservices"
    }

    fn apply(&self, changes: &[ObservedChange], _: Revision) {
        self.change(changes, true);
    }

    fn replace(&self, objects: &[ObservedChange], _: Revision) {
        self.change(objects, false);
    }
}
