//! A ClusterRole with an `aggregationRule` gets the rules of all ClusterRoles that it selects.
//!
//! Watches ClusterRoles. Owns the rules of the aggregated ones.

use std::{collections::HashSet, sync::Arc};

use futures::future::BoxFuture;
use k8s_openapi::api::rbac::v1::{ClusterRole, PolicyRule};
use kube::{Api, ResourceExt, api::PostParams};
use parking_lot::Mutex;
use serde_json::json;
use trireme_controlloop::{
    Change, ControllerError, Informer, Next, ObjectKey, WorkQueue,
    error::{Doing, is_not_found},
};
use trireme_primitives::selector::LabelSelector;

use crate::context::ControllerContext;

/// The controller's name in logs, and the manager of the rules.
pub const NAME: &str = "clusterrole-aggregation-controller";
/// An aggregated role leaves out further rules. If it could not be written, it would keep rules that were taken away.
const RULES_LIMIT_BYTES: usize = 1024 * 1024;

struct Controller {
    api: Api<ClusterRole>,
    roles: Arc<Informer<ClusterRole>>,
    /// The roles with an aggregation rule.
    aggregates: Mutex<HashSet<ObjectKey>>,
    queue: Arc<WorkQueue<ObjectKey>>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller = Arc::new(Controller {
        api: Api::all(context.client.clone()),
        roles: context.informers.get(),
        aggregates: Mutex::default(),
        queue: WorkQueue::new(NAME, context.seed),
    });
    context
        .control_loop(&controller, &controller.queue)
        .on(&controller.roles, Controller::role_changed)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

impl Controller {
    /// Any role can be a part of any aggregate, and there are few of those.
    fn role_changed(&self, change: &Change<ClusterRole>) {
        let role = change.object();
        let mut aggregates = self.aggregates.lock();
        if role.aggregation_rule.is_some() && !matches!(change, Change::Deleted(_)) {
            aggregates.insert(ObjectKey::of(&**role));
        } else {
            aggregates.remove(&ObjectKey::of(&**role));
        }
        for key in aggregates.iter() {
            self.queue.add(key.clone());
        }
    }

    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(role) = self.roles.get(key) else { return Ok(Next::Done) };
        let Some(rules) = changed_rules(&role, &self.roles.list()) else { return Ok(Next::Done) };
        let changed = ClusterRole { rules: Some(rules), ..(*role).clone() };
        let as_manager = PostParams { field_manager: Some(NAME.to_owned()), ..PostParams::default() };
        match self.api.replace(&key.name, &as_manager, &changed).await {
            Err(failure) if is_not_found(&failure) => Ok(Next::Done),
            outcome => outcome.map(|_| Next::Done).doing(|| format!("aggregating ClusterRole {key}")),
        }
    }
}

/// The rules that a role should have, unless it has them. Their order does not count, or roles that select each other could
/// change forever.
fn changed_rules(role: &ClusterRole, all: &[Arc<ClusterRole>]) -> Option<Vec<PolicyRule>> {
    let selectors = role.aggregation_rule.as_ref()?.cluster_role_selectors.iter().flatten();
    let selectors = selectors.filter_map(|selector| LabelSelector::from_json(&json!(selector)).ok());
    let mut seen_roles = HashSet::from([&role.metadata.name]);
    let mut parts = Vec::new();
    for selector in selectors {
        parts.extend(all.iter().filter(|part| selector.matches(part.labels()) && seen_roles.insert(&part.metadata.name)));
    }

    let mut rules = Vec::new();
    let mut seen_rules = HashSet::new();
    let mut size_bytes = 0;
    for rule in parts.into_iter().flat_map(|part| part.rules.iter().flatten()) {
        let text = json!(rule).to_string();
        if seen_rules.contains(&text) {
            continue;
        }
        size_bytes += text.len();
        if size_bytes > RULES_LIMIT_BYTES {
            tracing::warn!(name = role.name_any(), "an aggregated ClusterRole is too large; leaving out its last rules");
            break;
        }
        seen_rules.insert(text);
        rules.push(rule.clone());
    }
    let stored: HashSet<String> = role.rules.iter().flatten().map(|rule| json!(rule).to_string()).collect();
    (stored != seen_rules).then_some(rules)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::Value;
    use trireme_controlloop::testing::FakeApi;

    use super::*;
    use crate::testing::{convergence::Scenario, with};

    fn role(name: &str, part_of: &str, more: Value) -> Value {
        let metadata = json!({"name": name, "labels": {"part-of": part_of}});
        with(json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": metadata}), more)
    }

    fn part(verb: &str, part_of: &str) -> Value {
        role(verb, part_of, json!({"rules": [{"verbs": [verb]}]}))
    }

    fn aggregate(name: &str, part_of: &str) -> Value {
        role(name, part_of, json!({"aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"part-of": name}}]}}))
    }

    fn verbs(api: &FakeApi, name: &str) -> Vec<Value> {
        let role = api.get("clusterroles", name).unwrap();
        let mut verbs: Vec<Value> = role["rules"].as_array().unwrap().iter().map(|rule| rule["verbs"][0].clone()).collect();
        verbs.sort_by_key(ToString::to_string);
        verbs
    }

    #[test]
    fn rules_come_and_go_with_their_parts_through_every_level() {
        Scenario {
            controllers: &[start],
            setup: &|api| {
                for role in [aggregate("edit", "none"), aggregate("view", "edit"), part("get", "view"), part("watch", "view")] {
                    api.put(role);
                }
            },
            events: &[&|api| api.put(part("list", "view")), &|api| api.put(part("watch", "edit")), &|api| {
                api.delete("clusterroles", "get", "Background");
            }],
            world: &|_, _| {},
            invariant: &|_| {},
            end: &|api| json!({"view": verbs(api, "view"), "edit": verbs(api, "edit")}),
            duration: Duration::from_secs(300),
        }
        .ends_with(&json!({"view": ["list"], "edit": ["list", "watch"]}));
    }
}
