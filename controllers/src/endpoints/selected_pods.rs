//! The pods that each Service selects, updated with every change of a pod. So neither a reconcile of one Service nor a change of
//! one pod looks at all the others.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use k8s_openapi::api::core::v1::Service;
use parking_lot::Mutex;
use tokio::time::Instant;
use trireme_controlloop::{
    Change, Informer, ObjectKey,
    meta::{is_deleting, name, namespace},
};
use trireme_placement::pod_summary::PodSummary;

use super::backends::{matches, selector};
use crate::{
    common::{
        pod_status::{is_finished, is_ready},
        zones::{lost::is_lost, moving::is_draining},
    },
    node_lifecycle::node_of,
};

/// The shortest time between two writes for a Service when its pods change. A rollout changes many pods in a row.
pub const BATCH_INTERVAL: Duration = Duration::from_millis(250);
/// A reconcile visits every pod of its Service. So a Service with more than 1,000 pods gets fewer reconciles, and the same share
/// of the CPU.
const BATCH_INTERVAL_PER_POD: Duration = Duration::from_micros(250);
const MAX_BATCH_INTERVAL: Duration = Duration::from_secs(2);

fn batch_interval(pods: usize) -> Duration {
    BATCH_INTERVAL_PER_POD.saturating_mul(u32::try_from(pods).unwrap_or(u32::MAX)).clamp(BATCH_INTERVAL, MAX_BATCH_INTERVAL)
}

/// What one Service selects.
struct Selection {
    selector: BTreeMap<String, String>,
    /// By name.
    pods: BTreeMap<String, Arc<PodSummary>>,
    last_write: Option<Instant>,
}

/// The pods of every Service that a reconcile has asked for.
#[derive(Default)]
pub struct SelectedPods {
    selections: Mutex<Selections>,
}

#[derive(Default)]
struct Selections {
    by_service: HashMap<ObjectKey, Selection>,
    /// The Services by one label of their selector. Only these can select a pod with that label.
    by_label: HashMap<String, BTreeSet<ObjectKey>>,
}

fn label_key(namespace: &str, (key, value): (&String, &String)) -> String {
    format!("{namespace}/{key}={value}")
}

impl Selections {
    fn insert(&mut self, service: ObjectKey, selector: BTreeMap<String, String>, pods: BTreeMap<String, Arc<PodSummary>>) {
        let last_write = self.by_service.get(&service).and_then(|former| former.last_write);
        self.remove(&service);
        // Many selectors have a label in common, such as `app`. With the rarest one, each pod has few candidates.
        let labels = selector.iter().map(|label| label_key(&service.namespace, label));
        if let Some(label) = labels.min_by_key(|label| self.by_label.get(label).map_or(0, BTreeSet::len)) {
            self.by_label.entry(label).or_default().insert(service.clone());
        }
        self.by_service.insert(service, Selection { selector, pods, last_write });
    }

    fn remove(&mut self, service: &ObjectKey) {
        let Some(former) = self.by_service.remove(service) else { return };
        for label in former.selector.iter().map(|label| label_key(&service.namespace, label)) {
            let Some(services) = self.by_label.get_mut(&label) else { continue };
            services.remove(service);
            if services.is_empty() {
                self.by_label.remove(&label);
            }
        }
    }

    /// The Services that may select the pod.
    fn candidates(&self, pod: &PodSummary) -> impl Iterator<Item = &ObjectKey> {
        let labels = pod.metadata.labels.iter().flatten();
        labels.filter_map(|label| self.by_label.get(&label_key(namespace(&pod.metadata), label))).flatten()
    }
}

/// Whether both versions of a pod have the same endpoints. Most changes of a pod are of no interest to its Services.
fn has_same_endpoints(old: &PodSummary, new: &PodSummary) -> bool {
    let addresses = |pod: &PodSummary| pod.status.as_ref().map(|status| (status.pod_ip.clone(), status.pod_ips.clone()));
    let state = |pod: &PodSummary| (is_ready(pod), is_deleting(&pod.metadata), is_draining(pod), is_lost(pod), is_finished(pod));
    old.metadata.uid == new.metadata.uid
        && state(old) == state(new)
        && node_of(old) == node_of(new)
        && addresses(old) == addresses(new)
}

impl SelectedPods {
    /// Subscribes to changes of pods. Calls `changed` with each Service whose endpoints have changed, and how long to wait before
    /// its next reconcile.
    pub fn follow(pods: &Informer<PodSummary>, changed: impl Fn(ObjectKey, Duration) + Send + Sync + 'static) -> Arc<Self> {
        let selected = Arc::new(Self::default());
        let followed = selected.clone();
        pods.on_later_change(move |change| {
            for (service, delay) in followed.apply(change) {
                changed(service, delay);
            }
        });
        selected
    }

