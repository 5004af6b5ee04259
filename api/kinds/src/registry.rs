//! Everything that the verbs need to know about a kind, as data and a few functions. Built-in and custom kinds are the same to
//! them.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use jiff::Timestamp;
use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::{json::Json, managed::OtherVersions, normalize::TypeError, projection::Projection, types::Type};

use crate::{features::FeatureGates, names::BuiltIn, validation::Field};

/// One kind at one version.
pub struct Resource {
    /// Empty for the core group.
    pub group: String,
    pub version: String,
    /// `v1` or `apps/v1`.
    pub api_version: String,
    pub kind: String,
    pub list_kind: String,
    /// The name in URLs: `pods`.
    pub plural: String,
    pub singular: String,
    pub short_names: Vec<String>,
    pub categories: Vec<String>,
    pub scope: Scope,
    pub verbs: Vec<&'static str>,
    pub subresources: Vec<Subresource>,
    /// The columns of `kubectl get`. [`Behaviour::row`] returns the cells in the same order.
    pub columns: Vec<Column>,
    pub object_type: Type,
    /// `None` for a kind whose objects are not stored, such as a review.
    pub storage: Option<Arc<Storage>>,
    /// The names in this version's field selectors, each with its name in [`Storage::selectable`].
    pub selectable: Vec<(String, String)>,
    pub policy: Policy,
    pub scale: Option<ScalePaths>,
    /// Of the group and of the version. Discovery lists the highest first.
    pub priority: (u32, u32),
    /// The warning for every request.
    pub deprecation: Option<String>,
    /// The `openAPIV3Schema` of a custom kind, as JSON text; `None` for a built-in kind.
    pub custom_schema: Option<Arc<str>>,
    pub behaviour: Box<dyn Behaviour>,
}

/// All versions of one kind.
#[derive(Clone)]
pub struct Versions {
    /// The version in which objects are stored. It may not be served.
    pub stored: Arc<Resource>,
    pub served: Vec<Arc<Resource>>,
}

/// How the objects of a kind are stored. All its versions share this.
#[derive(Debug)]
pub struct Storage {
    /// The part of the keys that names the kind: `core/pods`, `apps/deployments`.
    pub segment: String,
    pub api_version: Arc<str>,
    /// Without `metadata.name` and `metadata.namespace`.
    pub selectable: Vec<SelectableField>,
}

#[derive(Clone, Debug)]
pub struct SelectableField {
    pub name: String,
    /// Paths in the stored object. The first one with a value counts.
    pub paths: Vec<String>,
    /// The value if no path has one.
    pub default: &'static str,
}

impl SelectableField {
    pub fn read(&self, object: &Value) -> String {
        match self.paths.iter().map(|path| object.at(path)).find(|value| !value.is_null()) {
            None => self.default.to_owned(),
            Some(Value::String(text)) => text.clone(),
            Some(other) => other.to_string(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    Namespaced,
    Cluster,
}

/// The reasons why a text is invalid; empty for a valid one.
pub type SyntaxRule = fn(&str) -> Vec<String>;

/// Where the verbs differ between kinds.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    pub name_rule: SyntaxRule,
    /// Whether a PUT of an object that does not exist creates it.
    pub put_creates: bool,
    /// Whether a PUT must have a resourceVersion.
    pub put_needs_version: bool,
    /// Whether a delete returns the object instead of a Status.
    pub delete_returns_object: bool,
    /// Whether a delete without a propagation policy leaves the dependents alone.
    pub delete_orphans: bool,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            name_rule: names::is_dns1123_subdomain,
            put_creates: false,
            put_needs_version: false,
            delete_returns_object: false,
            delete_orphans: false,
        }
    }
}

/// Where the values of the `scale` subresource are in an object: `spec.replicas`.
#[derive(Clone, Debug)]
pub struct ScalePaths {
    pub spec_replicas: String,
    pub status_replicas: String,
    pub selector: Option<String>,
}

/// The server that converts between the versions of a custom kind.
#[derive(Clone)]
pub struct ConversionWebhook {
    /// A `WebhookClientConfig`.
    pub client_config: Arc<Value>,
    pub review_api_version: String,
}

