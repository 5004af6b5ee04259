//! What each member says about an exported Service.

use std::sync::Arc;

use futures::FutureExt;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use trireme_controlloop::{Change, ObjectKey, conditions::Finding, meta::namespace};
use trireme_placement::{nodes::LabelMap, traffic::SERVICE_NAME_LABEL};

use super::plan::{Export, IMPORT_NAME_LABEL};
use crate::{
    health::Health,
    state::{Federation, Member, ServiceView, Session},
};

pub enum Offer {
    /// The member responds, and has not listed what is needed yet.
    Unknown,
    /// The member does not respond.
    Away,
    None,
    /// Has the condition `Valid`.
    Invalid(Finding),
    Valid(Box<Export>),
}

pub fn label<'a>(labels: &'a Option<LabelMap>, key: &str) -> Option<&'a str> {
    labels.as_ref()?.get(key).map(String::as_str)
}

/// `None` until all of it is listed.
pub fn view<'a>(federation: &Federation, session: &'a Session) -> Option<&'a ServiceView> {
    let view = session.service_view.get_or_init(|| watch(federation, session));
    let synced = async { tokio::join!(view.namespaces.synced(), view.services.synced(), view.slices.synced()) };
    synced.now_or_never().map(|_| view)
}

fn watch(federation: &Federation, session: &Session) -> ServiceView {
    let informers = &session.informers;
    let view = ServiceView { namespaces: informers.get(), services: informers.get(), slices: informers.get() };
    let exports = session.exports.clone();
    let everywhere = federation.services.clone();
    let here = session.import_queue.clone();
    // For a Service or a slice, with the name of the Service that it belongs to.
    let on_change = Arc::new(move |namespace: &str, service: Option<&str>, labels: &Option<LabelMap>| {
        if let Some(imported) = label(labels, IMPORT_NAME_LABEL) {
            here.add(ObjectKey::new(namespace, imported));
        } else if let Some(key) = service.map(|name| ObjectKey::new(namespace, name)).filter(|key| exports.get(key).is_some()) {
            everywhere.add(key);
        }
    });
    let of_services = on_change.clone();
    view.services.on_later_change(move |change| {
        let meta = &change.object().metadata;
        of_services(namespace(meta), meta.name.as_deref(), &meta.labels);
    });
    view.slices.on_later_change(move |change| {
        let meta = &change.object().metadata;
        on_change(namespace(meta), label(&meta.labels, SERVICE_NAME_LABEL), &meta.labels);
    });
    let new_namespaces = session.new_namespaces.clone();
    view.namespaces.on_later_change(move |change| {
        if matches!(change, Change::Added(_)) {
            new_namespaces.notify_one();
        }
    });
    view
}

pub fn slices_of(view: &ServiceView, service: &ObjectKey) -> Vec<Arc<EndpointSlice>> {
    let mut slices = view.slices.list_in(&service.namespace);
    slices.retain(|slice| label(&slice.metadata.labels, SERVICE_NAME_LABEL) == Some(&service.name));
    slices
}

pub fn offer(federation: &Federation, member: &Member, key: &ObjectKey) -> Offer {
    if member.health() != Health::Ready {
        return Offer::Away;
    }
    let Some(session) = member.session().filter(|session| session.exports.synced().now_or_never().is_some()) else {
        return Offer::Unknown;
    };
    let Some(export) = session.exports.get(key) else { return Offer::None };
    let Some(view) = view(federation, &session) else { return Offer::Unknown };
    let slices = slices_of(view, key);
    let mut endpoints = slices.iter().flat_map(|slice| slice.endpoints.iter().flatten());
    let has_ready_pods =
        endpoints.any(|endpoint| endpoint.conditions.as_ref().and_then(|conditions| conditions.ready) != Some(false));
    match Export::new(&member.name, &export, view.services.get(key).as_deref(), has_ready_pods) {
        Ok(export) => Offer::Valid(Box::new(export)),
        Err(invalid) => Offer::Invalid(invalid),
    }
}
