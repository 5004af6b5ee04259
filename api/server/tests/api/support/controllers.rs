//! The controllers that keep roles, storage, devices, address ranges, tokens and signing requests, each with its own permissions.

use std::sync::Arc;

use tokio_util::{sync::CancellationToken, task::TaskTracker};
use trireme_apiserver::{ApiServer, CONTROLLER_MANAGER, RequestContext};
use trireme_controllers::{
    ControllersConfig, attach_detach, bootstrap_token, device_taint_eviction, resource_claim, role_aggregation, service_cidr,
    signing_request, storage_protection,
};
use trireme_controlloop::Informers;

use super::MovedClock;

const ENABLED: [&str; 12] = [
    attach_detach::NAME,
    bootstrap_token::cleaner::NAME,
    bootstrap_token::signer::NAME,
    device_taint_eviction::NAME,
    resource_claim::NAME,
    role_aggregation::NAME,
    service_cidr::NAME,
    signing_request::approver::NAME,
    signing_request::cleaner::NAME,
    storage_protection::attributes_classes::NAME,
    storage_protection::claims::NAME,
    storage_protection::volumes::NAME,
];

/// Their timers do not follow a clock that is set, so they start again when a test moves it.
pub async fn run(server: Arc<ApiServer>, clock: Arc<MovedClock>) {
    let config = ControllersConfig {
        disabled: trireme_controllers::names().filter(|name| !ENABLED.contains(name)).map(str::to_owned).collect(),
        service_cidrs: server.service_ranges(),
        has_bootstrap_tokens: server.accepts_bootstrap_tokens(),
        ..ControllersConfig::default()
    };
    let client = move |caller| kube::Client::new(server.service(caller), "default");
    let shared = client(RequestContext::control_loop(CONTROLLER_MANAGER));
    let client_of = Arc::new(move |account: &str| client(RequestContext::controller(account)));
    loop {
        let moved = clock.moved.notified();
        let stop = CancellationToken::new();
        let _stop_on_drop = stop.clone().drop_guard();
        let informers = Informers::new(shared.clone(), TaskTracker::new(), stop.clone(), 0);
        tokio::select! {
            () = trireme_controllers::run(informers, shared.clone(), client_of.clone(), config.clone(), clock.clone(), stop) => return,
            () = moved => {}
        }
    }
}
