//! The Gateway API, version 1.6. Each Gateway has a front of its own.

mod attachment;
mod backend_tls;
mod conditions;
mod filters;
mod gateway_tls;
mod gateways;
mod grants;
mod listeners;
mod matches;
mod parameters;
mod routes;
mod sessions;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use trireme_controlloop::ObjectKey;
use trireme_schema::json::Json;

use self::{
    backend_tls::Policies,
    conditions::{Conditions, fault},
    gateways::Gateway,
    grants::Grants,
    routes::{Reader, Route},
};
use crate::{
    front::Ports,
    inputs::{Inputs, age},
    kinds::Object,
    names::CONTROLLER,
    plan::Plan,
};

const SUPPORTED_VERSION: &str = "v1.6.";

/// By their names in upstream's conformance suite, sorted as the status must be.
const FEATURES: &str = "BackendTLSPolicy BackendTLSPolicySANValidation GRPCRoute GRPCRouteNamedRouteRule Gateway \
    GatewayAddressEmpty GatewayBackendClientCertificate GatewayFrontendClientCertificateValidation \
    GatewayFrontendClientCertificateValidationInsecureFallback GatewayHTTPListenerIsolation \
    GatewayHTTPSListenerDetectMisdirectedRequests GatewayInfrastructurePropagation GatewayPort8080 GatewayStaticAddresses \
    HTTPRoute HTTPRoute303RedirectStatusCode HTTPRoute307RedirectStatusCode HTTPRoute308RedirectStatusCode \
    HTTPRouteBackendProtocolH2C HTTPRouteBackendProtocolWebSocket HTTPRouteBackendRequestHeaderModification \
    HTTPRouteBackendTimeout HTTPRouteCORS HTTPRouteDestinationPortMatching HTTPRouteHostRewrite HTTPRouteMethodMatching \
    HTTPRouteNamedRouteRule HTTPRouteParentRefPort HTTPRoutePathRedirect HTTPRoutePathRewrite HTTPRoutePortRedirect \
    HTTPRouteQueryParamMatching HTTPRouteRequestMirror HTTPRouteRequestMultipleMirrors HTTPRouteRequestPercentageMirror \
    HTTPRouteRequestTimeout HTTPRouteResponseHeaderModification HTTPRouteRetry HTTPRouteSchemeRedirect ReferenceGrant TCPRoute \
    TLSRoute TLSRouteModeMixed TLSRouteModeTerminate";

pub(crate) fn add_to(plan: &mut Plan, ports: &mut Ports, inputs: &Inputs) {
    let mut objects: Vec<&dyn Object> = inputs.gateway_objects.iter().map(AsRef::as_ref).collect();
    objects.sort_by_cached_key(|object| age(object.meta()));
    let of_kind = |kind: &'static str| objects.iter().copied().filter(move |object| object.kind() == kind);
    let classes: Vec<&dyn Object> =
        of_kind("GatewayClass").filter(|class| class.spec()["controllerName"] == CONTROLLER).collect();
    for class in &classes {
        plan.set_status(class.subject(), class.meta(), class.status(), class_status(*class, inputs));
    }
    let grants = Grants(of_kind("ReferenceGrant").collect());
    let mut gateways = BTreeMap::new();
    for gateway in of_kind("Gateway") {
        if let Some(class) = classes.iter().find(|class| class.key().name == gateway.spec()["gatewayClassName"].text()) {
            gateways.insert(gateway.key(), Gateway::new(gateway, *class, &grants, ports, inputs));
        }
    }
    let policies = Policies::new(of_kind("BackendTLSPolicy").collect(), inputs);
    let mut gateways_of_services: BTreeMap<ObjectKey, BTreeSet<ObjectKey>> = BTreeMap::new();
    for object in objects.iter().copied().filter(|object| object.kind().ends_with("Route")) {
        let is_ours = attachment::parents(object).any(|(parent, _)| gateways.contains_key(&parent));
        let reader = Reader { object, grants: &grants, policies: &policies, inputs, route: Route::default() };
        let route = if is_ours { reader.read() } else { Route::default() };
        let accepting = attachment::attach(plan, &mut gateways, object, &route, inputs);
        for service in route.services {
            gateways_of_services.entry(service).or_default().extend(accepting.iter().cloned());
        }
    }
    policies.add_statuses(plan, &gateways_of_services, inputs);
    for gateway in gateways.into_values() {
        gateway.add_to(plan, inputs);
    }
}

fn class_status(class: &dyn Object, inputs: &Inputs) -> Value {
    let mut conditions = Conditions::new(class, class.status(), inputs.now);
    conditions.unless("Accepted", parameters::trusted_proxies(class, inputs).err().as_ref());
    let version = &inputs.bundle_version;
    let message = format!("the CRDs have the version {version:?}; the gateway serves them, but is made for {SUPPORTED_VERSION}x");
    let unsupported = if version.starts_with(SUPPORTED_VERSION) { None } else { Some(fault("UnsupportedVersion", message)) };
    conditions.unless("SupportedVersion", unsupported.as_ref());
    let mut status = json!({ "conditions": conditions.finish() });
    // Older CRDs would drop the field, and it would be written again and again.
    if version.starts_with(SUPPORTED_VERSION) {
        status["supportedFeatures"] = FEATURES.split_whitespace().map(|name| json!({ "name": name })).collect();
    }
    status
}
