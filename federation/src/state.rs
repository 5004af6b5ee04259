//! What the loops share. Each field says which loop writes it.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, OnceLock},
    time::Duration,
};

use k8s_openapi::api::{
    core::v1::{Namespace, Service},
    discovery::v1::EndpointSlice,
};
use kube::{Client, api::DynamicObject};
use parking_lot::{Mutex, RwLock};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use trireme_controlloop::{Informer, Informers, ObjectKey, Recorder, WorkQueue};
use trireme_placement::federation::Selection;
use trireme_primitives::clock::Clock;

use crate::{
    cache::Cache,
    health::Health,
    key::{Key, Kind},
    objects::{MemberCluster, Placement},
    rules::Rules,
    service_objects::{ServiceExport, ServiceImport},
    shares::Shares,
    writer::{Marks, Writer},
};

/// The labels of copies, and of the objects that import a Service. Their value is the host's id.
const COPY_LABEL: &str = "trireme.io/federation";
const IMPORT_LABEL: &str = "trireme.io/imported-by";
/// How long decisions wait for the first lists of a member that responds.
pub const INITIAL_LIST_TIMEOUT: Duration = Duration::from_secs(10);

pub struct FederationConfig {
    /// Has the permissions of the loops' own account.
    pub client: Client,
    /// Has the permissions of `system:kube-controller-manager`. It lists objects, reads Secrets and writes events.
    pub shared_client: Client,
    pub informers: Informers,
    pub clock: Arc<dyn Clock>,
    pub seed: u64,
    /// Tells the host's controllers which objects are not theirs.
    pub selection: watch::Sender<Option<Arc<Selection>>>,
}

/// What should be in the members for one object.
#[derive(Debug, Default)]
pub struct Plan {
    /// `None` for an object that is not placed, or is gone.
    pub placement: Option<String>,
    /// The generation of that Placement.
    pub generation: Option<i64>,
    /// Whether the object was deleted in the host while it was placed.
    pub is_object_deleted: bool,
    /// For each Placement, why it does not get what it asks for.
    pub problems: BTreeMap<String, String>,
    /// By member. A member that stays untouched has no entry.
    pub copies: BTreeMap<String, Wanted>,
    pub division: Option<Division>,
}

impl Plan {
    pub fn wanted_in(&self, member: &str) -> &Wanted {
        self.copies.get(member).unwrap_or(&Wanted::Untouched)
    }
}

/// What a plan wants for the copy in one member.
#[derive(Debug)]
pub enum Wanted {
    /// Nothing is written. If the member has a copy, the copy stays.
    Untouched,
    Deleted,
    Copy(Arc<DynamicObject>),
}

