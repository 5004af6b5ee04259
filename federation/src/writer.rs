//! Creates, changes and deletes the federation's objects in one member, and no others.
//!
//! An object is created with a plain `create`, which fails if the name is taken. It is changed with server-side apply and its
//! uid, so that what the member's own controllers have set stays.

use std::collections::{BTreeMap, HashMap};

use k8s_openapi::{api::core::v1::Namespace, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use kube::{
    Client,
    api::{ApiResource, DeleteParams, DynamicObject, Patch, PatchParams, PostParams, Preconditions},
};
use parking_lot::Mutex;
use serde_json::{Value, json};
use trireme_controlloop::{
    ObjectKey,
    error::{is_already_exists, is_conflict, is_not_found, message},
    meta::{annotation, is_deleting},
};
use trireme_placement::federation::short_hash;

use crate::{
    cache::api_of,
    key::{Key, Kind},
    retention::is_never_deleted,
};

const FIELD_MANAGER: &str = "trireme-federation";
/// The annotation with the object's own kind and name. Labels and annotations also reach objects that others derive from it.
const IDENTITY: &str = "trireme.io/copy-of";
/// The annotation with a hash of what was written.
const CONTENT: &str = "trireme.io/content";
/// An object has this annotation until its first change.
const CREATED: &str = "trireme.io/created";

/// The label by which a host knows one sort of its objects.
#[derive(Clone, Debug)]
pub struct Marks {
    pub label: &'static str,
    /// The id of the host.
    pub host: String,
}

fn identity(kind: &str, object: &ObjectMeta) -> String {
    format!("{kind}/{}/{}", object.namespace.as_deref().unwrap_or_default(), object.name.as_deref().unwrap_or_default())
}

impl Marks {
    pub fn selector(&self) -> String {
        format!("{}={}", self.label, self.host)
    }

    pub fn stamp(&self, mut object: DynamicObject) -> DynamicObject {
        let kind = object.types.as_ref().map_or("", |types| &types.kind);
        let identity = identity(kind, &object.metadata);
        object.metadata.labels.get_or_insert_default().insert(self.label.to_owned(), self.host.clone());
        object.metadata.annotations.get_or_insert_default().insert(IDENTITY.to_owned(), identity);
        let content = short_hash(&serde_json::to_vec(&object).unwrap_or_default(), 16);
        object.metadata.annotations.get_or_insert_default().insert(CONTENT.to_owned(), content);
        object
    }

    pub fn are_on(&self, kind: &str, object: &ObjectMeta) -> bool {
        object.labels.as_ref().is_some_and(|labels| labels.get(self.label) == Some(&self.host))
            && annotation(object, IDENTITY) == Some(&identity(kind, object))
    }
}

/// Whether `current` was last written as `wanted`. Someone may have changed it since.
pub fn has_content(current: &DynamicObject, wanted: &DynamicObject) -> bool {
    annotation(&current.metadata, CONTENT) == annotation(&wanted.metadata, CONTENT)
}

/// Whether `whole` has all that `part` has. The API server leaves out what is empty.
fn includes(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (_, Value::Null) => true,
        (Value::Object(_) | Value::Null, Value::Object(fields)) => {
            fields.iter().all(|(name, value)| includes(&whole[name], value))
        }
        (Value::Null, Value::Array(items)) => items.is_empty(),
        (Value::Array(all), Value::Array(items)) => {
            all.len() == items.len() && all.iter().zip(items).all(|(a, b)| includes(a, b))
        }
        _ => whole == part,
    }
}

fn has_metadata(current: &ObjectMeta, wanted: &ObjectMeta) -> bool {
    has_entries(&current.labels, &wanted.labels) && has_entries(&current.annotations, &wanted.annotations)
}

fn has_entries(all: &Option<BTreeMap<String, String>>, part: &Option<BTreeMap<String, String>>) -> bool {
    part.iter().flatten().all(|(key, value)| all.as_ref().is_some_and(|all| all.get(key) == Some(value)))
}

