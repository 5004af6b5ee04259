//! Requests to the master, and what two watches have shown of the cases' pods and their events.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use futures::StreamExt;
use http::{Method, Request, header::CONTENT_TYPE};
use http_body_util::BodyExt;
use kube::{
    Client, ResourceExt,
    api::{ApiResource, DynamicObject, GroupVersionKind},
    runtime::{WatchStreamExt, watcher},
};
use serde_json::Value;

use crate::case::POD;

const CLUSTER_KINDS: [&str; 5] = ["CSIDriver", "Namespace", "PersistentVolume", "PriorityClass", "RuntimeClass"];

/// What is known of one case's pod.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// Its last state, also after it is gone.
    pub pod: Value,
    pub is_gone: bool,
    /// By name, which ends with the time of the first occurrence.
    pub events: BTreeMap<String, Value>,
}

pub struct Api {
    client: Client,
    by_namespace: Arc<Mutex<BTreeMap<String, Arc<Seen>>>>,
}

impl Api {
    /// The watches end with the test's runtime.
    pub fn watch(client: Client) -> Self {
        let api = Self { client, by_namespace: Arc::default() };
        api.watch_kind("Pod", |seen, pod, is_gone| {
            if pod.name_any() == POD {
                seen.pod = serde_json::to_value(pod).unwrap();
                seen.is_gone = is_gone;
            }
        });
        api.watch_kind("Event", |seen, event, _| {
            let object = &event.data["involvedObject"];
            if object["kind"] == "Pod" && object["name"] == POD {
                seen.events.insert(event.name_any(), event.data);
            }
        });
        api
    }

    fn watch_kind(&self, kind: &str, note: fn(&mut Seen, DynamicObject, bool)) {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("", "v1", kind));
        let objects: kube::Api<DynamicObject> = kube::Api::all_with(self.client.clone(), &resource);
        let by_namespace = self.by_namespace.clone();
        tokio::spawn(async move {
            let mut changes = watcher(objects, watcher::Config::default()).default_backoff().boxed();
            while let Some(change) = changes.next().await {
                let (object, is_gone) = match change {
                    Ok(watcher::Event::Apply(object) | watcher::Event::InitApply(object)) => (object, false),
                    Ok(watcher::Event::Delete(object)) => (object, true),
                    _ => continue,
                };
                let mut all = by_namespace.lock().unwrap();
                note(Arc::make_mut(all.entry(object.namespace().unwrap_or_default()).or_default()), object, is_gone);
            }
        });
    }

    pub fn seen(&self, namespace: &str) -> Arc<Seen> {
        self.by_namespace.lock().unwrap().get(namespace).cloned().unwrap_or_default()
    }

    /// Returns the body of the response, or the message of an error.
    pub async fn send(&self, method: Method, path: &str, media_type: &str, body: &Value) -> Result<String, String> {
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        let attempt = || {
            let request = Request::builder().method(&method).uri(path).header(CONTENT_TYPE, format!("application/{media_type}"));
            self.client.send(request.body(body.clone().into()).unwrap())
        };
        // An idle connection may time out at the moment when a request takes it.
        let response = match attempt().await {
            Ok(response) => response,
            Err(_) => attempt().await.map_err(|error| format!("{error:?}"))?,
        };
        let code = response.status();
        let body = response.into_body().collect().await.map_err(|error| error.to_string())?.to_bytes();
        let text = String::from_utf8_lossy(&body).into_owned();
        if code.is_success() {
            return Ok(text);
        }
        let status: Value = serde_json::from_str(&text).unwrap_or_default();
        Err(format!("{} {}", code.as_u16(), status["message"].as_str().unwrap_or(&text)))
    }

    pub async fn get(&self, path: &str) -> Result<String, String> {
        self.send(Method::GET, path, "json", &Value::Null).await
    }

    /// Creates or changes an object. Its `apiVersion` is `v1` by default.
    pub async fn apply(&self, namespace: &str, mut object: Value) -> Result<String, String> {
        if object.get("apiVersion").is_none() {
            object["apiVersion"] = "v1".into();
        }
        let path = format!("{}?fieldManager=test&force=true&fieldValidation=Strict", path_of(namespace, &object));
        self.send(Method::PATCH, &path, "apply-patch+yaml", &object).await
    }
}

pub fn path_of(namespace: &str, object: &Value) -> String {
    let kind = object["kind"].as_str().expect("an object has a kind");
    let group = object["apiVersion"].as_str().filter(|version| version.contains('/'));
    let root = group.map_or_else(|| "/api/v1".to_owned(), |version| format!("/apis/{version}"));
    let scope = if CLUSTER_KINDS.contains(&kind) { String::new() } else { format!("/namespaces/{namespace}") };
    let plural = ApiResource::from_gvk(&GroupVersionKind::gvk("", "", kind)).plural;
    format!("{root}{scope}/{plural}/{}", object["metadata"]["name"].as_str().expect("an object has a name"))
}
