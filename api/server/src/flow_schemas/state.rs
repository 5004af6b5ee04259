//! Follows the FlowSchemas and priority levels, and finds the flow of a request.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::Duration,
};

use http::HeaderValue;
use parking_lot::{Mutex, RwLock};
use prometheus_client::registry::Registry;
use serde_json::{Value, json};
use trireme_schema::json::Json;
use trireme_storage::model::Revision;

use super::{
    defaults::{
        LEVELS, SCHEMAS, {self},
    },
    rules::Rule,
};
use crate::{
    access::authorization::Attributes,
    caller::context::{Origin, RequestContext},
    fairness::{
        Class, Flow,
        level::{
            Level, {self},
        },
        metrics::FairnessMetrics,
        queues::Queues,
    },
    objects::cache::{ChangeObserver, ObservedChange},
};

pub const GROUP: &str = "flowcontrol.apiserver.k8s.io";

/// Kubernetes allows a quarter of the request's time.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(15);
/// Nodes give up after 10 s, so a longer wait would only admit requests that are about to be cancelled.
const NODE_QUEUE_TIMEOUT: Duration = Duration::from_secs(5);
const SEATS_PER_USER: u64 = 32;
const SEATS_PER_NODE: u64 = 8;

pub struct FlowSchemas {
    /// The stored objects, by plural and name.
    stored: Mutex<BTreeMap<(String, String), Value>>,
    /// Those with a level, in the order in which they are tried.
    schemas: RwLock<Vec<Schema>>,
    queues: Arc<Mutex<Queues>>,
    hasher: RandomState,
    metrics: FairnessMetrics,
}

struct Schema {
    name: String,
    precedence: i64,
    rules: Vec<Rule>,
    distinguisher: String,
    class: Arc<Class>,
}

impl FlowSchemas {
    pub fn new(registry: &mut Registry) -> Self {
        let fairness = Self {
            stored: Mutex::default(),
            schemas: RwLock::default(),
            queues: Arc::default(),
            hasher: RandomState::new(),
            metrics: FairnessMetrics::new(registry),
        };
        fairness.apply(&[], Revision::default());
        fairness
    }

    /// `None` for the loops of this process. They limit themselves, and no FlowSchema can stop the cluster from healing.
    pub fn flow_of(&self, context: &RequestContext, request: &Attributes<'_>) -> Option<Flow> {
        if context.origin != Origin::Client {
            return None;
        }
        let schemas = self.schemas.read();
        let matching = schemas.iter().find(|schema| schema.rules.iter().any(|rule| rule.matches(&context.user, request)));
        let schema = matching.or_else(|| schemas.iter().find(|schema| schema.name == "catch-all"))?;
        let is_node = context.node_name().is_some();
        // Some seats are always left for the first request of another flow.
        let most_of_level = (schema.class.level.nominal_seats * 3 / 4).max(1);
        let (distinguisher, most_seats) = match schema.distinguisher.as_str() {
            "ByUser" => (context.user.name.as_str(), most_of_level.min(if is_node { SEATS_PER_NODE } else { SEATS_PER_USER })),
            "ByNamespace" => (request.namespace, most_of_level),
            _ => ("", u64::MAX),
        };
        Some(Flow {
            class: schema.class.clone(),
            id: self.hasher.hash_one((&schema.name, distinguisher)),
            most_seats,
            queue_timeout: if is_node { NODE_QUEUE_TIMEOUT } else { QUEUE_TIMEOUT },
        })
    }

    fn configure(&self, stored: &BTreeMap<(String, String), Value>) {
        let defaults: Vec<_> = defaults::all().map(|(plural, name, spec)| (plural, name, json!({ "spec": spec }))).collect();
        let objects = |wanted: &str| -> HashMap<&str, &Value> {
            let defaults = defaults.iter().map(|(plural, name, object)| (*plural, *name, object));
            let stored = stored.iter().map(|((plural, name), object)| (plural.as_str(), name.as_str(), object));
            defaults.chain(stored).filter(|(plural, ..)| *plural == wanted).map(|(_, name, object)| (name, object)).collect()
        };
        let level_objects = objects(LEVELS);
        let all_shares = level_objects.values().map(|object| level::shares(&object["spec"])).sum();
        let levels: HashMap<&str, Arc<Level>> =
            level_objects.iter().map(|(name, object)| (*name, Arc::new(Level::new(name, &object["spec"], all_shares)))).collect();

        let mut schemas = Vec::new();
        for (name, object) in objects(SCHEMAS) {
            let spec = &object["spec"];
            let Some(level) = levels.get(spec.at("priorityLevelConfiguration.name").text()) else { continue };
            let class = Class {
                level: level.clone(),
                uids: [uid_header(object), uid_header(level_objects[&*level.name])],
                metrics: self.metrics.of_schema(name, &level.name),
                queues: self.queues.clone(),
            };
            schemas.push(Schema {
                name: name.to_owned(),
                precedence: spec["matchingPrecedence"].int(),
                rules: spec["rules"].items().iter().map(Rule::new).collect(),
                distinguisher: spec.at("distinguisherMethod.type").text().to_owned(),
                class: Arc::new(class),
            });
        }
        // `exempt` wins every tie, so an administrator can always delete a broken FlowSchema.
        schemas.sort_by_cached_key(|schema| (schema.precedence, schema.name != "exempt", schema.name.clone()));
        self.metrics.show_levels(levels.values().map(Arc::as_ref));
        self.queues.lock().configure(levels.into_values());
        *self.schemas.write() = schemas;
    }
}

