//! Lists and watches the objects of any kind. Only the decoding of an object is compiled for each kind. `kube::Api` would compile
//! all of this for each kind in each crate, with a second decoder for events that have their object before their type.

use std::any::Any;

use futures::{AsyncBufReadExt, StreamExt, stream::BoxStream};
use kube::{
    Api, Client, Resource,
    api::{ListParams, ObjectMeta, WatchParams},
    core::{ListMeta, Request, Status},
};
use serde::{Deserialize, de::DeserializeOwned};

use crate::coalesce::newest_events;

pub trait Object: Any + Send {
    fn metadata(&self) -> &ObjectMeta;
}

impl<K: Resource + Send + 'static> Object for K {
    fn metadata(&self) -> &ObjectMeta {
        self.meta()
    }
}

pub type AnyObject = Box<dyn Object>;

pub enum Event {
    Present(AnyObject),
    Deleted(AnyObject),
    Bookmark { version: String },
}

/// Whether a watch skips the events that a later event of the same object has replaced. See [`crate::coalesce`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coalescing {
    Off,
    On,
}

/// Events that must be handled together.
pub type Batch = Vec<kube::Result<Event>>;

#[derive(Deserialize)]
pub struct Page<K> {
    #[serde(default)]
    pub metadata: ListMeta,
    /// Servers in Go may send `null`.
    pub items: Option<Vec<K>>,
}

type DecodeObject = fn(&str) -> serde_json::Result<AnyObject>;

pub struct Collection {
    client: Client,
    requests: Request,
    wants_only_metadata: bool,
    decode_page: fn(&str) -> serde_json::Result<Page<AnyObject>>,
    decode_object: DecodeObject,
}

impl Collection {
    /// All objects that it returns are of the type `K`.
    pub fn of<K: Resource + DeserializeOwned + Send + 'static>(api: Api<K>) -> Self {
        Self {
            requests: Request::new(api.resource_url()),
            client: api.into_client(),
            wants_only_metadata: K::metadata_api(),
            decode_page: |json| {
                let Page::<Box<K>> { metadata, items } = serde_json::from_str(json)?;
                Ok(Page { metadata, items: items.map(|items| items.into_iter().map(|item| item as AnyObject).collect()) })
            },
            decode_object: |event| Ok(object_in::<Box<K>>(event)?),
        }
    }

    pub fn path(&self) -> &str {
        &self.requests.url_path
    }

    pub async fn list(&self, options: &ListParams) -> kube::Result<Page<AnyObject>> {
        let build = if self.wants_only_metadata { Request::list_metadata } else { Request::list };
        let request = build(&self.requests, options).map_err(kube::Error::BuildRequest)?;
        (self.decode_page)(&self.client.request_text(request).await?).map_err(kube::Error::SerdeError)
    }

    /// An event of the type `ERROR` becomes [`kube::Error::Api`].
    pub async fn watch(
        &self,
        options: &WatchParams,
        after: &str,
        coalescing: Coalescing,
    ) -> kube::Result<BoxStream<'static, Batch>> {
        let build = if self.wants_only_metadata { Request::watch_metadata } else { Request::watch };
        let request = build(&self.requests, options, after).map_err(kube::Error::BuildRequest)?;
        let lines = self.client.request_stream(request).await?.lines();
        let batches = match coalescing {
            Coalescing::Off => lines.map(|line| vec![line]).boxed(),
            Coalescing::On => newest_events(lines.boxed()).boxed(),
        };
        let decode_object = self.decode_object;
        Ok(batches.map(move |lines| decode_batch(lines, decode_object)).boxed())
    }
}

fn decode_batch(lines: Vec<std::io::Result<String>>, decode_object: DecodeObject) -> Batch {
    let events = lines.into_iter().map(|line| decode_event(&line.map_err(kube::Error::ReadEvents)?, decode_object));
    // The last line of a stream may be incomplete. The next watch gets that event again.
    events.filter(|event| !matches!(event, Err(kube::Error::SerdeError(error)) if error.is_eof())).collect()
}

