//! A ClusterRole with an `aggregationRule` gets the rules of all ClusterRoles that it selects.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{Arc, LazyLock},
    time::Duration,
};

use serde_json::Value;
use trireme_api::selector::LabelSelector;
use trireme_kinds::{registry::Part, status::Status};
use trireme_schema::{json::Json, projection::Projection};
use trireme_storage::model::Revision;

use crate::{
    ApiServer,
    authorization::rbac::GROUP,
    cache::{CacheEvent, CachedObject, Delivery, Filter, ObjectMap, ResourceCache, TryNext},
    context::RequestContext,
    work_pool::run_blocking,
    write::{Target, Write},
};

const MANAGER: &str = "clusterrole-aggregation-controller";
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// An aggregated role leaves out further rules. If it could not be written, it would keep rules that were taken away.
const RULES_LIMIT_BYTES: usize = 1024 * 1024;

/// The roles with an aggregation rule, by name.
#[derive(Default)]
struct Aggregates(BTreeMap<Arc<str>, Aggregate>);

struct Aggregate {
    selectors: Arc<[LabelSelector]>,
    is_outdated: bool,
}

pub async fn run(server: &ApiServer, context: &RequestContext) {
    let context = &context.for_loop("clusterrole-aggregation-controller");
    let Some(cache) = server.builtin.get(GROUP, "v1", "clusterroles").and_then(|roles| server.caches.get(roles)) else { return };
    loop {
        follow(server, context, &cache).await;
    }
}

/// Returns when it has missed changes.
async fn follow(server: &ApiServer, context: &RequestContext, cache: &Arc<ResourceCache>) {
    let (snapshot, mut changes) = cache.snapshot_and_subscribe(Filter::default(), Revision::default());
    let mut aggregates = Aggregates::default();
    for (_, role) in snapshot.objects {
        aggregates.add(&role);
        tokio::task::consume_budget().await;
    }
    loop {
        let delivery = match changes.try_next() {
            TryNext::Delivery(delivery) => Some(delivery),
            TryNext::Disconnected => None,
            TryNext::Empty => {
                aggregates.update_outdated(server, context, cache).await;
                tokio::select! {
                    delivery = changes.next() => delivery,
                    () = tokio::time::sleep(RETRY_DELAY), if aggregates.0.values().any(|role| role.is_outdated) => continue,
                }
            }
        };
        match delivery {
            Some(Delivery::Event(event)) => aggregates.note(&event.change),
            Some(Delivery::Transaction(events)) => events.iter().for_each(|event| aggregates.note(&event.change)),
            Some(Delivery::Expired) | None => return,
        }
    }
}

impl Aggregates {
    fn add(&mut self, role: &CachedObject) {
        static RULE: LazyLock<Projection> = LazyLock::new(|| Projection::new(["aggregationRule"]));
        let fields = RULE.parse(&role.json).unwrap_or_default();
        if fields.has("aggregationRule") {
            let selectors = fields.at("aggregationRule.clusterRoleSelectors").items().iter();
            let selectors = selectors.filter_map(|selector| LabelSelector::from_json(selector).ok()).collect();
            self.0.insert(role.path.clone(), Aggregate { selectors, is_outdated: true });
        }
    }

    fn note(&mut self, change: &CacheEvent) {
        for role in change.previous.iter().chain(&change.current) {
            self.0.remove(&role.path);
            for aggregate in self.0.values_mut() {
                aggregate.is_outdated |= aggregate.selectors.iter().any(|selector| selector.matches(&**role));
            }
        }
        change.current.iter().for_each(|role| self.add(role));
    }

    async fn update_outdated(&mut self, server: &ApiServer, context: &RequestContext, cache: &ResourceCache) {
        for (name, aggregate) in self.0.iter_mut().filter(|(_, aggregate)| aggregate.is_outdated) {
            let target = Target { resource: cache.resource().clone(), namespace: None, name: name.to_string() };
            let write = Write { manager: MANAGER, ..Write::own(server, context, target) };
            match update(&write, aggregate.selectors.clone(), cache.snapshot(Revision::default()).objects).await {
                Err(status) if status.code != 404 => {
                    tracing::warn!(%name, %status, "failed to aggregate a ClusterRole; retrying")
                }
                _ => aggregate.is_outdated = false,
            }
        }
    }
}

async fn update(write: &Write<'_>, selectors: Arc<[LabelSelector]>, roles: ObjectMap) -> Result<(), Status> {
    let name = write.target.name.clone();
    let Some(rules) = run_blocking(move || changed_rules(&name, &selectors, roles)).await else { return Ok(()) };
    let replace_rules = |role: &mut Value| {
        if role.has("aggregationRule") {
            role.set("rules", rules.clone());
        }
    };
    write.edit(Part::Main, &replace_rules).await
}

/// The rules that a role should have, unless it has them. Their order does not count, or roles that select each other could
/// change forever.
fn changed_rules(name: &str, selectors: &[LabelSelector], mut roles: ObjectMap) -> Option<Vec<Value>> {
    let stored = roles.remove(name)?.value();
    let (mut rules, mut seen_roles, mut seen_rules, mut size_bytes) = (Vec::new(), HashSet::new(), HashSet::new(), 0);
    let parts = selectors.iter().flat_map(|selector| roles.values().filter(|role| selector.matches(&***role)));
    for rule in parts.filter(|part| seen_roles.insert(&part.path)).flat_map(|part| part.value()["rules"].items().to_vec()) {
        let text = rule.to_string();
        if seen_rules.contains(&text) {
            continue;
        }
        size_bytes += text.len();
        if size_bytes > RULES_LIMIT_BYTES {
            tracing::warn!(name, "an aggregated ClusterRole is too large; leaving out its last rules");
            break;
        }
        seen_rules.insert(text);
        rules.push(rule);
    }
    (stored["rules"].items().iter().map(Value::to_string).collect::<HashSet<_>>() != seen_rules).then_some(rules)
}