impl ChangeObserver for FlowSchemas {
    fn observes(&self, segment: &str) -> bool {
        segment.split_once('/').is_some_and(|(group, _)| group == GROUP)
    }

    fn apply(&self, changes: &[ObservedChange], _: Revision) {
        let mut stored = self.stored.lock();
        for ObservedChange { segment, path, object } in changes {
            let key = (segment.rsplit('/').next().unwrap_or_default().to_owned(), path.clone());
            match object {
                Some(object) => stored.insert(key, object.value()),
                None => stored.remove(&key),
            };
        }
        self.configure(&stored);
    }

    fn replace(&self, objects: &[ObservedChange], at: Revision) {
        self.stored.lock().clear();
        self.apply(objects, at);
    }
}

fn uid_header(object: &Value) -> Option<HeaderValue> {
    HeaderValue::from_str(object.at("metadata.uid").as_str()?).ok()
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, future::join_all};
    use tokio::time::Instant;

    use super::*;
    use crate::fairness::{Seat, give_up_seat_if_slow};

    fn node(name: &str) -> RequestContext {
        RequestContext::authenticated(format!("system:node:{name}"), ["system:nodes".to_owned()])
    }

    fn flow(fairness: &FlowSchemas, who: &RequestContext, resource: &str) -> Flow {
        let (group, namespace) = if resource == "leases" { ("coordination.k8s.io", "kube-node-lease") } else { ("", "") };
        fairness.flow_of(who, &Attributes { verb: "update", group, resource, namespace, ..Attributes::default() }).unwrap()
    }

    /// Takes seats until a request has to wait.
    fn take_all(flow: &Flow) -> Vec<Seat> {
        std::iter::from_fn(|| tokio::task::unconstrained(flow.wait_for_seat()).now_or_never()?.ok()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_waits_only_for_its_own_requests() {
        let fairness = FlowSchemas::new(&mut Registry::default());
        let own = flow(&fairness, &node("a"), "pods");
        let mut seats = take_all(&own);
        assert_eq!(seats.len() as u64, SEATS_PER_NODE);
        assert!(flow(&fairness, &node("b"), "pods").wait_for_seat().await.is_ok());
        let freeing = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            seats.pop();
        };
        let (responses, ()) = tokio::join!(join_all((0..400).map(|_| own.wait_for_seat())), freeing);
        assert_eq!(responses.iter().filter(|response| response.is_ok()).count(), 1);
        let refused = responses.into_iter().find_map(Result::err).unwrap();
        assert_eq!((refused.code, refused.details.and_then(|details| details.retry_after_seconds)), (429, Some(1)));
        assert!(fairness.flow_of(&RequestContext::controller("node-controller"), &Attributes::default()).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeats_do_not_wait_behind_any_other_requests() {
        let fairness = FlowSchemas::new(&mut Registry::default());
        let of_all = |who: fn(&str) -> RequestContext, resource| -> Vec<Seat> {
            (0..200).flat_map(|number| take_all(&flow(&fairness, &who(&number.to_string()), resource))).collect()
        };
        let taken = [of_all(node, "pods"), of_all(node, "nodes"), of_all(|name| RequestContext::authenticated(name, []), "pods")];
        assert_eq!(taken.each_ref().map(Vec::len), [163, 157, 471]);
        assert_eq!(of_all(node, "leases").len(), 600);
        let started = Instant::now();
        assert!(matches!(flow(&fairness, &node("late"), "pods").wait_for_seat().await, Err(status) if status.code == 429));
        assert_eq!(started.elapsed(), NODE_QUEUE_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn large_bodies_are_limited() {
        let fairness = FlowSchemas::new(&mut Registry::default());
        let mut seats = take_all(&flow(&fairness, &node("a"), "pods"));
        for position in [0, 0, 1] {
            seats[position].admit_large_body().await.unwrap();
        }
        assert_eq!(seats[2].admit_large_body().await.map_err(|status| status.code), Err(429));
        let mut admin = flow(&fairness, &RequestContext::master("admin"), "pods").wait_for_seat().await.unwrap();
        admin.admit_large_body().await.expect("no limit");
    }

    #[tokio::test(start_paused = true)]
    async fn a_list_costs_seats_by_its_size_until_it_is_sent() {
        let fairness = FlowSchemas::new(&mut Registry::default());
        let flow = flow(&fairness, &RequestContext::authenticated("jane", []), "pods");
        for (size_bytes, free) in [(90_000, 32), (250_000, 29), (1 << 30, 24)] {
            let _sending = flow.wait_for_seat().await.unwrap().admit_list(|| size_bytes).await.unwrap();
            assert_eq!(take_all(&flow).len(), free, "{size_bytes}");
            tokio::time::sleep(Duration::from_secs(11)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_waits_for_a_slow_server_frees_its_seat() {
        let fairness = FlowSchemas::new(&mut Registry::default());
        let flow = flow(&fairness, &node("a"), "pods");
        let hanging =
            take_all(&flow).into_iter().map(|seat| seat.hold_during(give_up_seat_if_slow(std::future::pending::<()>())));
        tokio::select! {
            _ = join_all(hanging) => unreachable!(),
            seat = flow.wait_for_seat() => assert!(seat.is_ok()),
        }
    }
}