impl Wanted {
    /// An object without a plan stays untouched in every member.
    pub fn in_member<'a>(plan: Option<&'a Plan>, member: &str) -> &'a Self {
        match plan {
            Some(plan) => plan.wanted_in(member),
            None => &Self::Untouched,
        }
    }

    pub fn as_copy(&self) -> Option<&DynamicObject> {
        match self {
            Self::Copy(copy) => Some(copy),
            Self::Untouched | Self::Deleted => None,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Division {
    pub wanted: Shares,
    /// More than `wanted` while replicas move.
    pub given: Shares,
    /// Until when they may move.
    pub deadline: Instant,
    pub is_by_room: bool,
}

pub struct Federation {
    pub config: FederationConfig,
    pub recorder: Recorder,
    pub shutdown: CancellationToken,
    pub id: String,
    pub copy_marks: Marks,
    pub placements: Arc<Informer<Placement>>,
    pub clusters: Arc<Informer<MemberCluster>>,
    /// Written by `host::placements`. `None` before its first pass.
    pub rules: watch::Sender<Option<Arc<Rules>>>,
    /// The host's objects, by kind and namespace. Written by `host::placements`, before the rules that need them.
    pub sources: RwLock<HashMap<(Kind, String), Arc<Cache>>>,
    /// Written by `member`.
    pub members: RwLock<BTreeMap<String, Arc<Member>>>,
    /// Written by `host::planner`.
    pub plans: RwLock<HashMap<Key, Arc<Plan>>>,
    /// The objects to plan.
    pub queue: Arc<WorkQueue<Key>>,
    /// The Services whose exports have changed in any member.
    pub services: Arc<WorkQueue<ObjectKey>>,
    /// Wakes `host::reports` when the status of a Placement may have changed.
    pub report_needed: Arc<Notify>,
}

impl Federation {
    pub fn new(config: FederationConfig, id: String, recorder: Recorder, shutdown: CancellationToken) -> Self {
        Self {
            recorder,
            shutdown,
            copy_marks: Marks { label: COPY_LABEL, host: id.clone() },
            id,
            placements: config.informers.get(),
            clusters: config.informers.get(),
            rules: watch::Sender::new(None),
            sources: RwLock::default(),
            members: RwLock::default(),
            plans: RwLock::default(),
            queue: WorkQueue::new("federation", config.seed),
            services: WorkQueue::new("federation-services", config.seed),
            report_needed: Arc::default(),
            config,
        }
    }

    pub fn cluster(&self, name: &str) -> Option<Arc<MemberCluster>> {
        self.clusters.get(&ObjectKey::new("", name))
    }

    pub fn members(&self) -> Vec<Arc<Member>> {
        self.members.read().values().cloned().collect()
    }

    pub fn sessions(&self) -> Vec<Arc<Session>> {
        self.members().iter().filter_map(|member| member.session()).collect()
    }

    pub fn plan(&self, key: &Key) -> Option<Arc<Plan>> {
        self.plans.read().get(key).cloned()
    }

    /// Queues every known object and Service, which is needed after a change of the rules or of the members.
    pub fn plan_all(&self) {
        for ((kind, _), source) in self.sources.read().iter() {
            for object in source.keys() {
                self.queue.add(Key { kind: kind.clone(), object });
            }
        }
        for key in self.plans.read().keys() {
            self.queue.add(key.clone());
        }
        for session in self.sessions() {
            for (kind, copies) in session.copies.read().iter() {
                for object in copies.keys() {
                    self.queue.add(Key { kind: kind.clone(), object });
                }
            }
            for export in session.exports.list().iter() {
                self.services.add(ObjectKey::of(&**export));
            }
            for key in session.own_imports() {
                self.services.add(key);
            }
        }
        self.report_needed.notify_one();
    }
}

/// Written by its `member::contact`.
pub struct Member {
    pub name: String,
    /// The id of its cluster. Empty until it has responded.
    pub id: Mutex<String>,
    pub health: Mutex<Health>,
    pub session: RwLock<Option<Arc<Session>>>,
    /// When this leader began to probe it, or its last session began.
    pub since: Mutex<Instant>,
}

/// What is known of one object in one member.
pub enum CopyLookup {
    /// The member has not listed this kind yet, and probably will soon.
    Soon,
    Unknown,
    Absent,
    Present(Arc<DynamicObject>),
}

impl Member {
    pub fn health(&self) -> Health {
        *self.health.lock()
    }

    pub fn session(&self) -> Option<Arc<Session>> {
        self.session.read().clone()
    }

    pub fn find(&self, key: &Key) -> CopyLookup {
        if let Some(session) = self.session()
            && let Some(cache) = session.cache(&key.kind)
        {
            return session.copy_in(&cache, key).map_or(CopyLookup::Absent, CopyLookup::Present);
        }
        if self.health().takes_objects() && self.since.lock().elapsed() < INITIAL_LIST_TIMEOUT {
            CopyLookup::Soon
        } else {
            CopyLookup::Unknown
        }
    }
}

/// The connection to a member, and what is cached of it. A member that has failed to respond gets a new one, as its watches may
/// hang.
pub struct Session {
    pub member: String,
    pub client: Client,
    pub informers: Informers,
    pub stop: CancellationToken,
    /// Written by `member::copies`, like the next three.
    pub copies: RwLock<HashMap<Kind, Arc<Cache>>>,
    pub copy_writer: Writer,
    pub queue: Arc<WorkQueue<Key>>,
    /// Why the last write of a copy has failed.
    pub problems: Mutex<HashMap<Key, String>>,
    /// The rest belongs to `services`.
    pub exports: Arc<Informer<ServiceExport>>,
    pub imports: Arc<Informer<ServiceImport>>,
    pub import_writer: Writer,
    pub import_queue: Arc<WorkQueue<ObjectKey>>,
    /// Watched from the first export on.
    pub service_view: OnceLock<ServiceView>,
    pub new_namespaces: Arc<Notify>,
    /// When the nodes and pods were first asked for. Only a division by free room needs them.
    pub room_asked_at: OnceLock<Instant>,
}

pub struct ServiceView {
    pub namespaces: Arc<Informer<Namespace>>,
    pub services: Arc<Informer<Service>>,
    pub slices: Arc<Informer<EndpointSlice>>,
}

impl Session {
    pub fn new(federation: &Federation, member: &str, client: Client) -> Self {
        let stop = federation.shutdown.child_token();
        let seed = federation.config.seed;
        let informers = Informers::new(client.clone(), TaskTracker::new(), stop.clone(), seed);
        Self {
            member: member.to_owned(),
            stop,
            copies: RwLock::default(),
            copy_writer: Writer::new(client.clone(), federation.copy_marks.clone()),
            queue: WorkQueue::new("federation-copies", seed),
            problems: Mutex::default(),
            exports: informers.get(),
            imports: informers.get(),
            import_writer: Writer::new(client.clone(), Marks { label: IMPORT_LABEL, host: federation.id.clone() }),
            import_queue: WorkQueue::new("federation-imports", seed),
            service_view: OnceLock::new(),
            new_namespaces: Arc::default(),
            room_asked_at: OnceLock::new(),
            client,
            informers,
        }
    }

    /// `None` until the kind is listed.
    pub fn cache(&self, kind: &Kind) -> Option<Arc<Cache>> {
        self.copies.read().get(kind).filter(|cache| cache.is_listed()).cloned()
    }

    pub fn copy_in(&self, cache: &Cache, key: &Key) -> Option<Arc<DynamicObject>> {
        cache.get(&key.object).filter(|copy| self.copy_writer.marks.are_on(&key.kind.name, &copy.metadata))
    }

    fn own_imports(&self) -> Vec<ObjectKey> {
        let all = self.imports.list();
        let own = all.iter().filter(|import| self.import_writer.marks.are_on("ServiceImport", &import.metadata));
        own.map(|import| ObjectKey::of(&**import)).collect()
    }
}
