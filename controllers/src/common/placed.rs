//! Keeps a controller away from the objects that the federation places in other clusters.

use std::sync::Arc;

use trireme_controlloop::{ControlLoop, Informer, ObjectKey, informer::Watched};
use trireme_placement::federation::Placed;

/// Further steps of a [`ControlLoop`] for the controller `C`.
pub trait FollowPlacements<C>: Sized {
    /// Queues an object when the federation begins or ceases to place it in other clusters.
    fn follows_placements<T: Watched>(self, placed: &Placed, informer: &Arc<Informer<T>>) -> Self;

    /// Like [`Self::except_placed`], for a kind of which some objects cannot move.
    fn except_placed_unless<T: Watched>(self, placed: &Placed, informer: &Arc<Informer<T>>, stays: fn(&C, &T) -> bool) -> Self;

    /// Skips the objects that the federation places in other clusters.
    fn except_placed<T: Watched>(self, placed: &Placed, informer: &Arc<Informer<T>>) -> Self {
        self.except_placed_unless(placed, informer, |_, _| false)
    }
}

impl<C: Send + Sync + 'static> FollowPlacements<C> for ControlLoop<C, ObjectKey> {
    fn follows_placements<T: Watched>(self, placed: &Placed, informer: &Arc<Informer<T>>) -> Self {
        let informer = informer.clone();
        let queue = self.queue().clone();
        self.waits_for(placed.clone().known()).also_runs(placed.clone().follow(move |old, new| {
            for object in informer.list().iter().filter(|object| old.contains(&***object) != new.contains(&***object)) {
                queue.add(ObjectKey::of(&**object));
            }
        }))
    }

    fn except_placed_unless<T: Watched>(self, placed: &Placed, informer: &Arc<Informer<T>>, stays: fn(&C, &T) -> bool) -> Self {
        let objects = informer.clone();
        let selection = placed.clone();
        self.follows_placements(placed, informer).skips(move |controller, key| {
            objects.get(key).is_some_and(|object| selection.current().contains(&*object) && !stays(controller, &object))
        })
    }
}