#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    #[error("an object with this name already exists and was not created by the federation")]
    Foreign,
    #[error("{}", message(.0))]
    Api(#[from] kube::Error),
}

/// What the last write of an object has shown.
enum LastWrite {
    Foreign,
    /// The member has stored this version for it. It may differ from what was sent, as after a mutating webhook.
    Stored(Version),
}

#[derive(PartialEq, Eq)]
enum Version {
    Generation(i64),
    ResourceVersion(Option<String>),
}

fn version(object: &ObjectMeta) -> Version {
    object.generation.map_or_else(|| Version::ResourceVersion(object.resource_version.clone()), Version::Generation)
}

pub struct Writer {
    client: Client,
    pub marks: Marks,
    last_writes: Mutex<HashMap<Key, LastWrite>>,
}

impl Writer {
    pub fn new(client: Client, marks: Marks) -> Self {
        Self { client, marks, last_writes: Mutex::default() }
    }

    /// `current` must have the marks, and `wanted` be stamped. Writes nothing if they agree.
    pub async fn converge(
        &self,
        resource: &ApiResource,
        current: Option<&DynamicObject>,
        wanted: &DynamicObject,
    ) -> Result<(), WriteError> {
        let key = Key { kind: Kind::of(resource), object: ObjectKey::of(wanted) };
        let stored = match current {
            Some(current) if is_deleting(&current.metadata) || self.agrees(&key, current, wanted) => return Ok(()),
            Some(current) => Some(self.apply(resource, current, wanted).await?),
            None => self.create(resource, &key, wanted).await?,
        };
        if let Some(stored) = stored {
            self.last_writes.lock().insert(key, LastWrite::Stored(version(&stored.metadata)));
        }
        Ok(())
    }

    fn agrees(&self, key: &Key, current: &DynamicObject, wanted: &DynamicObject) -> bool {
        let is_as_stored =
            || matches!(self.last_writes.lock().get(key), Some(LastWrite::Stored(it)) if *it == version(&current.metadata));
        has_metadata(&current.metadata, &wanted.metadata) && (is_as_stored() || includes(&current.data, &wanted.data))
    }

    /// Creates the object, and its namespace if that is missing. Returns `None` if the federation's own object exists and the
    /// cache does not show it yet. A name that was foreign at the last attempt is read first, which avoids a create that would
    /// fail.
    async fn create(
        &self,
        resource: &ApiResource,
        key: &Key,
        wanted: &DynamicObject,
    ) -> Result<Option<DynamicObject>, WriteError> {
        let api = api_of(&self.client, resource, &key.object.namespace);
        let was_foreign = matches!(self.last_writes.lock().get(key), Some(LastWrite::Foreign));
        let mut found = if was_foreign { api.get_opt(&key.object.name).await? } else { None };
        if found.is_none() {
            let options = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
            let new = as_created(wanted.clone());
            let mut created = api.create(&options, &new).await;
            if created.as_ref().is_err_and(lacks_namespace) {
                self.create_namespace(&key.object.namespace, &options).await?;
                created = api.create(&options, &new).await;
            }
            match created {
                Err(error) if is_already_exists(&error) => found = Some(api.get(&key.object.name).await?),
                created => return Ok(Some(created?)),
            }
        }
        if found.is_some_and(|found| self.marks.are_on(&resource.kind, &found.metadata)) {
            return Ok(None);
        }
        self.last_writes.lock().insert(key.clone(), LastWrite::Foreign);
        Err(WriteError::Foreign)
    }

    /// The namespace gets the marks, so that a Placement can take it over.
    async fn create_namespace(&self, name: &str, options: &PostParams) -> kube::Result<()> {
        let resource = ApiResource::erase::<Namespace>(&());
        let namespace = as_created(self.marks.stamp(DynamicObject::new(name, &resource).data(json!({}))));
        match api_of(&self.client, &resource, "").create(options, &namespace).await {
            Err(error) if !is_already_exists(&error) => Err(error),
            _ => Ok(()),
        }
    }

