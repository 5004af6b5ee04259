//! A RoleBinding or a ClusterRoleBinding, and how messages name it.

use std::{collections::BTreeSet, fmt, sync::Arc};

use serde_json::Value;
use trireme_primitives::field_paths::shortened;
use trireme_schema::json::Json;

use crate::caller::user::ACCOUNT_USER_PREFIX;

pub const GROUP: &str = "rbac.authorization.k8s.io";

/// The name of a role can have any length. Messages have only its start.
const SHOWN_NAME_LIMIT_BYTES: usize = 256;

#[derive(Debug)]
pub struct Binding {
    /// Empty for a ClusterRoleBinding.
    namespace: Box<str>,
    name: Box<str>,
    pub role: RoleRef,
    pub subjects: Box<[Subject]>,
}

#[derive(Debug)]
pub enum RoleRef {
    /// In the namespace of the binding.
    Role(Box<str>),
    ClusterRole(Box<str>),
}

#[derive(Debug)]
pub enum Subject {
    User(Arc<str>),
    Group(Arc<str>),
    /// The user name of the account.
    ServiceAccount(Arc<str>),
}

/// A binding, and the position of one of its subjects.
#[derive(Clone, Debug)]
pub struct Grant {
    pub(super) binding: Arc<Binding>,
    pub(super) subject: usize,
}

impl Binding {
    pub fn read(namespace: &str, name: &str, binding: &Value) -> Option<Self> {
        let subjects = binding["subjects"].items().iter().filter_map(|subject| Subject::read(namespace, subject)).collect();
        Some(Self { namespace: namespace.into(), name: name.into(), role: RoleRef::from_binding(binding)?, subjects })
    }
}

impl RoleRef {
    /// `None` for a kind that is no role.
    pub fn from_binding(binding: &Value) -> Option<Self> {
        let name = binding.at("roleRef.name").text().into();
        match binding.at("roleRef.kind").text() {
            "Role" => Some(Self::Role(name)),
            "ClusterRole" => Some(Self::ClusterRole(name)),
            _ => None,
        }
    }

    pub fn name(&self) -> &str {
        let (Self::Role(name) | Self::ClusterRole(name)) = self;
        name
    }

    pub fn plural(&self) -> &'static str {
        if matches!(self, Self::Role(_)) { "roles" } else { "clusterroles" }
    }

    fn kind(&self) -> &'static str {
        if matches!(self, Self::Role(_)) { "Role" } else { "ClusterRole" }
    }

    pub fn not_found(&self) -> String {
        format!("{}.{GROUP} {:?} not found", self.kind().to_lowercase(), shortened(self.name(), SHOWN_NAME_LIMIT_BYTES))
    }
}

/// Joins the errors about missing roles as Kubernetes does.
pub fn describe_missing(errors: &BTreeSet<String>) -> Option<String> {
    if errors.len() > 1 { Some(format!("[{}]", Vec::from_iter(errors.clone()).join(", "))) } else { errors.first().cloned() }
}

impl Subject {
    fn read(binding_namespace: &str, subject: &Value) -> Option<Self> {
        let name = subject["name"].text();
        match subject["kind"].text() {
            "User" => Some(Self::User(name.into())),
            "Group" => Some(Self::Group(name.into())),
            "ServiceAccount" => {
                let namespace = [subject["namespace"].text(), binding_namespace].into_iter().find(|text| !text.is_empty())?;
                Some(Self::ServiceAccount(format!("{ACCOUNT_USER_PREFIX}{namespace}:{name}").into()))
            }
            _ => None,
        }
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Binding { namespace, name, role, subjects } = &*self.binding;
        let name = shortened(name, SHOWN_NAME_LIMIT_BYTES);
        match &**namespace {
            "" => write!(f, "ClusterRoleBinding {name:?}")?,
            _ => write!(f, "RoleBinding {:?}", format!("{name}/{namespace}"))?,
        }
        write!(f, " of {} {:?} to ", role.kind(), shortened(role.name(), SHOWN_NAME_LIMIT_BYTES))?;
        match &subjects[self.subject] {
            Subject::User(name) => write!(f, "User {name:?}"),
            Subject::Group(name) => write!(f, "Group {name:?}"),
            Subject::ServiceAccount(user) => {
                let (namespace, name) = user[ACCOUNT_USER_PREFIX.len()..].rsplit_once(':').unwrap_or_default();
                write!(f, "ServiceAccount {:?}", format!("{name}/{namespace}"))
            }
        }
    }
}
