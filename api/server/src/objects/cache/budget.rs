//! Limits on what the caches of all resources keep in addition to the current objects. The limits of each resource are not
//! enough, because a cluster can have thousands of custom kinds.

use std::{collections::VecDeque, convert::Infallible, sync::Arc, time::Duration};

use tokio::time::sleep;
use trireme_storage::model::Revision;

use super::{Catalogue, pinned_snapshots::PINNED_LIMIT_BYTES};

/// Roughly how much memory the recent events of all resources may need. About five kinds are busy in a large cluster.
const RINGS_LIMIT_BYTES: u64 = 384 * 1024 * 1024;
/// A check looks at every cache, so the feeder checks the limits only after this many bytes of changes.
pub const CHECK_INTERVAL_BYTES: u64 = 8 * 1024 * 1024;

/// Events stay for at least five of these intervals. That is 75 s, as in Kubernetes: a little longer than the time between
/// bookmarks.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(15);
const KEPT_INTERVALS: usize = 5;

/// Drops the old events of all resources. `current` returns the caches and their revision. Never returns.
pub async fn expire_events(current: impl Fn() -> (Arc<Catalogue>, Revision)) -> Infallible {
    let mut revisions = VecDeque::new();
    loop {
        let (catalogue, applied) = current();
        if revisions.len() == KEPT_INTERVALS
            && let Some(expired) = revisions.pop_front()
        {
            for cache in catalogue.caches() {
                cache.expire_events(expired);
            }
        }
        revisions.push_back(applied);
        drop(catalogue);
        sleep(EXPIRY_INTERVAL).await;
    }
}

/// Shrinks the largest rings and pinned snapshots until all of them fit into the limits.
pub fn enforce(catalogue: &Catalogue) {
    enforce_limits(catalogue, RINGS_LIMIT_BYTES, PINNED_LIMIT_BYTES);
}

fn enforce_limits(catalogue: &Catalogue, rings_limit_bytes: u64, pinned_limit_bytes: u64) {
    let ring_bytes = fair_share(catalogue.caches().map(|cache| cache.ring_bytes()).collect(), rings_limit_bytes);
    let pinned_bytes = fair_share(catalogue.caches().map(|cache| cache.pinned_bytes()).collect(), pinned_limit_bytes);
    for cache in catalogue.caches() {
        cache.shrink_to(ring_bytes, pinned_bytes);
    }
}

/// The largest size to which all sizes can be cut so that their sum is within the limit (max-min fairness). So a busy kind does
/// not take the history of a quiet one.
fn fair_share(mut sizes: Vec<u64>, limit: u64) -> u64 {
    sizes.sort_unstable();
    let mut left = limit;
    for (position, size) in sizes.iter().enumerate() {
        let share = left / (sizes.len() - position) as u64;
        if *size > share {
            return share;
        }
        left -= size;
    }
    limit
}

#[cfg(test)]
mod tests {
    use trireme_kinds::builtin;

    use super::*;
    use crate::objects::cache::Filter;

    #[tokio::test(start_paused = true)]
    async fn events_expire_after_75_seconds_except_the_newest_hundred() {
        let catalogue = Arc::new(Catalogue::new(builtin::served(&Default::default(), &Default::default()), 10_000));
        let cache = catalogue.cache_of_segment("core/configmaps").unwrap();
        let write = |revisions: std::ops::RangeInclusive<u64>| {
            for revision in revisions.map(Revision) {
                cache.apply(revision, vec![("n/a".to_owned(), cache.parse("n/a", br#"{"metadata":{}}"#, revision))]);
            }
        };
        let oldest_resumable = || (0..).find(|after| cache.subscribe(Filter::default(), Revision(*after)).is_ok()).unwrap();
        write(1..=200);
        let checks = async {
            write(201..=500);
            for (seconds, expected) in [(74, 0), (2, 200), (15, 400), (300, 400)] {
                sleep(Duration::from_secs(seconds)).await;
                assert_eq!(oldest_resumable(), expected);
            }
        };
        tokio::select! {
            biased;
            never = expire_events(|| (catalogue.clone(), cache.snapshot(Revision(0)).revision)) => match never {},
            () = checks => {}
        }
    }

    #[test]
    fn only_the_largest_sizes_are_cut() {
        for (sizes, expected) in
            [(&[][..], 100), (&[10, 90], 100), (&[200], 100), (&[500, 10, 0, 70], 45), (&[60, 60, 60, 60], 25)]
        {
            assert_eq!(fair_share(sizes.to_vec(), 100), expected, "{sizes:?}");
        }
    }

    #[test]
    fn the_rings_and_pins_of_all_kinds_share_their_limits() {
        const LIMIT_BYTES: u64 = 100_000;
        let catalogue = Catalogue::new(builtin::served(&Default::default(), &Default::default()), 10_000);
        let changes_by_kind = [("core/configmaps", 200), ("core/secrets", 200), ("core/pods", 2)];
        let caches = changes_by_kind.map(|(segment, changes)| {
            let cache = catalogue.cache_of_segment(segment).unwrap();
            cache.pin(&cache.snapshot(Revision(0)), 0);
            for revision in (1..=changes).map(Revision) {
                cache.apply(revision, vec![("n/a".to_owned(), cache.parse("n/a", br#"{"metadata":{}}"#, revision))]);
            }
            cache
        });
        enforce_limits(&catalogue, LIMIT_BYTES, LIMIT_BYTES);
        let ring_bytes: u64 = caches.iter().map(|cache| cache.ring_bytes()).sum();
        assert!((LIMIT_BYTES * 9 / 10..=LIMIT_BYTES).contains(&ring_bytes), "{ring_bytes}");
        assert_eq!(caches.map(|cache| cache.subscribe(Filter::default(), Revision(0)).is_ok()), [false, false, true]);
        assert_eq!(caches.map(|cache| cache.pinned(Revision(0)).is_some()), [false, false, true]);
    }
}
