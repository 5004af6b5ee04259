//! The registry of kinds: everything that the generic verbs need to know about a kind, as data and a few functions.
//!
//! Each built-in kind is a [`Resource`] from one file in `kinds/`. The verbs of the API server work with any `Resource`, and do
//! not name kinds.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use jiff::Timestamp;
use serde_json::Value;

use crate::field::FieldError;

type Text = Cow<'static, str>;

/// One kind at one version.
pub struct Resource {
    /// Empty for the core group.
    pub group: Text,
    pub version: Text,
    pub kind: Text,
    /// The name in URLs: `pods`.
    pub plural: Text,
    pub singular: Text,
    pub short_names: Vec<Text>,
    pub categories: Vec<Text>,
    pub scope: Scope,
    pub subresources: Vec<Subresource>,
    /// The columns of `kubectl get`. [`Behaviour::row`] returns the cells in the same order.
    pub columns: Vec<Column>,
    pub behaviour: Box<dyn Behaviour>,
    /// The name of the kind's schema in OpenAPI documents: `io.k8s.api.core.v1.Pod`.
    pub schema_name: Text,
    /// Adds the schema of the kind, and all schemas that it refers to, to a generator. Returns a reference to it.
    pub schema: fn(&mut schemars::SchemaGenerator) -> schemars::Schema,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    Namespaced,
    Cluster,
}

/// The description of a subresource for discovery. The API server has the handlers, in `apiserver/src/subresource/table.rs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subresource {
    /// `status`, `scale`, `exec`.
    pub name: Text,
    /// The group, version and kind of its objects: (`autoscaling`, `v1`, `Scale`).
    pub group: Text,
    pub version: Text,
    pub kind: Text,
    /// Some of `create`, `delete`, `get`, `patch` and `update`, in this order.
    pub verbs: Vec<Text>,
}

impl Subresource {
    /// A subresource of the core group.
    pub fn core(name: &'static str, kind: &'static str, verbs: &[&'static str]) -> Self {
        let verbs = verbs.iter().map(|verb| (*verb).into()).collect();
        Self { name: name.into(), group: "".into(), version: "v1".into(), kind: kind.into(), verbs }
    }

    /// The subresource that passes HTTP requests on. `kind` is that of its options.
    pub fn proxy(kind: &'static str) -> Self {
        Self::core("proxy", kind, &["create", "delete", "get", "patch", "update"])
    }
}

/// A column definition of a `meta.k8s.io/v1` Table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    pub name: Text,
    /// `string`, `integer`, `date`, …
    pub column_type: Text,
    /// `name` for the column of names, and usually empty for others.
    pub format: Text,
    pub description: Text,
    /// Columns with the priority 0 are always shown, and others only with `-o wide`.
    pub priority: i32,
}

/// The part of an object that an update changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// Everything except `status`, which keeps its stored value.
    Main,
    /// `status`, and the metadata that writers of the status may change. Everything else keeps its stored value.
    Status,
    /// `spec.ephemeralContainers` of a Pod. Everything else keeps its stored value.
    EphemeralContainers,
}

/// Why a kind refused an object.
#[derive(Clone, Debug, PartialEq)]
pub enum AdmissionError {
    /// The object cannot be decoded as this kind (400 BadRequest). Has the message of Kubernetes.
    Decode(String),
    /// The object has invalid values (422 Invalid).
    Invalid(Vec<FieldError>),
}

/// The effect of a delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    /// The object is removed at once, unless it has finalizers.
    Now,
    /// The object gets a deletion timestamp. Its node agent removes it later (a pod on a node).
    Graceful { seconds: i64 },
}

