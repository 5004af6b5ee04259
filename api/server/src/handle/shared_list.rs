//! Gives all nodes the same compressed list of the Nodes' outlines, for as long as none of those changes. With 5,000 nodes, a list for
//! each would take minutes of processor time and 16 GB of traffic.

use std::time::Duration;

use http::Response;
use http_body_util::BodyExt;
use tokio::time::{Instant, sleep_until};
use trireme_kinds::status::Status;

use crate::{
    ApiServer,
    http::{
        answer::Answer,
        body::{self, ResponseBody},
        request::ApiRequest,
        respond::respond,
        response_options::ResponseOptions,
    },
    limits::node_feeds::SharedList,
    objects::cache::Filter,
    verbs::{list::collect, list_options::ListOptions},
};

/// The pause between two lists that are encoded, for each Node. While thousands register, a late list costs less than their events.
const REST_PER_NODE: Duration = Duration::from_micros(500);

/// Whether the request is the usual one of a node.
pub fn can_answer(request: &ApiRequest, options: &ResponseOptions) -> bool {
    let narrowing = ["labelSelector", "fieldSelector", "resourceVersion", "continue"];
    options.accepted.outline.is_some_and(|outline| outline.has_shared_list(&request.resource))
        && options.accepts_gzip
        && !options.is_recorded
        && narrowing.iter().all(|name| request.query.non_empty(name).is_none())
}

/// The list has every change of an outline that was acknowledged before `requested_at`.
pub async fn answer(
    server: &ApiServer,
    request: &ApiRequest,
    options: &ResponseOptions,
    requested_at: Instant,
) -> Result<Response<ResponseBody>, Status> {
    let list_options = ListOptions::parse(&request.query, false)?;
    let everything = Filter::default();
    server.objects.catch_up().await?;
    let cache = server.objects.cache(&request.resource)?;
    let needed = cache.outline_revision();
    let mut shared = server.limits.node_feeds.shared_list.lock().await;
    match &mut *shared {
        Some(list) if list.revision >= needed || list.serves_despite_changes(requested_at, cache.object_count()) => {
            server.metrics.count_list(&everything);
            return Ok(list.take_copy().await.map(body::full));
        }
        Some(outdated) => sleep_until(outdated.kept_until).await,
        None => {}
    }
    let begun_at = Instant::now();
    let list = collect(server, request, &list_options, &everything).await?;
    let (revision, node_count) = (list.revision, list.objects.len());
    let kept_until = Instant::now() + REST_PER_NODE.mul_f64(node_count as f64);
    let (head, pieces) = respond(server.limits.work_pool(), Answer::List(list), options).await?.into_parts();
    let bytes = pieces.collect().await.map_err(|error| Status::internal(error.to_string()))?.to_bytes();
    let response = Response::from_parts(head, bytes);
    let list = shared.insert(SharedList { revision, node_count, begun_at, response, kept_until, next_turn: Instant::now() });
    Ok(list.take_copy().await.map(body::full))
}
