//! All roles, and all bindings by namespace and subject.
//!
//! Bindings refer to roles by name, so a change costs as much as the changed object is large, and a request as much as its user
//! has roles. Neither depends on the number of other roles and bindings.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, LazyLock},
};

use parking_lot::RwLock;
use trireme_schema::projection::Projection;
use trireme_storage::model::Revision;

use super::{
    Grant, RoleRef, Rule, Rules,
    binding::{Binding, GROUP, Subject},
};
use crate::{
    access::authorization::Attributes,
    caller::user::UserInfo,
    objects::cache::{ChangeObserver, ObservedChange},
};

/// How many missing roles a message names.
const MISSING_ROLES_LIMIT: usize = 16;
/// About 10 µs.
const QUICK_COMPARISONS_LIMIT: usize = 2000;
/// The namespace of ClusterRoles and ClusterRoleBindings.
const CLUSTER: &str = "";

/// A serial number. Unlike a name, it is cheap to compare.
type BindingId = u64;
type GrantsBySubject = HashMap<Arc<str>, BTreeMap<BindingId, Grant>>;

#[derive(Default)]
pub struct RbacIndex(RwLock<Policy>);

#[derive(Default)]
struct Policy {
    scopes: HashMap<Box<str>, Scope>,
    last_id: BindingId,
}

/// The roles and bindings of one namespace, or of the cluster.
#[derive(Default)]
struct Scope {
    roles: HashMap<Box<str>, Rules>,
    bindings: HashMap<Box<str>, (BindingId, Arc<Binding>)>,
    users: GrantsBySubject,
    groups: GrantsBySubject,
}

/// The roles of a user in a namespace. Their rules are evaluated without a lock.
#[derive(Default)]
pub struct Held {
    /// Each role once, with the first binding that gives it.
    pub roles: Vec<(Grant, Rules)>,
    /// An error for each role that is bound, but does not exist.
    pub missing: BTreeSet<String>,
}

impl Held {
    pub fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.roles.iter().flat_map(|(_, rules)| rules.iter())
    }
}

impl RbacIndex {
    pub fn held_by(&self, user: &UserInfo, namespace: &str) -> Held {
        // A review can repeat a group any number of times.
        let mut groups: Vec<&str> = user.groups.iter().map(String::as_str).collect();
        groups.sort_unstable();
        groups.dedup();
        let mut held = Held::default();
        let mut seen = BTreeSet::new();
        let policy = self.0.read();
        let (cluster, local) = policy.scopes_of(namespace);
        for grant in [cluster, local].into_iter().flatten().flat_map(|scope| scope.grants(&user.name, &groups)) {
            match resolve(&grant.binding.role, (cluster, local)) {
                Some(rules) if seen.insert(rules.as_ptr()) => held.roles.push((grant.clone(), rules.clone())),
                None if held.missing.len() < MISSING_ROLES_LIMIT => held.missing.extend([grant.binding.role.not_found()]),
                _ => {}
            }
        }
        held
    }

    /// True only if a role of [`RbacIndex::held_by`] allows the request. It starts with the user's own bindings in the namespace,
    /// because these allow most requests, and allocates nothing. It holds the lock, so it gives up after many groups or rules.
    pub fn allows_quickly(&self, user: &UserInfo, request: &Attributes<'_>) -> bool {
        let Some(mut comparisons_left) = QUICK_COMPARISONS_LIMIT.checked_sub(user.groups.len()) else { return false };
        let policy = self.0.read();
        let (cluster, local) = policy.scopes_of(request.namespace);
        let scopes = || [local, cluster].into_iter().flatten();
        let own = scopes().filter_map(|scope| scope.users.get(user.name.as_str()));
        let group_grants = scopes().flat_map(|scope| user.groups.iter().filter_map(|group| scope.groups.get(group.as_str())));
        for grant in own.chain(group_grants).flat_map(BTreeMap::values) {
            for rule in resolve(&grant.binding.role, (cluster, local)).into_iter().flat_map(|rules| rules.iter()) {
                comparisons_left = comparisons_left.saturating_sub(rule.comparisons());
                if comparisons_left == 0 || rule.allows(request) {
                    return comparisons_left > 0;
                }
            }
            let Some(left) = comparisons_left.checked_sub(1) else { return false };
            comparisons_left = left;
        }
        false
    }