/// The rules of one kind. The functions are pure: no clock, no storage, no I/O.
pub trait Behaviour: Send + Sync + 'static {
    /// Converts an object from a client to the new object that is stored. Ignores unknown fields, sets defaults, and resets
    /// fields that clients may not set (`status`, and `metadata.generation`, which is 1 for kinds with a spec). Validates
    /// everything except the generic metadata.
    fn create(&self, object: Value) -> Result<Value, AdmissionError>;

    /// The same for an update of `old` to `new`, which only changes `part`. Increments `metadata.generation` when the spec
    /// changes, if the kind has a generation.
    fn update(&self, new: Value, old: &Value, part: Part) -> Result<Value, AdmissionError>;

    /// The names and values of all selectable fields except `metadata.name` and `metadata.namespace`.
    fn selectable_fields(&self, _object: &Value) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    /// The cells of the object's table row, in the order of the columns.
    fn row(&self, object: &Value, now: Timestamp) -> Vec<Value>;

    /// The effect of a delete with this `gracePeriodSeconds`; `None` if the client has not set it.
    fn deletion(&self, _object: &Value, _requested_seconds: Option<i64>) -> Deletion {
        Deletion::Now
    }

    /// Changes an object that is marked as deleted but not removed yet (a Namespace becomes `Terminating`).
    fn begin_deletion(&self, _object: &mut Value) {}

    /// Whether the object has finalizers in its spec, which prevent its removal like those in the metadata. Only a Namespace can
    /// have them.
    fn has_spec_finalizers(&self, _object: &Value) -> bool {
        false
    }

    /// Whether an update (PUT) of an object that does not exist creates it (`AllowCreateOnUpdate` in Kubernetes).
    fn allows_create_on_update(&self) -> bool {
        false
    }

    /// The kind as which the objects are stored, if that is another one (`events.k8s.io` Events are stored as core Events). All
    /// other methods expect and return objects in the form of this kind.
    fn stored_as(&self) -> Option<StoredAs> {
        None
    }
}

/// Describes how the objects of a kind are stored as another kind. Both kinds have the same keys and resource versions, but
/// different fields.
#[derive(Clone, Copy, Debug)]
pub struct StoredAs {
    /// The group, version and plural of the stored kind, which must be in the registry. An empty group is the core group.
    pub group: &'static str,
    pub version: &'static str,
    pub plural: &'static str,
    /// Converts an object of this kind to the stored kind.
    pub to_stored: fn(Value) -> Value,
    /// Converts an object of the stored kind to this kind.
    pub from_stored: fn(Value) -> Value,
    /// The selectable fields with different names: the name in this kind, and in the stored one.
    pub selectable: &'static [(&'static str, &'static str)],
}

impl Resource {
    /// `v1` or `apps/v1`.
    pub fn api_version(&self) -> String {
        if self.group.is_empty() { self.version.to_string() } else { format!("{}/{}", self.group, self.version) }
    }

    /// `pods` or `deployments.apps`, for error messages.
    pub fn qualified_plural(&self) -> String {
        if self.group.is_empty() { self.plural.to_string() } else { format!("{}.{}", self.plural, self.group) }
    }

    /// Whether this is the resource of the core group with this plural name.
    pub fn is_core(&self, plural: &str) -> bool {
        self.group.is_empty() && self.plural == plural
    }

    pub fn subresource(&self, name: &str) -> Option<&Subresource> {
        self.subresources.iter().find(|subresource| subresource.name == name)
    }
}

/// All kinds, by group, version and plural.
#[derive(Clone, Default)]
pub struct Registry {
    resources: BTreeMap<(String, String, String), Arc<Resource>>,
}

impl Registry {
    pub fn new(resources: impl IntoIterator<Item = Resource>) -> Self {
        let mut registry = Self::default();
        for resource in resources {
            let key = (resource.group.to_string(), resource.version.to_string(), resource.plural.to_string());
            let before = registry.resources.insert(key, Arc::new(resource));
            assert!(before.is_none(), "a kind is registered twice");
        }
        registry
    }

    pub fn get(&self, group: &str, version: &str, plural: &str) -> Option<&Arc<Resource>> {
        self.resources.get(&(group.to_owned(), version.to_owned(), plural.to_owned()))
    }

    pub fn by_kind(&self, group: &str, version: &str, kind: &str) -> Option<&Arc<Resource>> {
        self.iter().find(|resource| resource.group == group && resource.version == version && resource.kind == kind)
    }

    /// In order of group, version and plural.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Resource>> {
        self.resources.values()
    }
}