fn decode_event(line: &str, decode_object: DecodeObject) -> kube::Result<Event> {
    #[derive(Deserialize)]
    struct Bookmark {
        metadata: ListMeta,
    }
    let refusal = |status: serde_json::Result<Box<Status>>| status.map_or_else(kube::Error::SerdeError, kube::Error::Api);
    let event = match type_of(line).map_err(kube::Error::SerdeError)? {
        "ADDED" | "MODIFIED" => decode_object(line).map(Event::Present),
        "DELETED" => decode_object(line).map(Event::Deleted),
        "BOOKMARK" => object_in(line)
            .map(|Bookmark { metadata }| Event::Bookmark { version: metadata.resource_version.unwrap_or_default() }),
        "ERROR" => return Err(refusal(object_in(line))),
        _ => return Err(refusal(serde_json::from_str(line))),
    };
    event.map_err(kube::Error::SerdeError)
}

/// Empty for a line that is no event.
fn type_of(line: &str) -> serde_json::Result<&str> {
    #[derive(Deserialize)]
    struct Head<'a> {
        #[serde(default)]
        r#type: &'a str,
    }
    // Servers send the type first, which saves a pass over the object.
    match line.strip_prefix(r#"{"type":""#).and_then(|rest| rest.split_once('"')) {
        Some((name, _)) => Ok(name),
        None => serde_json::from_str(line).map(|head: Head| head.r#type),
    }
}

fn object_in<T: DeserializeOwned>(event: &str) -> serde_json::Result<T> {
    #[derive(Deserialize)]
    struct Envelope<T> {
        object: T,
    }
    serde_json::from_str(event).map(|Envelope { object }| object)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures::{future::ready, stream};
    use k8s_openapi::api::core::v1::ConfigMap;
    use kube::client::Body;

    use super::*;
    use crate::meta::name;

    fn answering(body: String) -> Collection {
        let response = move |_| ready(Ok::<_, Infallible>(http::Response::new(Body::from(body.clone().into_bytes()))));
        Collection::of(Api::<ConfigMap>::all(Client::new(tower::service_fn(response), "default")))
    }

    #[tokio::test]
    async fn each_line_of_a_watch_is_an_event_or_an_error() {
        let cases = [
            (r#"{"type":"ADDED","object":{"metadata":{"name":"a"}}}"#, "a is there"),
            (r#"{"object": {"metadata": {"name": "b"}, "data": {"type": "DELETED"}}, "type": "MODIFIED"}"#, "b is there"),
            (r#"{"type":"DELETED","object":{"metadata":{"name":"a"}}}"#, "a is deleted"),
            (r#"{"type":"BOOKMARK","object":{"kind":"ConfigMap","metadata":{"resourceVersion":"7"}}}"#, "at 7"),
            (r#"{"type":"ADDED","object":{"data":3}}"#, "malformed"),
            (r#"{"type":"ERROR","object":{"kind":"Status","status":"Failure","code":410}}"#, "410"),
            (r#"{"kind":"Status","status":"Failure","code":500}"#, "500"),
        ];
        let body = cases.map(|(line, _)| line).join("\n") + "\n\n" + r#"{"type":"ADDED","object":{"meta"#;
        let batches = answering(body).watch(&WatchParams::default(), "1", Coalescing::Off).await.unwrap();
        let events = batches.flat_map(stream::iter).map(|event| match event {
            Ok(Event::Present(object)) => format!("{} is there", name(object.metadata())),
            Ok(Event::Deleted(object)) => format!("{} is deleted", name(object.metadata())),
            Ok(Event::Bookmark { version }) => format!("at {version}"),
            Err(kube::Error::Api(status)) => status.code.to_string(),
            Err(_) => "malformed".to_owned(),
        });
        assert_eq!(events.collect::<Vec<_>>().await, cases.map(|(_, meaning)| meaning));
    }

    #[tokio::test]
    async fn the_items_of_a_list_may_be_null() {
        let collection = answering(r#"{"metadata":{"resourceVersion":"7"},"items":null}"#.to_owned());
        let page = collection.list(&ListParams::default()).await.unwrap();
        assert_eq!((page.metadata.resource_version.as_deref(), page.items.is_none()), (Some("7"), true));
    }
}
