//! Approves the client certificate of a node, if an access review allows it.
//!
//! Watches CertificateSigningRequests. Owns nothing.

use std::sync::Arc;

use futures::future::BoxFuture;
use k8s_openapi::api::{
    authorization::v1::{ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec},
    certificates::v1::CertificateSigningRequest,
};
use kube::{Api, Client, api::PostParams};
use serde_json::json;
use trireme_controlloop::{
    ControllerError, Informer, Next, ObjectKey, WorkQueue,
    error::{Doing, is_not_found},
};
use trireme_kinds::{builtin::auth::request_der, conditions::set_condition};
use trireme_primitives::clock::Clock;
use trireme_transport::certificates::signers::Signer;

use super::state::{is_open, since};
use crate::context::ControllerContext;

/// The controller's name in logs.
pub const NAME: &str = "certificatesigningrequest-approving-controller";

struct Controller {
    client: Client,
    requests: Arc<Informer<CertificateSigningRequest>>,
    clock: Arc<dyn Clock>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller =
        Arc::new(Controller { client: context.client.clone(), requests: context.informers.get(), clock: context.clock.clone() });
    context
        .control_loop(&controller, &WorkQueue::new(NAME, context.seed))
        .reconciles(&controller.requests)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

impl Controller {
    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(request) = self.requests.get(key) else { return Ok(Next::Done) };
        let is_of_node = Signer::named(&request.spec.signer_name) == Some(Signer::NodeClient);
        if !is_of_node || !is_open(&request) || since(&request, "Approved").is_some() {
            return Ok(Next::Done);
        }
        let mut object = json!(*request);
        let usages: Vec<&str> = request.spec.usages.iter().flatten().map(String::as_str).collect();
        let Ok(verified) = Signer::NodeClient.accept(&request_der(&object), &usages) else { return Ok(Next::Done) };

        let is_renewal = request.spec.username.as_deref() == Some(verified.common_name());
        let whose = if is_renewal && self.may_create(&request, "selfnodeclient").await? {
            "self kubelet"
        } else if self.may_create(&request, "nodeclient").await? {
            "kubelet"
        } else {
            // The requester may get the right later.
            return Ok(Next::Retry);
        };
        let message = format!("Auto approving {whose} client certificate after SubjectAccessReview.");
        set_condition(&mut object, "Approved", ["True", "AutoApproved", &message], self.clock.now());
        let api: Api<CertificateSigningRequest> = Api::all(self.client.clone());
        match api.replace_subresource("approval", &key.name, &PostParams::default(), &object).await {
            Err(failure) if is_not_found(&failure) => Ok(Next::Done),
            outcome => outcome.map(|_| Next::Done).doing(|| format!("approving request {key}")),
        }
    }

    async fn may_create(&self, request: &CertificateSigningRequest, subresource: &str) -> Result<bool, ControllerError> {
        let right = ResourceAttributes {
            verb: Some("create".to_owned()),
            group: Some("certificates.k8s.io".to_owned()),
            version: Some("*".to_owned()),
            resource: Some("certificatesigningrequests".to_owned()),
            subresource: Some(subresource.to_owned()),
            ..ResourceAttributes::default()
        };
        let spec = SubjectAccessReviewSpec {
            user: request.spec.username.clone(),
            uid: request.spec.uid.clone(),
            groups: request.spec.groups.clone(),
            extra: request.spec.extra.clone(),
            resource_attributes: Some(right),
            non_resource_attributes: None,
        };
        let review = SubjectAccessReview { spec, ..SubjectAccessReview::default() };
        let response = Api::all(self.client.clone()).create(&PostParams::default(), &review).await;
        let response = response.doing(|| "reviewing the access of a requester".to_owned())?;
        Ok(response.status.is_some_and(|status| status.allowed))
    }
}
