//! The control loops that need more than the API: the catalogue, the revisions of the caches, or a key. They read the watch
//! caches and write without requests. All other loops are in `trireme-controllers`.

mod api_objects;
mod changes;
mod crds;
mod edits;
mod event_ttl;
mod pod_group_protection;
mod pod_request_cleaner;
mod pod_signer;
mod quota_status;
pub mod signer;
mod statuses;
mod storage_migrations;
mod token_secrets;
mod trust_bundles;

use std::sync::Arc;

use futures::{
    FutureExt,
    future::{BoxFuture, join_all},
};
use tracing::Instrument;

use crate::{ApiServer, caller::context::RequestContext};

type Start = for<'a> fn(&'a Arc<ApiServer>, &'a RequestContext) -> BoxFuture<'a, ()>;

/// What the leader runs, under the names that `--disable` takes. They are Kubernetes' own where it has the loop as a controller.
const LEADER_LOOPS: [(&str, Start); 13] = [
    ("api-object-controller", |server, context| api_objects::run(server, context).boxed()),
    ("apiservice-status-controller", |server, context| statuses::of_api_services(server, context).boxed()),
    ("customresourcedefinition-controller", |server, context| crds::run(server, context).boxed()),
    ("event-ttl", |server, context| event_ttl::run(server, context).boxed()),
    ("flowschema-status-controller", |server, context| statuses::of_flow_schemas(server, context).boxed()),
    ("kube-apiserver-serving-clustertrustbundle-publisher-controller", |server, context| {
        trust_bundles::publish_serving_ca(server, context).boxed()
    }),
    ("pod-identity-signer", |server, context| pod_signer::run(server, context).boxed()),
    ("podcertificaterequest-cleaner-controller", |server, context| pod_request_cleaner::run(server, context).boxed()),
    ("podgroup-protection-controller", |server, context| pod_group_protection::run(server, context).boxed()),
    ("resourcequota-controller", |server, context| quota_status::run(server, context).boxed()),
    ("serviceaccount-token-controller", |server, context| token_secrets::run(server, context).boxed()),
    ("storage-version-migrator-controller", |server, context| storage_migrations::run(server, context).boxed()),
    ("validatingadmissionpolicy-status-controller", |server, context| statuses::of_policies(server, context).boxed()),
];

/// The names of all loops, including the loop of [`ApiServer::sign_certificates`].
pub fn loop_names() -> impl Iterator<Item = &'static str> {
    LEADER_LOOPS.into_iter().map(|(name, _)| name).chain([signer::SIGNER])
}

impl ApiServer {
    /// Runs the leader's loops that are enabled, until the future is dropped.
    pub async fn run_loops(self: Arc<Self>, context: RequestContext, is_enabled: impl Fn(&str) -> bool) {
        let mut running = Vec::new();
        for (name, start) in LEADER_LOOPS {
            if is_enabled(name) {
                running.push(start(&self, &context).instrument(tracing::debug_span!("reconcile", controller = name)));
            }
        }
        join_all(running).await;
        // A loop ends if its resource is switched off. That is no failure.
        std::future::pending().await
    }
}
