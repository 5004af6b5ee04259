//! The IngressClass and the GatewayClass of the built-in gateway.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::{
    core::v1::Namespace,
    networking::v1::{Ingress, IngressClass},
};
use kube::{Api, Client};
use serde_json::json;
use trireme_controlloop::{ControllerError, Next, meta::name};
use trireme_gateway_rules::{
    ingress::is_own,
    kinds::GatewayClass,
    names::{CLASS, CONTROLLER},
};

use crate::common::owned;

/// The first leader of a cluster creates the class within seconds.
const NEW_CLUSTER_AGE: SignedDuration = SignedDuration::from_mins(2);

/// In an older cluster, the Ingresses without a class may be meant for another controller.
pub fn may_be_default(
    system: Option<&Namespace>,
    classes: &[Arc<IngressClass>],
    ingresses: &[Arc<Ingress>],
    now: Timestamp,
) -> bool {
    let created = system.and_then(|namespace| namespace.metadata.creation_timestamp.as_ref());
    classes.is_empty() && ingresses.is_empty() && created.is_none_or(|created| now.duration_since(created.0) < NEW_CLUSTER_AGE)
}

pub async fn create_ingress_class(client: &Client, is_default: bool) -> Result<Next, ControllerError> {
    let annotations = json!({ "ingressclass.kubernetes.io/is-default-class": is_default.to_string() });
    let class = json!({ "metadata": { "name": CLASS, "annotations": annotations }, "spec": { "controller": CONTROLLER } });
    owned::create(&Api::<IngressClass>::all(client.clone()), class).await
}

/// As a default class, it would take new Ingresses from the controller that replaces the gateway.
pub async fn delete_ingress_class(client: &Client, classes: &[Arc<IngressClass>]) -> Result<Next, ControllerError> {
    match classes.iter().find(|class| name(&class.metadata) == CLASS && is_own(class)) {
        Some(class) => owned::delete(&Api::all(client.clone()), &**class).await,
        None => Ok(Next::Done),
    }
}

pub async fn create_gateway_class(client: &Client) -> Result<Next, ControllerError> {
    let spec = json!({ "controllerName": CONTROLLER, "description": "Trireme's built-in gateway, which runs on the nodes" });
    owned::create(&Api::<GatewayClass>::all(client.clone()), json!({ "metadata": { "name": CLASS }, "spec": spec })).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_and_empty_cluster_gets_a_default_class() {
        let system = serde_json::from_value(json!({ "metadata": { "creationTimestamp": "1970-01-01T00:00:00Z" } })).unwrap();
        let after = |seconds| Timestamp::from_second(seconds).unwrap();
        assert!(may_be_default(Some(&system), &[], &[], after(5)));
        assert!(!may_be_default(Some(&system), &[], &[], after(3600)));
        assert!(!may_be_default(Some(&system), &[Arc::default()], &[], after(5)));
        assert!(!may_be_default(Some(&system), &[], &[Arc::default()], after(5)));
    }
}