    /// The rules that a binding in a namespace would give.
    pub fn rules_of(&self, role: &RoleRef, namespace: &str) -> Option<Rules> {
        resolve(role, self.0.read().scopes_of(namespace)).cloned()
    }

    pub fn has_cluster_role_and_binding(&self, name: &str) -> bool {
        self.0.read().scopes.get(CLUSTER).is_some_and(|scope| scope.roles.contains_key(name) && scope.bindings.contains_key(name))
    }
}

fn resolve<'a>(role: &RoleRef, (cluster, local): (Option<&'a Scope>, Option<&'a Scope>)) -> Option<&'a Rules> {
    match role {
        RoleRef::ClusterRole(name) => cluster?.roles.get(name),
        RoleRef::Role(name) => local?.roles.get(name),
    }
}

impl ChangeObserver for RbacIndex {
    fn observes(&self, segment: &str) -> bool {
        segment
            .strip_prefix(GROUP)
            .is_some_and(|rest| ["/roles", "/rolebindings", "/clusterroles", "/clusterrolebindings"].contains(&rest))
    }

    fn apply(&self, changes: &[ObservedChange], _: Revision) {
        let updates: Vec<Update<'_>> = changes.iter().filter_map(Update::read).collect();
        let mut policy = self.0.write();
        for update in updates {
            policy.apply(update);
        }
    }

    fn replace(&self, objects: &[ObservedChange], _: Revision) {
        let mut policy = Policy::default();
        for update in objects.iter().filter_map(Update::read) {
            policy.apply(update);
        }
        std::mem::swap(&mut policy, &mut self.0.write());
    }
}

/// A parsed change.
struct Update<'a> {
    namespace: &'a str,
    name: &'a str,
    object: Object,
}

/// `None` when it was deleted.
enum Object {
    Role(Option<Rules>),
    Binding(Option<Binding>),
}

impl<'a> Update<'a> {
    fn read(change: &'a ObservedChange) -> Option<Self> {
        static FIELDS: LazyLock<Projection> = LazyLock::new(|| Projection::new(["rules", "roleRef", "subjects"]));
        let (namespace, name) = if change.segment.contains("/cluster") {
            (CLUSTER, change.path.as_str())
        } else {
            change.path.split_once('/').filter(|(namespace, _)| *namespace != CLUSTER)?
        };
        let value = change.object.as_ref().and_then(|object| FIELDS.parse(&object.json).ok());
        let object = if change.segment.ends_with("bindings") {
            Object::Binding(value.and_then(|binding| Binding::read(namespace, name, &binding)))
        } else {
            Object::Role(value.as_ref().map(Rule::all_of))
        };
        Some(Self { namespace, name, object })
    }
}

impl Policy {
    /// The scopes of the cluster and of the namespace.
    fn scopes_of(&self, namespace: &str) -> (Option<&Scope>, Option<&Scope>) {
        (self.scopes.get(CLUSTER), if namespace == CLUSTER { None } else { self.scopes.get(namespace) })
    }

    fn apply(&mut self, Update { namespace, name, object }: Update<'_>) {
        let scope = self.scopes.entry(namespace.into()).or_default();
        match object {
            Object::Role(Some(rules)) => drop(scope.roles.insert(name.into(), rules)),
            Object::Role(None) => drop(scope.roles.remove(name)),
            Object::Binding(binding) => {
                scope.remove_binding(name);
                if let Some(binding) = binding {
                    self.last_id += 1;
                    scope.add_binding(name, self.last_id, Arc::new(binding));
                }
            }
        }
        if scope.roles.is_empty() && scope.bindings.is_empty() {
            self.scopes.remove(namespace);
        }
    }
}