    async fn apply(
        &self,
        resource: &ApiResource,
        current: &DynamicObject,
        wanted: &DynamicObject,
    ) -> kube::Result<DynamicObject> {
        let ObjectKey { namespace, name } = ObjectKey::of(wanted);
        let api = api_of(&self.client, resource, &namespace);
        if annotation(&current.metadata, CREATED).is_some() {
            // The fields of a `create` and the fields of an apply have different owners, and no apply could remove them. kubectl
            // repairs that in the same way when an object moves to server-side apply.
            let mut whole = api.get(&name).await?.metadata;
            if whole.uid == current.metadata.uid && own_created_fields(&mut whole) {
                let metadata = json!({ "resourceVersion": whole.resource_version, "managedFields": whole.managed_fields });
                api.patch(&name, &PatchParams::default(), &Patch::Merge(json!({ "metadata": metadata }))).await?;
            }
        }
        let mut applied = wanted.clone();
        applied.metadata.uid.clone_from(&current.metadata.uid);
        api.patch(&name, &PatchParams::apply(FIELD_MANAGER).force(), &Patch::Apply(applied)).await
    }

    /// `current` must have the marks.
    pub async fn delete(&self, resource: &ApiResource, current: &ObjectMeta) -> Result<(), WriteError> {
        let object = ObjectKey::new(current.namespace.clone().unwrap_or_default(), current.name.clone().unwrap_or_default());
        let key = Key { kind: Kind::of(resource), object };
        self.forget(&key);
        if is_deleting(current) || is_never_deleted(&key.kind) {
            return Ok(());
        }
        let same = Preconditions { uid: current.uid.clone(), resource_version: None };
        let api = api_of(&self.client, resource, &key.object.namespace);
        match api.delete(&key.object.name, &DeleteParams::background().preconditions(same)).await {
            Err(error) if !is_not_found(&error) && !is_conflict(&error) => Err(error.into()),
            _ => Ok(()),
        }
    }

    pub fn forget(&self, key: &Key) {
        self.last_writes.lock().remove(key);
    }
}

fn as_created(mut object: DynamicObject) -> DynamicObject {
    object.metadata.annotations.get_or_insert_default().insert(CREATED.to_owned(), "true".to_owned());
    object
}

fn lacks_namespace(error: &kube::Error) -> bool {
    let kube::Error::Api(status) = error else { return false };
    status.is_not_found() && status.details.as_ref().is_some_and(|details| details.kind == "namespaces")
}

/// Relabels the fields that the federation set with `create` as applied fields. Returns whether there were any.
fn own_created_fields(object: &mut ObjectMeta) -> bool {
    let mut entries = object.managed_fields.iter_mut().flatten().filter(|entry| entry.manager.as_deref() == Some(FIELD_MANAGER));
    let Some(created) = entries.find(|entry| entry.operation.as_deref() == Some("Update")) else { return false };
    created.operation = Some("Apply".to_owned());
    true
}

#[cfg(test)]
mod tests {
    use serde_json::from_value;

    use super::*;

    #[test]
    fn an_object_that_only_has_the_labels_of_a_copy_is_foreign() {
        let marks = |host: &str| Marks { label: "l", host: host.to_owned() };
        let object = from_value(json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"}})).unwrap();
        let copy = marks("host").stamp(object).metadata;
        assert!(marks("host").are_on("Service", &copy));
        assert!(!marks("other").are_on("Service", &copy) && !marks("host").are_on("Endpoints", &copy));
        assert!(!marks("host").are_on("Service", &ObjectMeta { name: Some("clone".into()), ..copy }));
    }

    #[test]
    fn what_a_member_adds_is_no_difference() {
        let wanted = json!({"ports": [{"port": 80}], "empty": {}, "none": []});
        assert!(includes(&json!({"clusterIP": "10.0.0.1", "ports": [{"port": 80, "nodePort": 30000}]}), &wanted));
        for changed in [json!({}), json!({"ports": [{"port": 81}]}), json!({"ports": [{"port": 80}, {"port": 81}]})] {
            assert!(!includes(&changed, &wanted), "{changed}");
        }
    }
}
