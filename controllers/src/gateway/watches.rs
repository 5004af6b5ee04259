//! Which changes need a new pass. The leader keeps Secrets and ConfigMaps in memory only in a cluster that has routes.

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
    time::Duration,
};

use parking_lot::Mutex;
use trireme_controlloop::{Informer, Informers, ObjectKey, WorkQueue, informer::Watched};
use trireme_gateway_rules::inputs::Lookup;

/// Changes within this time share a pass.
const PASS_DELAY: Duration = Duration::from_millis(20);

#[derive(Clone)]
pub struct Passes(pub Arc<WorkQueue<()>>);

impl Passes {
    pub fn request(&self) {
        self.0.add_after((), PASS_DELAY);
    }

    /// Requests a pass when what `part` returns of an object changes.
    pub fn follow<K: Watched, T: PartialEq + 'static>(&self, informer: &Informer<K>, part: fn(&K) -> Option<T>) {
        let passes = self.clone();
        informer.on_later_change_of(part, move || passes.request());
    }
}

/// A kind of which routes name single objects.
pub struct Named<K> {
    informer: OnceLock<Arc<Informer<K>>>,
    /// Those that the last pass has asked for. `None` during a pass, in which any change may matter.
    asked: Arc<Mutex<Option<BTreeSet<ObjectKey>>>>,
}

impl<K> Default for Named<K> {
    fn default() -> Self {
        Named { informer: OnceLock::new(), asked: Arc::default() }
    }
}

impl<K: Watched> Named<K> {
    pub async fn begin_pass(&self, informers: &Informers, passes: &Passes) -> Lookup<K> {
        *self.asked.lock() = None;
        let informer = self.informer.get_or_init(|| {
            let informer: Arc<Informer<K>> = informers.get();
            let asked = self.asked.clone();
            let passes = passes.clone();
            informer.on_later_change(move |change| {
                if asked.lock().as_ref().is_none_or(|asked| asked.contains(&ObjectKey::of(&**change.object()))) {
                    passes.request();
                }
            });
            informer
        });
        informer.synced().await;
        informer.list().into()
    }

    pub fn end_pass(&self, lookup: Lookup<K>) {
        *self.asked.lock() = Some(lookup.into_asked());
    }
}
