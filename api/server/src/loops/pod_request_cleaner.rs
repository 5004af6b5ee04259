//! Deletes old PodCertificateRequests. A node that still waits for one then makes a new request.

use std::time::Duration;

use jiff::SignedDuration;
use trireme_kinds::names::BuiltIn;
use trireme_schema::json::Json;

use crate::{
    ApiServer,
    caller::context::RequestContext,
    objects::target::WriteTarget,
    verbs::delete::{DeleteOptions, delete_object},
    write::Write,
};

/// As in Kubernetes.
const MAX_AGE: SignedDuration = SignedDuration::from_mins(15);
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

pub async fn run(server: &ApiServer, context: &RequestContext) {
    let Some(resource) = server.objects.resource(BuiltIn::PodCertificateRequests) else { return };
    loop {
        for request in server.objects.all_cached(BuiltIn::PodCertificateRequests, None) {
            let created = request.value().at("metadata.creationTimestamp").time();
            if created.is_none_or(|created| server.objects.now().duration_since(created) < MAX_AGE) {
                continue;
            }
            let write = Write::own(&server.writer, context, WriteTarget::of_cached(resource, &request));
            if let Some(status) = delete_object(write, DeleteOptions::default()).await.err().filter(|it| !it.is_not_found()) {
                tracing::warn!(name = &*request.path, %status, "failed to delete a PodCertificateRequest; retrying");
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
