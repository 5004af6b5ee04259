//! The objects of the fake API server, and what its verbs do with them.

use std::{collections::BTreeMap, sync::Arc};

use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};
use trireme_primitives::clock::{Clock, SystemClock};

use super::{
    patch::{PatchStrategy, patch},
    resources::{ObjectPath, ResourceKind},
};

/// The object or list to return, or status code, reason and message of an error.
pub type ApiResult = Result<Value, (u16, &'static str, String)>;

/// One change of an object.
#[derive(Clone)]
pub struct WatchEvent {
    pub revision: u64,
    /// `ADDED`, `MODIFIED` or `DELETED`.
    pub type_: &'static str,
    pub path: ObjectPath,
    pub object: Value,
}

/// A request for an object, or with an empty name for all objects of a resource.
pub struct ObjectRequest {
    pub path: ObjectPath,
    pub subresource: String,
    pub strategy: PatchStrategy,
    /// Lists only pods of this node.
    pub node: Option<String>,
    pub body: Value,
}

#[derive(Default)]
pub struct ObjectStore {
    pub objects: BTreeMap<ObjectPath, Value>,
    revision: u64,
    issued_tokens: u64,
    /// All changes, ordered by revision.
    pub history: Vec<WatchEvent>,
    /// Fields that are added to new objects, by plural.
    pub additions: BTreeMap<String, Value>,
    /// Without a clock, timestamps are made up and pods have no grace period.
    pub clock: Option<Arc<dyn Clock>>,
}

impl ObjectStore {
    pub fn serve(&mut self, method: &str, request: ObjectRequest) -> ApiResult {
        let ObjectRequest { path, subresource, strategy, node, body } = request;
        match (method, path.name.is_empty()) {
            ("GET", true) => Ok(self.list(&path, &node)),
            ("GET", false) if subresource == "scale" => self.get(&path).map(scale_of),
            ("PUT", false) if subresource == "scale" => self.replace(path, &subresource, body).map(scale_of),
            ("GET", false) => self.get(&path),
            ("POST", true) => self.create_by_client(path, body),
            ("POST", false) if subresource == "binding" => self.bind(path, &body),
            ("POST", false) if subresource == "token" => self.issue_token(&path, body),
            ("POST", false) if subresource == "eviction" && body["deleteOptions"]["dryRun"][0] == "All" => self.get(&path),
            ("POST", false) if subresource == "eviction" => self.delete(&path, &body["deleteOptions"]),
            ("PUT", false) => self.replace(path, &subresource, body),
            ("PATCH", false) => self.patch(path, &body, strategy),
            ("DELETE", false) => self.delete(&path, &body),
            ("DELETE", true) => self.delete_collection(&path, &body),
            _ => Err((405, "MethodNotAllowed", format!("{method} {path:?}"))),
        }
    }

    fn issue_token(&mut self, account: &ObjectPath, mut request: Value) -> ApiResult {
        self.get(account)?;
        self.issued_tokens += 1;
        request["status"] = json!({ "token": format!("token-{}", self.issued_tokens) });
        Ok(request)
    }

    /// The path of an object in any namespace.
    pub fn find(&self, plural: &str, name: &str) -> Option<&ObjectPath> {
        self.objects.keys().find(|path| path.plural == plural && path.name == name)
    }

    fn get(&self, path: &ObjectPath) -> ApiResult {
        let not_found = || (404, "NotFound", format!("{} {:?} not found", path.plural, path.name));
        self.objects.get(path).cloned().ok_or_else(not_found)
    }

    fn list(&self, path: &ObjectPath, node: &Option<String>) -> Value {
        let in_scope = |candidate: &ObjectPath| {
            candidate.group_version == path.group_version
                && candidate.plural == path.plural
                && (path.namespace.is_empty() || candidate.namespace == path.namespace)
        };
        let found = self.objects.iter().filter(|(candidate, object)| in_scope(candidate) && is_on_node(object, node));
        let items: Vec<&Value> = found.map(|(_, object)| object).collect();
        let metadata = json!({"resourceVersion": self.revision.to_string()});
        json!({"kind": "List", "apiVersion": path.group_version, "metadata": metadata, "items": items})
    }

    fn create_by_client(&mut self, path: ObjectPath, mut object: Value) -> ApiResult {
        if let Some(fields) = self.additions.get(&path.plural) {
            patch(&mut object, fields, "", PatchStrategy::Merge);
        }
        // Reviews are answered, not stored.
        if path.plural.ends_with("reviews") { Ok(object) } else { self.create(path, object) }
    }

    pub fn create(&mut self, mut path: ObjectPath, mut object: Value) -> ApiResult {
        if path.name.is_empty() {
            path.name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        }
        if path.name.is_empty() {
            path.name = format!("{}{:05}", object["metadata"]["generateName"].as_str().unwrap_or_default(), self.revision + 1);
            object["metadata"]["name"] = json!(path.name);
        }
        if self.objects.contains_key(&path) {
            return Err((409, "AlreadyExists", format!("{path:?} already exists")));
        }
        let resource = ResourceKind::by_plural(&path.plural);
        object["kind"] = json!(resource.kind);
        object["apiVersion"] = json!(resource.group_version);
        object["metadata"]["uid"] = json!(format!("uid-{}", self.revision + 1));
        object["metadata"]["generation"] = json!(1);
        object["metadata"]["creationTimestamp"] = match &self.clock {
            Some(clock) => json!(Time(clock.now())),
            None => json!(format!("2026-01-01T00:{:02}:{:02}Z", self.revision / 60 % 60, self.revision % 60)),
        };
        if !path.namespace.is_empty() {
            object["metadata"]["namespace"] = json!(path.namespace);
        }
        self.write("ADDED", path, object)
    }

    /// Creates or replaces an object without any checks.
    pub fn put(&mut self, path: ObjectPath, mut object: Value) -> ApiResult {
        let resource = ResourceKind::by_plural(&path.plural);
        object["kind"] = json!(resource.kind);
        object["apiVersion"] = json!(resource.group_version);
        if object["metadata"]["uid"].is_null() {
            object["metadata"]["uid"] = json!(format!("uid-of-{}", path.name));
        }
        let type_ = if self.objects.contains_key(&path) { "MODIFIED" } else { "ADDED" };
        self.write(type_, path, object)
    }

    /// Assigns a pod to a node.
    fn bind(&mut self, path: ObjectPath, binding: &Value) -> ApiResult {
        let mut pod = self.get(&path)?;
        if binding["metadata"]["uid"] != pod["metadata"]["uid"] || pod["spec"]["nodeName"].is_string() {
            return Err((409, "Conflict", format!("pod {} is already assigned to a node", path.name)));
        }
        pod["spec"]["nodeName"] = binding["target"]["name"].clone();
        let now = SystemClock.now().to_string();
        pod["status"]["conditions"] = json!([{ "type": "PodScheduled", "status": "True", "lastTransitionTime": now }]);
        self.write("MODIFIED", path, pod)
    }

    fn replace(&mut self, path: ObjectPath, subresource: &str, body: Value) -> ApiResult {
        let current = self.get(&path)?;
        if body["metadata"]["resourceVersion"] != current["metadata"]["resourceVersion"] {
            return Err((409, "Conflict", "the object has been modified".into()));
        }
        let mut next = current.clone();
        match subresource {
            "status" => {
                next["status"] = body["status"].clone();
                if let Some(annotations) = body["metadata"].get("annotations") {
                    next["metadata"]["annotations"] = annotations.clone();
                }
            }
            "scale" => next["spec"]["replicas"] = json!(body["spec"]["replicas"].as_i64().unwrap_or(0)),
            "finalize" => next["spec"]["finalizers"] = body["spec"]["finalizers"].clone(),
            _ => {
                next = body;
                next["status"] = current["status"].clone();
            }
        }
        self.update(path, next)
    }

    fn patch(&mut self, path: ObjectPath, body: &Value, strategy: PatchStrategy) -> ApiResult {
        let mut object = self.get(&path)?;
        let expected = &body["metadata"]["resourceVersion"];
        if expected.is_string() && *expected != object["metadata"]["resourceVersion"] {
            return Err((409, "Conflict", "the object has been modified".into()));
        }
        if body["metadata"]["uid"].is_string() && body["metadata"]["uid"] != object["metadata"]["uid"] {
            return Err((409, "Conflict", "the uid does not match".into()));
        }
        patch(&mut object, body, "", strategy);
        self.update(path, object)
    }

    /// Stores a changed object. A changed spec increases its generation. An object that is being deleted is removed once it has
    /// no finalizers.
    pub fn update(&mut self, path: ObjectPath, mut object: Value) -> ApiResult {
        let current = self.get(&path)?;
        if current["spec"] != object["spec"] {
            object["metadata"]["generation"] = json!(current["metadata"]["generation"].as_u64().unwrap_or(0) + 1);
        }
        if current == object {
            return Ok(object);
        }
        let has_items = |list: &Value| list.as_array().is_some_and(|list| !list.is_empty());
        let has_namespace_finalizers = path.plural == "namespaces" && has_items(&object["spec"]["finalizers"]);
        // The node agent then deletes the pod without a grace period.
        let has_grace_period = object["metadata"]["deletionGracePeriodSeconds"].as_i64().is_some_and(|seconds| seconds > 0);
        let is_removable = !has_namespace_finalizers && !has_grace_period && !has_items(&object["metadata"]["finalizers"]);
        if object["metadata"]["deletionTimestamp"].is_string() && is_removable {
            return self.write("DELETED", path, object);
        }
        self.write("MODIFIED", path, object)
    }

    pub fn delete(&mut self, path: &ObjectPath, options: &Value) -> ApiResult {
        let mut object = self.get(path)?;
        for field in ["uid", "resourceVersion"] {
            let expected = &options["preconditions"][field];
            if expected.is_string() && *expected != object["metadata"][field] {
                return Err((409, "Conflict", format!("the {field} in the precondition does not match")));
            }
        }
        let finalizer = match options["propagationPolicy"].as_str() {
            Some("Foreground") => Some("foregroundDeletion"),
            Some("Orphan") => Some("orphan"),
            _ => None,
        };
        if let Some(finalizer) = finalizer {
            let mut finalizers = object["metadata"]["finalizers"].as_array().cloned().unwrap_or_default();
            if !finalizers.contains(&json!(finalizer)) {
                finalizers.push(json!(finalizer));
            }
            object["metadata"]["finalizers"] = json!(finalizers);
        }
        let grace = if self.clock.is_some() { grace_seconds(&object, options) } else { 0 };
        if object["metadata"]["deletionGracePeriodSeconds"].as_i64().is_none_or(|earlier| grace < earlier) {
            let end = self.clock.as_ref().map(|clock| json!(Time(clock.now() + SignedDuration::from_secs(grace))));
            object["metadata"]["deletionTimestamp"] = end.unwrap_or_else(|| json!("2026-01-02T00:00:00Z"));
            object["metadata"]["deletionGracePeriodSeconds"] = json!(grace);
        }
        self.update(path.clone(), object)
    }

    fn delete_collection(&mut self, path: &ObjectPath, options: &Value) -> ApiResult {
        let is_in_collection = |found: &&ObjectPath| ObjectPath { name: String::new(), ..(*found).clone() } == *path;
        let matching: Vec<ObjectPath> = self.objects.keys().filter(is_in_collection).cloned().collect();
        for found in matching {
            self.delete(&found, options)?;
        }
        Ok(json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success"}))
    }

    /// Removes an object at once.
    pub fn remove(&mut self, path: ObjectPath) -> ApiResult {
        let object = self.get(&path)?;
        self.write("DELETED", path, object)
    }

    fn write(&mut self, type_: &'static str, path: ObjectPath, mut object: Value) -> ApiResult {
        self.revision += 1;
        object["metadata"]["resourceVersion"] = json!(self.revision.to_string());
        if type_ == "DELETED" {
            self.objects.remove(&path);
        } else {
            self.objects.insert(path.clone(), object.clone());
        }
        self.history.push(WatchEvent { revision: self.revision, type_, path, object: object.clone() });
        Ok(object)
    }
}

/// Only pods that may run on a node have a grace period.
fn grace_seconds(object: &Value, options: &Value) -> i64 {
    let is_finished = matches!(object["status"]["phase"].as_str(), Some("Succeeded" | "Failed"));
    let is_on_a_node = object["kind"] == "Pod" && object["spec"]["nodeName"].is_string();
    if is_on_a_node && !is_finished { options["gracePeriodSeconds"].as_i64().unwrap_or(30) } else { 0 }
}

fn scale_of(object: Value) -> Value {
    let labels = object["spec"]["selector"]["matchLabels"].as_object().into_iter().flatten();
    let selector: Vec<String> = labels.map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default())).collect();
    json!({"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": object["metadata"],
        "spec": {"replicas": object["spec"]["replicas"]},
        "status": {"replicas": object["status"]["replicas"].as_i64().unwrap_or(0), "selector": selector.join(",")}})
}

/// Whether a pod is on `node`. Always true without a node.
pub fn is_on_node(object: &Value, node: &Option<String>) -> bool {
    node.as_ref().is_none_or(|node| object["spec"]["nodeName"] == *node.as_str())
}