    /// Finds the pods of all these Services in one pass. Without it, the first reconcile of each looks at its whole namespace.
    pub fn load(&self, services: &[Arc<Service>], all: &Informer<PodSummary>) {
        let mut selections = self.selections.lock();
        for service in services {
            if let Some(selector) = selector(service) {
                selections.insert(ObjectKey::of(&**service), selector.clone(), BTreeMap::new());
            }
        }
        let namespaces: BTreeSet<String> = selections.by_service.keys().map(|service| service.namespace.clone()).collect();
        for pod in namespaces.iter().flat_map(|namespace| all.list_in(namespace)) {
            let candidates: Vec<ObjectKey> = selections.candidates(&pod).cloned().collect();
            for service in candidates {
                let selection = selections.by_service.get_mut(&service);
                let selection = selection.filter(|selection| matches(&selection.selector, pod.metadata.labels.as_ref()));
                if let Some(selection) = selection {
                    selection.pods.insert(name(&pod.metadata).to_owned(), pod.clone());
                }
            }
        }
    }

    /// The pods that the Service selects, ordered by name; none without a selector.
    pub fn pods_of(&self, key: &ObjectKey, service: &Service, all: &Informer<PodSummary>) -> Vec<Arc<PodSummary>> {
        let Some(selector) = selector(service) else { return Vec::new() };
        // The lock is held while the cache is read, so that a change that the cache does not show yet is applied afterwards.
        let mut selections = self.selections.lock();
        if selections.by_service.get(key).is_none_or(|known| known.selector != *selector) {
            let pods = all.list_in(&key.namespace).into_iter().filter(|pod| matches(selector, pod.metadata.labels.as_ref()));
            let pods = pods.map(|pod| (name(&pod.metadata).to_owned(), pod)).collect();
            selections.insert(key.clone(), selector.clone(), pods);
        }
        selections.by_service.get(key).map(|selection| selection.pods.values().cloned().collect()).unwrap_or_default()
    }

    /// The Services that have a pod on any of these nodes. Visits the pods of all Services.
    pub fn services_on(&self, nodes: &HashSet<String>) -> Vec<ObjectKey> {
        let is_affected =
            |selection: &Selection| selection.pods.values().any(|pod| node_of(pod).is_some_and(|node| nodes.contains(node)));
        let selections = self.selections.lock();
        selections.by_service.iter().filter(|(_, selection)| is_affected(selection)).map(|(service, _)| service.clone()).collect()
    }

    /// To be called when the endpoints of the Service are written. Changes within the next [`BATCH_INTERVAL`] share one
    /// reconcile.
    pub fn record_write(&self, service: &ObjectKey) {
        if let Some(selection) = self.selections.lock().by_service.get_mut(service) {
            selection.last_write = Some(Instant::now());
        }
    }

    /// To be called when the Service is deleted or no longer has a selector.
    pub fn forget(&self, key: &ObjectKey) {
        self.selections.lock().remove(key);
    }

