//! The fake API server: its requests, watches and the failures that tests plan. It supports what control loops and node agents
//! use, and no more.

use std::{collections::BTreeSet, convert::Infallible, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::StreamExt;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use kube::client::Body;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::{Notify, Semaphore};
use trireme_primitives::clock::Clock;

use super::{
    object_store::{ObjectRequest, ObjectStore, WatchEvent, is_on_node},
    patch::PatchStrategy,
    resources::{CUSTOM_GROUP, ObjectPath, discovery},
};

type HttpResponse = Response<UnsyncBoxBody<Bytes, Infallible>>;

/// Failures of the next requests with this method and a path that contains `path_part`.
struct PlannedFailure {
    method: Method,
    path_part: String,
    kind: FailureKind,
    remaining: usize,
}

#[derive(Clone, Copy)]
enum FailureKind {
    StatusCode(u16),
    Panic,
    NoResponse,
}

#[derive(Default)]
struct FakeApiState {
    store: ObjectStore,
    failures: Vec<PlannedFailure>,
    /// Method and path of every write.
    writes: Vec<String>,
    /// The path of every read.
    reads: Vec<String>,
    /// The plurals whose watches are stalled.
    stalled: BTreeSet<String>,
    is_down: bool,
}

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct FakeApi {
    state: Arc<Mutex<FakeApiState>>,
    changed: Arc<Notify>,
    write_permits: Option<Arc<Semaphore>>,
}

/// Whether the watch events of a resource are held back.
#[derive(Clone, Copy)]
pub enum Stall {
    Hold,
    Flow,
}

impl FakeApi {
    /// A server that takes its timestamps from `clock`, and gives pods on a node a grace period when they are deleted.
    pub fn with_clock(clock: Arc<dyn Clock>) -> Self {
        let api = Self::default();
        api.state.lock().store.clock = Some(clock);
        api
    }

    pub fn clock(&self) -> Option<Arc<dyn Clock>> {
        self.state.lock().store.clock.clone()
    }

    /// The same server, but each write of this handle's clients uses up a permit, or waits for one. Events need none.
    pub fn with_write_permits(&self, permits: Arc<Semaphore>) -> Self {
        Self { write_permits: Some(permits), ..self.clone() }
    }

    pub fn client(&self) -> kube::Client {
        let api = self.clone();
        kube::Client::new(
            tower::service_fn(move |request: Request<Body>| {
                let api = api.clone();
                async move { Ok::<_, Infallible>(api.handle(request).await) }
            }),
            "default",
        )
    }

    /// Lets the next `times` requests with this method fail whose path contains `path_part`.
    pub fn fail(&self, method: Method, path_part: &str, code: u16, times: usize) {
        self.plan_failure(method, path_part, FailureKind::StatusCode(code), times);
    }

    /// As [`Self::fail`], but the requests panic.
    pub fn panic_at(&self, method: Method, path_part: &str, times: usize) {
        self.plan_failure(method, path_part, FailureKind::Panic, times);
    }

    /// As [`Self::fail`], but the requests never get a response.
    pub fn hang_at(&self, method: Method, path_part: &str, times: usize) {
        self.plan_failure(method, path_part, FailureKind::NoResponse, times);
    }

    fn plan_failure(&self, method: Method, path_part: &str, kind: FailureKind, remaining: usize) {
        let failure = PlannedFailure { method, path_part: path_part.to_owned(), kind, remaining };
        self.state.lock().failures.push(failure);
    }

    /// Lets every request fail, as if no master were available, until it is called with `false`. Open watches stay open.
    pub fn set_down(&self, is_down: bool) {
        self.state.lock().is_down = is_down;
    }

    /// Adds fields to the objects of a plural that clients create, as the controllers of a real cluster would.
    pub fn add_when_created(&self, plural: &str, fields: Value) {
        self.state.lock().store.additions.insert(plural.to_owned(), fields);
    }

    /// Holds back the watch events of a plural, or delivers them again.
    pub fn stall(&self, plural: &str, stall: Stall) {
        let mut state = self.state.lock();
        match stall {
            Stall::Hold => state.stalled.insert(plural.to_owned()),
            Stall::Flow => state.stalled.remove(plural),
        };
        drop(state);
        self.changed.notify_waiters();
    }

    /// All writes so far, as `METHOD path`.
    pub fn requests(&self) -> Vec<String> {
        self.state.lock().writes.clone()
    }

    /// The paths of all reads so far.
    pub fn reads(&self) -> Vec<String> {
        self.state.lock().reads.clone()
    }

    /// All objects of a plural, ordered by namespace and name.
    pub fn list(&self, plural: &str) -> Vec<Value> {
        let state = self.state.lock();
        let objects = state.store.objects.iter().filter(|(path, _)| path.plural == plural);
        objects.map(|(_, object)| object.clone()).collect()
    }

    /// An object by plural and name, in any namespace.
    pub fn get(&self, plural: &str, name: &str) -> Option<Value> {
        let state = self.state.lock();
        state.store.find(plural, name).map(|path| state.store.objects[path].clone())
    }

    fn change<T>(&self, change: impl FnOnce(&mut ObjectStore) -> T) -> T {
        let result = change(&mut self.state.lock().store);
        self.changed.notify_waiters();
        result
    }

    /// Creates an object as a client would.
    pub fn add(&self, object: Value) -> Value {
        self.change(|store| store.create(ObjectPath::of(&object), object)).unwrap()
    }

    /// Changes an object as its owner or kubelet would.
    pub fn edit(&self, plural: &str, name: &str, edit: impl FnOnce(&mut Value)) {
        self.change(|store| {
            let path = store.find(plural, name).unwrap().clone();
            let mut object = store.objects[&path].clone();
            edit(&mut object);
            store.update(path, object).unwrap();
        });
    }

    /// Deletes an object with a propagation policy, as `kubectl delete --cascade=…` would.
    pub fn delete(&self, plural: &str, name: &str, policy: &str) {
        self.change(|store| {
            let path = store.find(plural, name).unwrap().clone();
            store.delete(&path, &json!({"propagationPolicy": policy})).unwrap();
        });
    }

    /// Waits until `condition` holds, for at most a minute of the test's time.
    pub async fn until(&self, what: &str, condition: impl Fn(&FakeApi) -> bool) {
        for _ in 0..6_000 {
            if condition(self) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let objects: Vec<String> = self.state.lock().store.objects.values().map(ToString::to_string).collect();
        panic!("timeout while waiting for: {what}; objects:\n{}", objects.join("\n"));
    }

    /// Creates or replaces an object, without the checks of a client's request.
    pub fn put(&self, object: Value) {
        self.change(|store| store.put(ObjectPath::of(&object), object)).unwrap();
    }

    /// As [`Self::put`], for an object at a path such as `/api/v1/namespaces/default/pods/web`.
    pub fn put_at(&self, path: &str, object: Value) {
        self.change(|store| store.put(parse(path), object)).unwrap();
    }

    /// The object at a path.
    pub fn get_at(&self, path: &str) -> Option<Value> {
        self.state.lock().store.objects.get(&parse(path)).cloned()
    }

    /// All states that the object at a path has had so far.
    pub fn history(&self, path: &str) -> Vec<Value> {
        let path = parse(path);
        let state = self.state.lock();
        let states = state.store.history.iter().filter(|event| event.path == path && event.type_ != "DELETED");
        states.map(|event| event.object.clone()).collect()
    }

    /// Marks the object at a path as being deleted, as `kubectl delete` does with a pod. Its node agent removes it.
    pub fn delete_gracefully(&self, path: &str, grace_seconds: i64) {
        let mut object = self.get_at(path).unwrap();
        object["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        object["metadata"]["deletionGracePeriodSeconds"] = json!(grace_seconds);
        self.put_at(path, object);
    }

    /// Removes the object at a path immediately, as `kubectl delete --force` does.
    pub fn delete_now(&self, path: &str) {
        self.change(|store| store.remove(parse(path))).unwrap();
    }

    /// Waits until `condition` holds for the object at a path. Returns the object.
    pub async fn until_at(&self, path: &str, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
        self.until(&format!("{path} {what}"), |api| api.get_at(path).is_some_and(|object| condition(&object))).await;
        self.get_at(path).filter(&condition).unwrap_or_else(|| panic!("{path} was {what} only for a moment"))
    }

    pub async fn until_gone(&self, path: &str) {
        self.until(&format!("{path} is gone"), |api| api.get_at(path).is_none()).await;
    }

    async fn handle(&self, request: Request<Body>) -> HttpResponse {
        let (parts, body) = request.into_parts();
        let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
        let body: Value = serde_json::from_slice(&body).unwrap_or(Value::Null);
        let path = parts.uri.path().to_owned();
        let query = parts.uri.query().unwrap_or_default().to_owned();
        if parts.method == Method::GET {
            self.state.lock().reads.push(path.clone());
        } else if let Some(permits) = &self.write_permits
            && !path.contains("/events")
        {
            permits.acquire().await.unwrap().forget();
        }
        if self.state.lock().is_down {
            return error(503, "ServiceUnavailable", "no master is available");
        }
        match self.planned_failure(&parts.method, &path) {
            Some(FailureKind::StatusCode(code)) => return error(code, "InternalError", "planned failure"),
            Some(FailureKind::Panic) => panic!("planned panic"),
            Some(FailureKind::NoResponse) => std::future::pending().await,
            None => {}
        }
        let custom_group = self.get("customresourcedefinitions", "widgets.example.com").map(|_| CUSTOM_GROUP);
        if custom_group.is_none() && path.split('/').nth(2) == Some(CUSTOM_GROUP) {
            return error(404, "NotFound", &path);
        }
        if let Some(document) = discovery(&path, custom_group) {
            return success(&document);
        }
        let Some((object_path, subresource)) = ObjectPath::parse(&path) else { return error(404, "NotFound", &path) };
        if parts.method != Method::GET {
            self.state.lock().writes.push(format!("{} {path}", parts.method));
        }
        if query.contains("watch=true") {
            return self.watch(object_path, &query);
        }
        let strategy = match parts.headers.get(http::header::CONTENT_TYPE) {
            Some(kind) if kind == "application/strategic-merge-patch+json" => PatchStrategy::Strategic,
            _ => PatchStrategy::Merge,
        };
        let name = object_path.name.clone();
        let request = ObjectRequest { path: object_path, subresource, strategy, node: selected_node(&query), body };
        match self.change(|store| store.serve(parts.method.as_str(), request)) {
            Ok(value) => success(&value),
            Err((code, reason, message)) => error_about(&name, code, reason, &message),
        }
    }

    fn planned_failure(&self, method: &Method, path: &str) -> Option<FailureKind> {
        let mut state = self.state.lock();
        let matches = |failure: &&mut PlannedFailure| {
            failure.method == *method && path.contains(failure.path_part.as_str()) && failure.remaining > 0
        };
        let failure = state.failures.iter_mut().find(matches)?;
        failure.remaining -= 1;
        Some(failure.kind)
    }

    /// Waits for the first change of a resource after the revision `from`.
    async fn next_change(&self, from: u64, resource: &ObjectPath, node: &Option<String>) -> WatchEvent {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            let matches = |event: &&WatchEvent| {
                event.revision > from
                    && event.path.group_version == resource.group_version
                    && event.path.plural == resource.plural
                    && is_on_node(&event.object, node)
            };
            let next = {
                let state = self.state.lock();
                let is_stalled = state.stalled.contains(&resource.plural);
                if is_stalled { None } else { state.store.history.iter().find(matches).cloned() }
            };
            if let Some(next) = next {
                return next;
            }
            changed.await;
        }
    }

    fn watch(&self, resource: ObjectPath, query: &str) -> HttpResponse {
        let from = query
            .split('&')
            .find_map(|pair| pair.strip_prefix("resourceVersion="))
            .and_then(|text| text.parse().ok())
            .unwrap_or(0_u64);
        let node = selected_node(query);
        let events = futures::stream::unfold((self.clone(), from), move |(api, from)| {
            let resource = resource.clone();
            let node = node.clone();
            async move {
                let event = api.next_change(from, &resource, &node).await;
                let line = format!("{}\n", json!({"type": event.type_, "object": event.object}));
                Some((Ok(http_body::Frame::data(Bytes::from(line))), (api, event.revision)))
            }
        });
        Response::new(StreamBody::new(events.boxed()).boxed_unsync())
    }
}

fn parse(path: &str) -> ObjectPath {
    ObjectPath::parse(path).unwrap().0
}

/// The node in the field selector of a request for pods.
fn selected_node(query: &str) -> Option<String> {
    let (_, rest) = query.split_once("fieldSelector=spec.nodeName%3D")?;
    rest.split('&').next().map(str::to_owned)
}

fn response(code: u16, value: &Value) -> HttpResponse {
    let body = Full::new(Bytes::from(value.to_string())).boxed_unsync();
    let mut response = Response::new(body);
    *response.status_mut() = StatusCode::from_u16(code).unwrap();
    response
}

fn success(value: &Value) -> HttpResponse {
    response(200, value)
}

fn error(code: u16, reason: &str, message: &str) -> HttpResponse {
    error_about("", code, reason, message)
}

fn error_about(name: &str, code: u16, reason: &str, message: &str) -> HttpResponse {
    response(
        code,
        &json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "code": code,
        "reason": reason, "message": message, "details": {"name": name}}),
    )
}
