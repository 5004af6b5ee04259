//! The loops that run for each member.

mod contact;
mod copies;

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
};

use parking_lot::{Mutex, RwLock};
use tokio::{sync::Notify, time::Instant};
use tokio_util::task::AbortOnDropHandle;
use trireme_controlloop::{conditions, meta::name};

use crate::{
    health::Health,
    objects::{MemberCluster, READY},
    state::{Federation, Member},
};

/// For each member, the object with which its task was started.
type Contacts = BTreeMap<String, (Arc<MemberCluster>, AbortOnDropHandle<()>)>;

/// Starts a task for each member at once. The future then keeps them equal to the objects.
pub fn follow(federation: Arc<Federation>) -> impl Future<Output = ()> {
    let has_changed = Arc::new(Notify::new());
    let of_clusters = has_changed.clone();

    federation.clusters.on_later_change_of(
        |cluster| Some((cluster.spec.clone(), cluster.metadata.labels.clone())),
        move || of_clusters.notify_one(),
    );
    let mut contacts = Contacts::new();
    update(&federation, &mut contacts);
    async move {
        loop {
            has_changed.notified().await;
            update(&federation, &mut contacts);
        }
    }
}

fn update(federation: &Arc<Federation>, contacts: &mut Contacts) {
    let is_unchanged =
        |started: &MemberCluster, now: &MemberCluster| started.spec == now.spec && started.metadata.uid == now.metadata.uid;
    contacts.retain(|name, (started, _)| federation.cluster(name).is_some_and(|now| is_unchanged(started, &now)));
    let mut members = federation.members.read().clone();
    members.retain(|name, _| contacts.contains_key(name));
    let mut new = Vec::new();
    for cluster in federation.clusters.list() {
        let name = name(&cluster.metadata).to_owned();
        if let Entry::Vacant(entry) = members.entry(name.clone()) {
            let health =
                conditions::find(&cluster.status.conditions, READY).map_or(Health::New, |ready| Health::named(&ready.reason));
            let since = Mutex::new(Instant::now());
            let member =
                Arc::new(Member { name, id: Mutex::default(), health: Mutex::new(health), session: RwLock::default(), since });
            entry.insert(member.clone());
            new.push((member, cluster));
        }
    }
    *federation.members.write() = members;
    for (member, cluster) in new {
        let task = tokio::spawn(contact::run(federation.clone(), member.clone(), cluster.clone()));
        contacts.insert(member.name.clone(), (cluster, AbortOnDropHandle::new(task)));
    }
    federation.plan_all();
}
