//! Services across clusters (KEP-1645). Each member has a loop that imports what all members export.

mod import;
mod plan;
mod view;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::time::{sleep, timeout};
use trireme_controlloop::{ControllerError, EventKind, Next, ObjectKey, crds, run_workers};

use self::{import::Importer, view::Offer};
use crate::{
    service_objects::CRDS,
    state::{Federation, Session},
    writer::WriteError,
};

const WORKERS: usize = 4;
const PASS_TIMEOUT: Duration = Duration::from_secs(60);
const LIST_WAIT: Duration = Duration::from_millis(500);
const CRD_RETRY_PAUSE: Duration = Duration::from_secs(5);
const FOREIGN_INTERVAL: Duration = Duration::from_secs(60);

/// Passes each changed Service on to all members.
pub async fn fan_out(federation: Arc<Federation>) {
    loop {
        let key = federation.services.next().await;
        federation.services.done(&key);
        for session in federation.sessions().iter() {
            session.import_queue.add(key.clone());
        }
    }
}

pub async fn run(federation: Arc<Federation>, session: Arc<Session>) {
    let everywhere = federation.services.clone();
    session.exports.on_change(move |change| everywhere.add(ObjectKey::of(&**change.object())));
    let here = session.import_queue.clone();
    let marks = session.import_writer.marks.clone();
    session.imports.on_change(move |change| {
        if marks.are_on("ServiceImport", &change.object().metadata) {
            here.add(ObjectKey::of(&**change.object()));
        }
    });
    while let Err(error) = crds::create_missing(&session.client, CRDS).await {
        warn(&federation, &session, format!("Cannot create the CRDs for multi-cluster Services: {error}"));
        sleep(CRD_RETRY_PAUSE).await;
    }
    tokio::join!(session.exports.synced(), session.imports.synced());
    let following_namespaces = async {
        loop {
            session.new_namespaces.notified().await;
            let exports = federation.sessions().into_iter().flat_map(|other| other.exports.list());
            for export in exports {
                session.import_queue.add(ObjectKey::of(&*export));
            }
        }
    };
    let reconcile = {
        let federation = federation.clone();
        let session = session.clone();
        move |key| reconcile(federation.clone(), session.clone(), key)
    };
    tokio::select! {
        () = run_workers(session.import_queue.clone(), WORKERS, session.stop.clone(), reconcile) => {}
        () = following_namespaces => {}
    }
}

fn warn(federation: &Federation, session: &Session, message: String) {
    if let Some(cluster) = federation.cluster(&session.member) {
        federation.recorder.event(&*cluster, EventKind::Warning, "ImportFailed", message);
    }
}

async fn reconcile(federation: Arc<Federation>, session: Arc<Session>, key: ObjectKey) -> Result<Next, ControllerError> {
    let members = federation.members();
    let offers: BTreeMap<String, Offer> =
        members.iter().map(|it| (it.name.clone(), view::offer(&federation, it, &key))).collect();
    let Some(view) = view::view(&federation, &session) else { return Ok(Next::After(LIST_WAIT)) };
    let importer = Importer { federation: &federation, session: &session, view, key: &key, offers: &offers };
    match timeout(PASS_TIMEOUT, importer.run()).await {
        Ok(Ok(())) if offers.values().any(|offer| matches!(offer, Offer::Unknown)) => Ok(Next::After(LIST_WAIT)),
        Ok(Ok(())) => Ok(Next::Done),
        Ok(Err(error)) => {
            warn(&federation, &session, format!("Cannot import the Service {key}: {error}"));
            Ok(if matches!(error, WriteError::Foreign) { Next::After(FOREIGN_INTERVAL) } else { Next::Retry })
        }
        Err(_) => Ok(Next::Retry),
    }
}
