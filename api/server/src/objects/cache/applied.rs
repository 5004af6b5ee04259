//! The revision that the caches have reached, and the requests that wait for a later one. Each is woken once. A `watch` channel
//! would wake thousands for every revision, and so take the CPU from a cache that is behind.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use trireme_storage::model::Revision;

type Ticket = (Revision, u64);

#[derive(Default)]
pub struct Applied(Mutex<RevisionWaiters>);

#[derive(Default)]
struct RevisionWaiters {
    revision: Revision,
    waiting: BTreeMap<Ticket, oneshot::Sender<()>>,
    tickets: u64,
}

/// Leaves the queue when it is dropped, because a client can ask for any revision.
struct Waiting<'a>(&'a Applied, Ticket);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.0.lock().waiting.remove(&self.1);
    }
}

impl Applied {
    pub fn get(&self) -> Revision {
        self.0.lock().revision
    }

    pub fn set(&self, revision: Revision) {
        let mut state = self.0.lock();
        state.revision = revision;
        let due: Vec<_> = state.waiting.extract_if(..=(revision, u64::MAX), |_, _| true).collect();
        drop(state);
        for (_, waiter) in due {
            // It may have given up just now.
            let _ = waiter.send(());
        }
    }

    pub async fn reached(&self, revision: Revision) {
        let (waiter, woken) = oneshot::channel();
        let _waiting = {
            let mut state = self.0.lock();
            if state.revision >= revision {
                return;
            }
            state.tickets += 1;
            let ticket = (revision, state.tickets);
            state.waiting.insert(ticket, waiter);
            Waiting(self, ticket)
        };
        // Cannot fail, because only `set` takes the sender meanwhile.
        let _ = woken.await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_request_waits_for_its_revision_and_leaves_nothing_behind() {
        let applied = Applied::default();
        let mut requests = [2, 3, 3, 4, u64::MAX].map(|revision| applied.reached(Revision(revision)).boxed());
        applied.set(Revision(1));
        assert!(requests.iter_mut().all(|request| request.now_or_never().is_none()));
        applied.set(Revision(3));
        assert_eq!(requests.map(|request| request.now_or_never().is_some()), [true, true, true, false, false]);
        assert!(applied.0.lock().waiting.is_empty());
        assert!(applied.reached(Revision(3)).now_or_never().is_some());
    }
}
