//! One object in the cache: its JSON as clients get it, its other forms, and the values that selectors compare.

use std::{
    ops::Range,
    sync::{Arc, OnceLock, Weak},
};

use bytes::Bytes;
use imbl::OrdMap;
use parking_lot::Mutex;
use serde_json::Value;
use trireme_kinds::{
    registry::{Resource, Storage},
    status::Status,
};
use trireme_primitives::selector::Labels;
use trireme_schema::{json::Json, projection::Projection};
use trireme_storage::model::Revision;

use super::texts::Texts;
use crate::objects::{form, form::Format, references, references::Reference, stored_json::splice_revision};

/// The field by which watchers of pods are indexed.
pub(super) const NODE_FIELD: &str = "spec.nodeName";
/// How many other forms of an object are kept. A custom kind can have any number of versions.
const FORMS_LIMIT: usize = 4;

/// The objects of a resource by their path (`default/web`), in the order of their keys. Cloning is cheap.
pub type ObjectMap = OrdMap<Arc<str>, Arc<CachedObject>>;

/// An object at one revision. Each of its forms is made once, and all responses share it.
#[derive(Debug)]
pub struct CachedObject {
    /// The object's path below the resource: `default/web` or `node-1`.
    pub path: Arc<str>,
    pub revision: Revision,
    /// The object with `metadata.resourceVersion`, in the version in which it was stored.
    pub json: Bytes,
    /// The position of the resourceVersion's digits in `json`.
    digits: Range<usize>,
    summary: Summary,
    forms: Mutex<OtherForms>,
}

#[derive(Debug, Default)]
struct OtherForms(Vec<(Weak<Resource>, OtherForm)>);

#[derive(Debug)]
enum OtherForm {
    Encoded(Format, Bytes),
    Converted(Arc<Conversion>),
}

/// The slot for an object in another version, which a webhook makes.
#[derive(Debug, Default)]
pub struct Conversion {
    /// Held while the webhook is called, so that many watchers of one change cause one call.
    pub running: tokio::sync::Mutex<()>,
    pub result: OnceLock<Arc<CachedObject>>,
}

/// What the server needs to know about an object without parsing it.
#[derive(Clone, Debug)]
struct Summary {
    api_version: Arc<str>,
    storage: Arc<Storage>,
    /// Sorted.
    labels: Box<[(Box<str>, Box<str>)]>,
    /// The values of [`Storage::selectable`].
    fields: Texts,
    references: Box<[Reference]>,
}

/// Makes the cached objects of one kind from stored JSON.
pub struct ObjectReader {
    pub resource: Arc<Resource>,
    pub storage: Arc<Storage>,
    /// The fields that a [`Summary`] needs.
    projection: Projection,
}

/// Why a stored value cannot become a cached object.
#[derive(Debug, thiserror::Error)]
pub enum MalformedObject {
    /// Holds the message of the parser.
    #[error("{0}")]
    Unparsable(String),
    #[error("it has no metadata object")]
    NoMetadata,
}

impl ObjectReader {
    /// `None` for a kind that is not stored.
    pub fn new(resource: Arc<Resource>) -> Option<Self> {
        let storage = resource.storage.clone()?;
        let selectable = storage.selectable.iter().flat_map(|field| &field.paths).map(String::as_str);
        let references = references::paths(&resource).iter().copied();
        let projection = Projection::new(selectable.chain(references).chain(["apiVersion", "metadata.labels"]));
        Some(Self { resource, storage, projection })
    }

    /// # Errors
    /// When the bytes are no JSON object with metadata.
    pub fn read(&self, path: &str, stored: &[u8], revision: Revision) -> Result<CachedObject, MalformedObject> {
        let (value, spliced) = if self.resource.is_custom() {
            // The schema may have changed since the object was stored, so it is pruned and gets defaults again. An object of a
            // version that the CRD no longer has is converted when it is read.
            let value = form::parse(stored).map_err(|status| MalformedObject::Unparsable(status.message))?;
            let api_version = value["apiVersion"].text().to_owned();
            let value = match self.resource.behaviour.convert(value, &api_version) {
                Ok(converted) => converted,
                Err(why) => form::parse(stored).map_err(|_| MalformedObject::Unparsable(why.to_string()))?,
            };
            let spliced = splice_revision(&form::to_json(&value), revision);
            (value, spliced)
        } else {
            let value = self.projection.parse(stored).map_err(|error| MalformedObject::Unparsable(error.to_string()))?;
            (value, splice_revision(stored, revision))
        };
        let (json, digits) = spliced.ok_or(MalformedObject::NoMetadata)?;
        Ok(CachedObject { path: path.into(), revision, json, digits, summary: self.summary(&value), forms: Mutex::default() })
    }

    /// `None` if the converted object has no metadata.
    pub fn read_converted(&self, original: &CachedObject, mut converted: Value) -> Option<CachedObject> {
        converted.remove_at("metadata.resourceVersion");
        let path = original.path.clone();
        let revision = original.revision;
        let (json, digits) = splice_revision(&form::to_json(&converted), revision)?;
        Some(CachedObject { path, revision, json, digits, summary: self.summary(&converted), forms: Mutex::default() })
    }

