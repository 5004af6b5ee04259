//! `GET` of the node feed.

use std::{sync::Arc, time::Duration};

use futures::StreamExt;
use http::{HeaderValue, Response, header};
use tokio::time::timeout;
use trireme_kinds::status::Status;
use trireme_transport::node_feed::AFTER;

use super::call::Call;
use crate::{
    ApiServer,
    http::body::{self, ResponseBody},
};

/// As with a watch, the reader's permissions are checked again after this time at the latest.
const MAX_DURATION: Duration = Duration::from_secs(1800);

pub async fn respond(server: &Arc<ApiServer>, call: Call) -> Result<Response<ResponseBody>, Status> {
    let after = call.query.non_empty(AFTER).map_or(Ok(0), str::parse::<u64>);
    let after = after.map_err(|_| Status::bad_request(format!("{AFTER} must be a revision")))?;
    server.first_catch_up.wait_or_reject().await?;
    let permit = server.limits.open_node_feed(&call.context.user.name)?;
    server.objects.catch_up().await?;
    // A position in the future is from other data, for example from before a restore.
    let after = if after > server.objects.caches().applied().0 { 0 } else { after };
    let ends = timeout(MAX_DURATION, server.shutdown.clone().run_until_cancelled_owned(server.objects.caches().frozen()));
    let mut response = Response::new(body::keeping(body::stream(server.node_feed.read(after).take_until(ends)), permit));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    Ok(response)
}