    /// Returns the affected Services. Services that no reconcile has asked for yet are left out, because their first reconcile is
    /// still queued.
    fn apply(&self, change: &Change<PodSummary>) -> Vec<(ObjectKey, Duration)> {
        let pod = change.object();
        let name = name(&pod.metadata);
        let mut selections = self.selections.lock();
        let mut candidates: BTreeSet<ObjectKey> = selections.candidates(pod).cloned().collect();
        if let Change::Updated { old, .. } = change
            && old.metadata.labels != pod.metadata.labels
        {
            candidates.extend(selections.candidates(old).cloned());
        }
        let affected = candidates.into_iter().filter_map(|service| {
            let selection = selections.by_service.get_mut(&service)?;
            // A newer pod may already have the name.
            let is_same = selection.pods.get(name).is_none_or(|known| known.metadata.uid == pod.metadata.uid);
            if matches!(change, Change::Deleted(_)) && !is_same {
                return None;
            }
            let is_selected = !matches!(change, Change::Deleted(_)) && matches(&selection.selector, pod.metadata.labels.as_ref());
            let before =
                if is_selected { selection.pods.insert(name.to_owned(), pod.clone()) } else { selection.pods.remove(name) };
            let is_changed = match &before {
                Some(before) => !is_selected || !has_same_endpoints(before, pod),
                None => is_selected,
            };
            // A new pod is often ready soon after it has an address. Then one write is enough, and it need not wait for the
            // first.
            let has_traffic = is_ready(pod) || before.is_some_and(|before| is_ready(&before));
            let interval = batch_interval(selection.pods.len());
            let delay = match selection.last_write {
                _ if !has_traffic => interval,
                Some(write) => interval.saturating_sub(write.elapsed()),
                None => Duration::ZERO,
            };
            is_changed.then_some((service, delay))
        });
        affected.collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use tokio_util::{sync::CancellationToken, task::TaskTracker};
    use trireme_controlloop::{Informers, testing::FakeApi};

    use super::*;
    use crate::endpoints::backends::samples::{pod_json, service};

    type Changed = Arc<Mutex<Vec<ObjectKey>>>;

    /// An informer of pods, and the Services that were reported as changed.
    fn follow(api: &FakeApi, shutdown: &CancellationToken) -> (Arc<Informer<PodSummary>>, Arc<SelectedPods>, Changed) {
        let pods = Informers::new(api.client(), TaskTracker::new(), shutdown.clone(), 1).get::<PodSummary>();
        let changed = Changed::default();
        let reported = changed.clone();
        let selected = SelectedPods::follow(&pods, move |service, _| reported.lock().push(service));
        (pods, selected, changed)
    }

    #[tokio::test(start_paused = true)]
    async fn selections_match_pods_and_selectors() {
        let api = FakeApi::default();
        let label = |app: &str| json!({"metadata": {"labels": {"app": app}}});
        for (name, app) in [("a", "web"), ("b", "web"), ("c", "other")] {
            api.add(pod_json(name, "10.1.0.1", label(app)));
        }
        let shutdown = CancellationToken::new();
        let (pods, selected, _) = follow(&api, &shutdown);
        pods.synced().await;
        let key = ObjectKey::new("n", "web");
        let names = |service: &Service| {
            let names: Vec<String> =
                selected.pods_of(&key, service, &pods).iter().map(|pod| name(&pod.metadata).to_owned()).collect();
            names.concat()
        };
        let web = service(Value::Null);
        let other = service(json!({"spec": {"selector": {"app": "other"}}}));
        assert_eq!(names(&web), "ab");
        api.edit("pods", "c", |pod| pod["metadata"]["labels"]["app"] = json!("web"));
        api.until("c joins", |_| names(&web) == "abc").await;
        api.edit("pods", "a", |pod| pod["metadata"]["labels"]["app"] = json!("other"));
        api.until("a leaves", |_| names(&web) == "bc").await;
        api.delete("pods", "b", "Background");
        api.until("b goes", |_| names(&web) == "c").await;
        assert_eq!(names(&other), "a");
        shutdown.cancel();
    }

    #[tokio::test(start_paused = true)]
    async fn only_services_whose_endpoints_change_are_reported() {
        let api = FakeApi::default();
        api.add(pod_json("a", "10.1.0.1", Value::Null));
        let shutdown = CancellationToken::new();
        let (pods, selected, changed) = follow(&api, &shutdown);
        pods.synced().await;
        let of =
            |name: &str, app: &str| Arc::new(service(json!({"metadata": {"name": name}, "spec": {"selector": {"app": app}}})));
        selected.load(&[of("web", "web"), of("twin", "web"), of("other", "other")], &pods);
        let changes = async |change: &dyn Fn(&mut Value)| {
            let before = changed.lock().len();
            api.edit("pods", "a", change);
            tokio::time::sleep(Duration::from_secs(1)).await;
            changed.lock()[before..].iter().map(|service| service.name.clone()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(changes(&|pod| pod["metadata"]["annotations"] = json!({"a": "b"})).await, "");
        assert_eq!(changes(&|pod| pod["status"]["conditions"][0]["status"] = json!("False")).await, "twin web");
        assert_eq!(changes(&|pod| pod["status"]["podIPs"] = json!([{"ip": "10.1.0.9"}])).await, "twin web");
        assert_eq!(changes(&|pod| pod["metadata"]["labels"]["app"] = json!("other")).await, "other twin web");
        shutdown.cancel();
    }

    #[test]
    fn a_label_that_all_selectors_share_does_not_make_all_services_candidates() {
        let labels =
            |number: u32| BTreeMap::from([("app".to_owned(), "db".to_owned()), ("shard".to_owned(), number.to_string())]);
        let key = |number: u32| ObjectKey::new("n", number.to_string());
        let mut selections = Selections::default();
        (0..1000).for_each(|number| selections.insert(key(number), labels(number), BTreeMap::new()));
        let pod = serde_json::from_value(json!({"metadata": {"namespace": "n", "labels": labels(7)}})).unwrap();
        assert_eq!(selections.candidates(&pod).collect::<Vec<_>>(), [&key(0), &key(7)]);
        (0..1000).for_each(|number| selections.remove(&key(number)));
        assert!(selections.by_label.is_empty());
    }
}