/// The description of a subresource for discovery. The API server has the handlers, in `api/server/src/subresource/table.rs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subresource {
    /// `status`, `scale`, `exec`.
    pub name: &'static str,
    /// The group, version and kind of its objects: (`autoscaling`, `v1`, `Scale`).
    pub group: String,
    pub version: String,
    pub kind: String,
    pub verbs: Vec<&'static str>,
}

/// A column definition of a `meta.k8s.io/v1` Table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    pub name: String,
    /// `string`, `integer`, `date`, …
    pub column_type: String,
    /// `name` for the column of names, and usually empty for others.
    pub format: String,
    pub description: String,
    /// Columns with the priority 0 are always shown, and others only with `-o wide`.
    pub priority: i64,
}

/// The part of an object that a write changes. The rest keeps its stored value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// Everything that has no subresource of its own.
    Main,
    /// `status` and the metadata.
    Status,
    /// `spec.ephemeralContainers` of a Pod.
    EphemeralContainers,
    /// The resources of a Pod's containers.
    Resize,
    /// `spec.finalizers` of a Namespace.
    Finalize,
    /// The conditions of a CertificateSigningRequest.
    Approval,
}

/// What the rules of a kind know about a write, beside the objects.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub part: Part,
    /// The version that the client uses.
    pub api_version: &'a str,
    pub now: Timestamp,
    pub gates: &'a FeatureGates,
    pub user: &'a str,
    pub groups: &'a [String],
}

/// The effect of a delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    /// The object is removed at once, unless it has finalizers.
    Now,
    /// The object gets a deletion timestamp. Its node agent removes it later, unless the period is zero (a pod).
    Graceful { seconds: i64 },
    /// The object stays until a controller has emptied it (a Namespace with finalizers in its spec).
    Blocked,
}

/// Why an object cannot be converted to a version of its kind.
#[derive(Debug, thiserror::Error)]
pub enum ConversionError {
    #[error("{0} is not a version of this kind")]
    UnknownTargetVersion(String),
    /// The `apiVersion` of an object that a webhook returned is not in the CRD.
    #[error("the kind has no such version")]
    UnknownObjectVersion,
    #[error("cannot convert from {from} to {to} without the conversion webhook")]
    NeedsWebhook { from: String, to: String },
    #[error(transparent)]
    Undecodable(#[from] TypeError),
}

/// The rules of one kind at one version, in the order of a write's phases. They are pure: no clock, no storage, no I/O.
pub trait Behaviour: OtherVersions + Send + Sync + 'static {
    /// Checks the types, removes unknown fields and sets the defaults. Returns the paths of the unknown fields. All other methods
    /// but `convert` expect decoded objects of this version.
    fn decode(&self, object: &mut Value) -> Result<Vec<String>, TypeError>;

    /// Resets what this write may not change, and sets `metadata.generation`. `old` is `None` for a new object.
    fn prepare(&self, new: &mut Value, old: Option<&Value>, context: &Context);

    /// Reports errors and warnings to `new`, except for those of the generic metadata.
    fn validate(&self, new: &Field, old: Option<&Value>, context: &Context);

    /// Converts an object of any version of this kind, as its `apiVersion` says, to a decoded one of another or the same version.
    fn convert(&self, object: Value, api_version: &str) -> Result<Value, ConversionError>;

    /// If the kind has one, `convert` works only within one version.
    fn conversion_webhook(&self) -> Option<&ConversionWebhook> {
        None
    }

    /// False for a kind that is stored, but on which nothing acts.
    fn has_effect(&self) -> bool {
        true
    }

    /// Removes unknown fields from an object of any version that the webhook has returned. As in Kubernetes, it gets no defaults.
    fn prune_converted(&self, _object: &mut Value) -> Result<(), ConversionError> {
        Ok(())
    }

    /// The fields that the writer of a part cannot own (`GetResetFields` in Kubernetes).
    fn reset_fields(&self, part: Part) -> &'static [&'static str];

    /// The cells of the object's table row, in the order of the columns.
    fn row(&self, object: &Value, now: Timestamp) -> Vec<Value>;

    /// The only fields that [`Self::row`] reads; `None` if it needs the whole object.
    fn row_fields(&self) -> Option<&Projection> {
        None
    }

    /// The effect of a delete with this `gracePeriodSeconds`; `None` if the client has not set it.
    fn deletion(&self, _object: &Value, _requested_seconds: Option<i64>) -> Deletion {
        Deletion::Now
    }

    /// Changes an object at its first delete, before it is decided whether it can be removed.
    fn begin_deletion(&self, _object: &mut Value, _now: Timestamp) {}
}

