//! Keeps a part of all objects of a kind as a function says.

use std::{sync::Arc, time::Duration};

use serde_json::Value;
use trireme_kinds::registry::Part;
use trireme_storage::model::Revision;

use crate::{
    ApiServer,
    caller::context::RequestContext,
    objects::{cache::ResourceCache, target::WriteTarget},
    write::Write,
};

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Writes the objects that `change` changes. Waits a moment after a failure, and returns false then.
pub async fn edit_all(
    server: &ApiServer,
    context: &RequestContext,
    cache: &Arc<ResourceCache>,
    part: Part,
    change: &(dyn Fn(&mut Value) + Sync),
) -> bool {
    let resource = cache.resource();
    let mut is_done = true;
    for object in cache.snapshot(Revision::default()).objects.values() {
        let stored = object.value();
        let mut changed = stored.clone();
        change(&mut changed);
        if changed == stored {
            continue;
        }
        let target = WriteTarget::of_cached(resource, object);
        if let Some(status) =
            Write::own(&server.writer, context, target).edit(part, change).await.err().filter(|it| !it.is_not_found())
        {
            tracing::warn!(resource = resource.plural, name = &*object.path, %status, "failed to update an object; retrying");
            is_done = false;
        }
    }
    if !is_done {
        tokio::time::sleep(RETRY_DELAY).await;
    }
    is_done
}
