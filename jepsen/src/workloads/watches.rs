//! Watchers with all kinds of options over the etcd API, and writers of the keys that they watch.

use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::sleep;

use super::Round;
use crate::{
    client::{Client, under},
    history::Record,
    wait::within,
    watch::{
        history::{EventKind, Keys, Revision},
        recorder::{Recorder, WatchOptions},
        writer::Writer,
    },
};

/// The prefix of all watched keys; no other keys have it. It sorts after all other keys, so a watcher without a range end gets no
/// events of other keys.
pub const ROOT: &str = "~";
const WRITERS: usize = 2;
/// If a transaction overwrites two values of this size with new ones, its events do not fit into one message. A watcher that
/// accepts fragments gets several.
const LARGE_VALUE_BYTES: usize = 600_000;
const LARGE_INTERVAL: Duration = Duration::from_secs(10);
/// The writers' leases last for one second, and after a change of the leader for one more.
const LEASES_END_TIMEOUT: Duration = Duration::from_secs(60);

fn all_keys(prefix: &str) -> Keys {
    Keys::between(prefix, format!("{prefix}~"))
}

/// The requests of all watchers. The watchers of one list share a stream.
fn watch_options(prefix: &str, first_revision: Revision) -> Vec<Vec<WatchOptions>> {
    let key = |name: &str| format!("{prefix}{name}");
    let all = || all_keys(prefix);
    let without = |kind: EventKind, options: WatchOptions| WatchOptions { without: vec![kind], ..options };
    let one = |name, of: &str| WatchOptions { wants_previous: false, ..WatchOptions::new(name, Keys::one(key(of))) };
    vec![
        vec![WatchOptions { fragments: true, ..WatchOptions::new("all with fragments", all()) }],
        vec![WatchOptions { start: first_revision, ..WatchOptions::new("all from the beginning", all()) }, one("one key", "k2")],
        vec![
            without(EventKind::Put, WatchOptions::new("deletes", all())),
            without(EventKind::Delete, WatchOptions { fragments: true, ..WatchOptions::new("puts", all()) }),
            WatchOptions::new("a part", Keys::between(key("k2"), key("k5"))),
        ],
        vec![
            without(EventKind::Put, one("deletes of one key", "k4")),
            WatchOptions::new("to the end", Keys::between(key("k6"), "\0")),
            WatchOptions::new("nothing", Keys::between(key("x"), key("y"))),
        ],
    ]
}

/// Writes and watches until the round stops and all events have arrived.
///
/// # Errors
/// When the watchers do not get all events in time, or get something that they must not get.
pub async fn run(round: Round) -> Result<()> {
    let prefix = format!("{ROOT}{}", round.prefix);
    let client = Client::new(&round.access, 0)?;
    let first_revision = within(LEASES_END_TIMEOUT, "a linearizable read", || client.revision()).await?;
    let first_revision = Revision::try_from(first_revision).context("revisions are not negative")? + 1;
    let mut recorders: Vec<Recorder> = watch_options(&prefix, first_revision)
        .into_iter()
        .enumerate()
        .map(|(member, watch_options)| Recorder::start(&round.access, member, watch_options))
        .collect();
    for recorder in &mut recorders {
        recorder.ready(1).await?;
    }
    let origin = round.history.origin();
    let writers: Vec<_> = (0..WRITERS)
        .map(|number| tokio::spawn(Writer::new(&round.access, &prefix, number, origin).run(round.stop.clone())))
        .collect();
    let mut large = Writer::new(&round.access, &prefix, WRITERS, origin);
    while !round.stop.is_cancelled() {
        large.put_large(&["large1", "large2"], LARGE_VALUE_BYTES).await;
        large.put_large(&["large1", "large2"], LARGE_VALUE_BYTES).await;
        round.stop.run_until_cancelled(sleep(LARGE_INTERVAL)).await;
    }
    // It reads the whole round from the past, or learns that its start has been compacted.
    let late = WatchOptions { start: first_revision, ..WatchOptions::new("late", all_keys(&prefix)) };
    recorders.push(Recorder::start(&round.access, 1, vec![late]));
    let mut operations = large.operations();
    for writer in writers {
        operations.extend(writer.await?);
    }
    for operation in operations {
        round.history.write(Record::Write(operation));
    }
    // When all leases have ended, there are no further changes.
    let last = within(LEASES_END_TIMEOUT, "the writers' leases end", || async {
        let found = client.range(under(&prefix)).await?;
        let is_leased = found.kvs.iter().any(|one| one.lease != 0);
        let revision = found.header.map_or(0, |header| header.revision);
        if is_leased { Err(tonic::Status::unavailable("a key is on a lease")) } else { Ok(revision) }
    });
    let last = Revision::try_from(last.await?).context("revisions are not negative")?;
    for recorder in recorders {
        for watcher in recorder.finish(last).await? {
            round.history.write(Record::Watcher(watcher));
        }
    }
    Ok(())
}