impl Scope {
    /// One grant for each binding that names the user or one of the groups.
    fn grants<'a>(&'a self, user: &str, groups: &[&str]) -> impl Iterator<Item = &'a Grant> + use<'a> {
        let group_grants = groups.iter().filter_map(|group| self.groups.get(*group));
        let mut grants: Vec<_> = self.users.get(user).into_iter().chain(group_grants).flatten().collect();
        grants.sort_unstable_by_key(|(id, grant)| (**id, grant.subject));
        grants.dedup_by_key(|(id, _)| **id);
        grants.into_iter().map(|(_, grant)| grant)
    }

    fn table_of<'a>(&mut self, subject: &'a Subject) -> (&mut GrantsBySubject, &'a Arc<str>) {
        match subject {
            Subject::User(name) | Subject::ServiceAccount(name) => (&mut self.users, name),
            Subject::Group(name) => (&mut self.groups, name),
        }
    }

    fn add_binding(&mut self, name: &str, id: BindingId, binding: Arc<Binding>) {
        for (position, subject) in binding.subjects.iter().enumerate() {
            let (table, key) = self.table_of(subject);
            table
                .entry(key.clone())
                .or_default()
                .entry(id)
                .or_insert_with(|| Grant { binding: binding.clone(), subject: position });
        }
        self.bindings.insert(name.into(), (id, binding));
    }

    fn remove_binding(&mut self, name: &str) {
        let Some((id, binding)) = self.bindings.remove(name) else { return };
        for subject in &binding.subjects {
            let (table, key) = self.table_of(subject);
            let Some(grants) = table.get_mut(key) else { continue };
            grants.remove(&id);
            if grants.is_empty() {
                table.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    const NAMESPACES: [&str; 3] = [CLUSTER, "a", "b"];
    const NAMES: [&str; 3] = ["x", "y", "z"];

    fn add_role(index: &RbacIndex, namespace: &str, name: &str, verbs: &[&str]) {
        let rules = Rule::all_of(&json!({ "rules": [{ "apiGroups": [""], "resources": ["pods"], "verbs": verbs }] }));
        index.0.write().apply(Update { namespace, name, object: Object::Role(Some(rules)) });
    }

    fn add_binding(index: &RbacIndex, namespace: &str, name: &str, role: (&str, &str), subject: (&str, &str)) {
        let binding =
            json!({ "roleRef": { "kind": role.0, "name": role.1 }, "subjects": [{ "kind": subject.0, "name": subject.1 }] });
        index.0.write().apply(Update { namespace, name, object: Object::Binding(Binding::read(namespace, name, &binding)) });
    }

    fn request<'a>(verb: &'a str, namespace: &'a str) -> Attributes<'a> {
        Attributes { verb, resource: "pods", namespace, ..Attributes::default() }
    }

    fn user() -> UserInfo {
        UserInfo { name: "x".to_owned(), groups: vec!["y".to_owned()], ..UserInfo::default() }
    }

    proptest! {
        #[test]
        fn the_quick_check_agrees_with_the_held_roles(
            roles in prop::collection::vec([0..3_usize, 0..3, 0..3], 0..9),
            bindings in prop::collection::vec([0..3_usize, 0..2, 0..3, 0..2, 0..3], 0..12),
        ) {
            let index = RbacIndex::default();
            for [namespace, name, verb] in roles {
                add_role(&index, NAMESPACES[namespace], NAMES[name], &[NAMES[verb]]);
            }
            for (number, [namespace, role_kind, role, subject_kind, subject]) in bindings.into_iter().enumerate() {
                let role = (["Role", "ClusterRole"][role_kind], NAMES[role]);
                add_binding(&index, NAMESPACES[namespace], &number.to_string(), role, (["User", "Group"][subject_kind], NAMES[subject]));
            }
            for request in NAMESPACES.into_iter().flat_map(|namespace| NAMES.map(|verb| request(verb, namespace))) {
                let is_allowed = index.held_by(&user(), request.namespace).rules().any(|rule| rule.allows(&request));
                prop_assert_eq!(index.allows_quickly(&user(), &request), is_allowed);
            }
        }
    }

    #[test]
    fn the_quick_check_gives_up_on_a_large_role() {
        let index = RbacIndex::default();
        add_role(&index, "a", "large", &["get"; QUICK_COMPARISONS_LIMIT]);
        add_binding(&index, "a", "large", ("Role", "large"), ("User", "x"));
        assert!(!index.allows_quickly(&user(), &request("get", "a")));
    }
}