impl Resource {
    /// `pods` or `deployments.apps`.
    pub fn qualified_plural(&self) -> String {
        if self.group.is_empty() { self.plural.clone() } else { format!("{}.{}", self.plural, self.group) }
    }

    /// Whether this is any version of a built-in resource.
    pub fn is(&self, name: BuiltIn) -> bool {
        self.plural == name.plural() && self.group == name.group()
    }

    /// Whether both are versions of one kind, and its CRD has not changed between them.
    pub fn has_crd_of(&self, other: &Self) -> bool {
        self.storage.as_ref().map(Arc::as_ptr) == other.storage.as_ref().map(Arc::as_ptr)
    }

    pub fn is_custom(&self) -> bool {
        self.custom_schema.is_some()
    }

    pub fn subresource(&self, name: &str) -> Option<&Subresource> {
        self.subresources.iter().find(|subresource| subresource.name == name)
    }
}

/// The served resources.
#[derive(Clone, Default)]
pub struct Registry {
    by_group: BTreeMap<Arc<str>, Arc<Vec<Arc<Resource>>>>,
}

impl Registry {
    pub fn new<'a>(kinds: impl IntoIterator<Item = &'a Versions>) -> Self {
        let mut registry = Self::default();
        for versions in kinds {
            registry.add(versions);
        }
        registry
    }

    /// Serves a kind. Copies of the registry share all groups but this one.
    pub fn add(&mut self, versions: &Versions) {
        for resource in &versions.served {
            let resources = Arc::make_mut(self.by_group.entry(resource.group.as_str().into()).or_default());
            let position = resources.partition_point(|it| (&it.version, &it.plural) <= (&resource.version, &resource.plural));
            resources.insert(position, resource.clone());
        }
    }

    /// Undoes [`Registry::add`].
    pub fn remove(&mut self, versions: &Versions) {
        let group = versions.stored.group.as_str();
        let Some(resources) = self.by_group.get_mut(group).map(Arc::make_mut) else { return };
        resources.retain(|resource| !versions.served.iter().any(|removed| Arc::ptr_eq(removed, resource)));
        if resources.is_empty() {
            self.by_group.remove(group);
        }
    }

    /// The resources of one group, sorted by version and plural.
    pub fn of_group(&self, group: &str) -> &[Arc<Resource>] {
        self.by_group.get(group).map_or(&[], |resources| resources.as_slice())
    }

    pub fn get(&self, group: &str, version: &str, plural: &str) -> Option<&Arc<Resource>> {
        let resources = self.by_group.get(group)?;
        let found = resources.binary_search_by(|resource| (&*resource.version, &*resource.plural).cmp(&(version, plural)));
        found.ok().map(|position| &resources[position])
    }

    pub fn of_kind(&self, api_version: &str, kind: &str) -> Option<&Arc<Resource>> {
        let (group, version) = split_api_version(api_version);
        self.of_group(group).iter().find(|resource| resource.version == version && resource.kind == kind)
    }

    /// In order of group, version and plural.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Resource>> {
        self.by_group.values().flat_map(|resources| resources.iter())
    }
}

/// The group and the version in `apps/v1` or `v1`.
pub fn split_api_version(api_version: &str) -> (&str, &str) {
    api_version.split_once('/').unwrap_or(("", api_version))
}

/// The sort key of versions: stable before beta before alpha, each with the newest first, and then all other names.
pub fn version_rank(version: &str) -> impl Ord + use<> {
    let parse = |(stage, word): (usize, &str)| {
        let numbers = version.strip_prefix('v')?;
        let (major, minor) = if word.is_empty() { (numbers, "0") } else { numbers.split_once(word)? };
        Some((stage, Reverse((major.parse::<u64>().ok()?, minor.parse::<u64>().ok()?))))
    };
    let rank = ["", "beta", "alpha"].into_iter().enumerate().find_map(parse);
    (rank.is_none(), rank, version.to_owned())
}
