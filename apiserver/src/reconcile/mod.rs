//! Control loops that belong to the API itself. The leader runs them. They read the watch caches, so they need no informers.

mod api_objects;
mod changes;
mod definitions;
mod service_cidrs;

use std::sync::Arc;

use futures::future::{BoxFuture, join_all};

use crate::{ApiServer, context::RequestContext};

impl ApiServer {
    /// Runs the loops until the future is dropped.
    pub async fn reconcile(self: Arc<Self>, context: RequestContext) {
        let loops: Vec<BoxFuture<'_, ()>> = vec![
            Box::pin(api_objects::run(&self, &context)),
            Box::pin(definitions::run(&self, &context)),
            Box::pin(service_cidrs::run(&self, &context)),
        ];
        join_all(loops).await;
    }
}
