//! Control loops that belong to the API itself. The leader runs them. They read the watch caches, so they need no informers.

mod api_objects;
mod bootstrap_tokens;
pub mod certificates;
mod changes;
mod definitions;
mod quota_status;
mod role_aggregation;
mod service_cidrs;
mod storage_protection;
mod token_secrets;

use std::sync::Arc;

use futures::future::{BoxFuture, join_all};

use crate::{ApiServer, context::RequestContext};

impl ApiServer {
    /// Runs the loops until the future is dropped.
    pub async fn reconcile(self: Arc<Self>, context: RequestContext) {
        tokio::join!(
            self.clone().reconcile_api(context.clone()),
            bootstrap_tokens::run(&self, &context),
            certificates::lifecycle::run(&self, &context),
            quota_status::run(&self, &context),
            role_aggregation::run(&self, &context),
            service_cidrs::run(&self, &context),
            storage_protection::run(&self, &context),
            token_secrets::run(&self, &context),
        );
    }

    /// Only the loops that kube-apiserver runs itself. In Kubernetes, the others belong to the controller manager.
    pub async fn reconcile_api(self: Arc<Self>, context: RequestContext) {
        let loops: Vec<BoxFuture<'_, ()>> =
            vec![Box::pin(api_objects::run(&self, &context)), Box::pin(definitions::run(&self, &context))];
        join_all(loops).await;
    }
}
