//! Deletes old requests, and reports approved ones that nobody signs.
//!
//! Watches CertificateSigningRequests. Owns nothing.

use std::sync::Arc;

use futures::future::BoxFuture;
use jiff::Timestamp;
use k8s_openapi::api::certificates::v1::CertificateSigningRequest;
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, Preconditions},
};
use trireme_controlloop::{
    ControllerError, EventKind, Informer, Next, ObjectKey, Recorder, WorkQueue,
    error::{Doing, is_not_found},
};
use trireme_primitives::clock::Clock;
use trireme_transport::certificates::{Certificate, signers::Signer};

use super::state::{certificate, created, is_open, since};
use crate::{
    common::deadline::{next_pass, plus_seconds},
    context::ControllerContext,
};

/// The controller's name in logs and events.
pub const NAME: &str = "certificatesigningrequest-cleaner-controller";
/// How long a request is kept when it is issued, denied or failed, and how long otherwise.
const KEEP_CLOSED_SECONDS: i64 = 3600;
const KEEP_OPEN_SECONDS: i64 = 24 * 3600;
const REPORT_UNSIGNED_AFTER_SECONDS: i64 = 10;
/// Events expire long before the request does.
const REPORT_INTERVAL_SECONDS: i64 = 600;
const UNSIGNED: &str = "No master has signed this approved request. Start a master with --authority-dir, the directory with the \
                        CA key. If a master already has that flag, check its log.";

struct Controller {
    api: Api<CertificateSigningRequest>,
    requests: Arc<Informer<CertificateSigningRequest>>,
    recorder: Recorder,
    clock: Arc<dyn Clock>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller = Arc::new(Controller {
        api: Api::all(context.client.clone()),
        requests: context.informers.get(),
        recorder: context.recorder.clone(),
        clock: context.clock.clone(),
    });
    context
        .control_loop(&controller, &WorkQueue::new(NAME, context.seed))
        .reconciles(&controller.requests)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

fn deletion_time(request: &CertificateSigningRequest) -> Timestamp {
    let conditions = request.status.as_ref().and_then(|status| status.conditions.as_ref());
    let pem = certificate(request);
    let expiry = pem.and_then(|pem| Certificate::parse(str::from_utf8(pem).ok()?).ok()).map(|issued| issued.not_after);
    let times = [
        conditions.is_none_or(Vec::is_empty).then(|| plus_seconds(created(request), KEEP_OPEN_SECONDS)),
        kept_until(request, "Approved", if pem.is_some() { KEEP_CLOSED_SECONDS } else { KEEP_OPEN_SECONDS }),
        kept_until(request, "Denied", KEEP_CLOSED_SECONDS),
        kept_until(request, "Failed", KEEP_CLOSED_SECONDS),
        since(request, "Approved").and(expiry),
    ];
    times.into_iter().flatten().min().unwrap_or(Timestamp::MAX)
}

fn kept_until(request: &CertificateSigningRequest, condition: &str, seconds: i64) -> Option<Timestamp> {
    since(request, condition).map(|time| plus_seconds(time, seconds))
}

impl Controller {
    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(request) = self.requests.get(key) else { return Ok(Next::Done) };
        let now = self.clock.now();
        let end = deletion_time(&request);
        if now < end {
            let next_report = self.report_if_unsigned(&request, now).unwrap_or(end);
            return Ok(next_pass(Some(next_report.min(end)), now));
        }
        let unchanged = Preconditions { uid: request.uid(), resource_version: request.resource_version() };
        match self.api.delete(&key.name, &DeleteParams::default().preconditions(unchanged)).await {
            Err(failure) if is_not_found(&failure) => Ok(Next::Done),
            outcome => outcome.map(|_| Next::Done).doing(|| format!("deleting request {key}")),
        }
    }

    /// Returns when to look again. The request stays open, because a signer can still start.
    fn report_if_unsigned(&self, request: &CertificateSigningRequest, now: Timestamp) -> Option<Timestamp> {
        if Signer::named(&request.spec.signer_name).is_none() || !is_open(request) {
            return None;
        }
        let due = plus_seconds(since(request, "Approved")?, REPORT_UNSIGNED_AFTER_SECONDS);
        if now < due {
            return Some(due);
        }
        tracing::warn!(
            request = request.name_any(),
            "no master has signed an approved certificate request; start a master with --authority-dir"
        );
        self.recorder.event(request, EventKind::Warning, "NotSigned", UNSIGNED);
        Some(plus_seconds(now, REPORT_INTERVAL_SECONDS))
    }
}