    fn summary(&self, object: &Value) -> Summary {
        let storage = self.storage.clone();
        let other_version = object["apiVersion"].as_str().filter(|version| **version != *storage.api_version);
        Summary {
            api_version: other_version.map_or_else(|| storage.api_version.clone(), Arc::from),
            labels: object
                .at("metadata.labels")
                .entries()
                .map(|(key, value)| (key.as_str().into(), value.text().into()))
                .collect(),
            fields: storage.selectable.iter().map(|field| field.read(object)).collect(),
            references: references::find(&self.resource, object).into(),
            storage,
        }
    }
}

impl CachedObject {
    /// An object without a revision, a namespace or labels, for the list of a kind that is not stored.
    pub fn unstored(object: &Value) -> Self {
        let api_version: Arc<str> = object["apiVersion"].text().into();
        let storage = Arc::new(Storage { segment: String::new(), api_version: api_version.clone(), selectable: Vec::new() });
        let summary = Summary { api_version, storage, labels: [].into(), fields: Texts::default(), references: [].into() };
        let path = object.at("metadata.name").text().into();
        let json = form::to_json(object).into();
        Self { path, revision: Revision::default(), json, digits: 0..0, summary, forms: Mutex::default() }
    }

    pub fn api_version(&self) -> &str {
        &self.summary.api_version
    }

    pub fn namespace(&self) -> Option<&str> {
        self.path.split_once('/').map(|(namespace, _)| namespace)
    }

    pub fn name(&self) -> &str {
        self.path.split_once('/').map_or(&self.path, |(_, name)| name)
    }

    /// The same object with another resourceVersion, for the event of a deletion.
    pub fn at_revision(&self, revision: Revision) -> Self {
        let Range { start, end } = self.digits.clone();
        let digits = revision.to_string();
        let json = [&self.json[..start], digits.as_bytes(), &self.json[end..]].concat().into();
        let path = self.path.clone();
        let summary = self.summary.clone();
        Self { path, revision, json, digits: start..start + digits.len(), summary, forms: Mutex::default() }
    }

    /// The value of a selectable field; `None` when the kind has no such field.
    pub fn field(&self, name: &str) -> Option<&str> {
        match name {
            "metadata.name" => Some(self.name()),
            "metadata.namespace" => Some(self.namespace().unwrap_or_default()),
            _ => self.summary.fields.get(self.summary.storage.selectable.iter().position(|field| field.name == name)?),
        }
    }

    /// The node of a pod that has one.
    pub fn node(&self) -> Option<&str> {
        self.field(NODE_FIELD).filter(|node| !node.is_empty())
    }

    pub fn references(&self) -> &[Reference] {
        &self.summary.references
    }

    /// Whether this is a pod on a node that refers to an object.
    pub fn refers_to(&self, reference: &Reference) -> bool {
        self.summary.references.binary_search(reference).is_ok()
    }

    /// The object in the version of `resource`, if that takes no work.
    pub fn ready_form(&self, resource: &Arc<Resource>, format: Format) -> Option<Bytes> {
        if format == Format::Json && *self.summary.api_version == resource.api_version {
            return Some(self.json.clone());
        }
        self.forms.lock().encoded(resource, format)
    }

    /// The object in the version of `resource`.
    ///
    /// # Errors
    /// When it cannot be converted.
    pub fn form(&self, resource: &Arc<Resource>, format: Format) -> Result<Bytes, Status> {
        if let Some(bytes) = self.ready_form(resource, format) {
            return Ok(bytes);
        }
        let bytes = form::encode(resource, &self.json, format)?;
        let mut forms = self.forms.lock();
        // Another thread may have made the same form in the meantime.
        if forms.encoded(resource, format).is_none() {
            forms.add(resource, OtherForm::Encoded(format, bytes.clone()));
        }
        Ok(bytes)
    }

    /// The slot for this object in the version of `resource`, whose kind has a conversion webhook.
    pub fn conversion(&self, resource: &Arc<Resource>) -> Arc<Conversion> {
        let mut forms = self.forms.lock();
        if let Some(OtherForm::Converted(known)) = forms.for_resource(resource).next() {
            return known.clone();
        }
        let conversion = Arc::<Conversion>::default();
        forms.add(resource, OtherForm::Converted(conversion.clone()));
        conversion
    }

    /// The object as a value, with its resourceVersion.
    pub fn value(&self) -> Value {
        // The reader has parsed the same bytes without an error.
        form::parse(&self.json).unwrap_or_default()
    }
}

impl OtherForms {
    fn for_resource(&self, resource: &Arc<Resource>) -> impl Iterator<Item = &OtherForm> {
        self.0.iter().filter(|(owner, _)| owner.as_ptr() == Arc::as_ptr(resource)).map(|(_, form)| form)
    }

    fn encoded(&self, resource: &Arc<Resource>, format: Format) -> Option<Bytes> {
        self.for_resource(resource).find_map(|form| match form {
            OtherForm::Encoded(known, bytes) if *known == format => Some(bytes.clone()),
            _ => None,
        })
    }

    fn add(&mut self, resource: &Arc<Resource>, form: OtherForm) {
        self.0.truncate(FORMS_LIMIT - 1);
        self.0.reserve_exact(1);
        self.0.push((Arc::downgrade(resource), form));
    }
}

impl Labels for CachedObject {
    fn label(&self, key: &str) -> Option<&str> {
        let labels = &self.summary.labels;
        labels.binary_search_by_key(&key, |(key, _)| key).ok().map(|position| &*labels[position].1)
    }
}
