//! Records all changes of the store in a round, as the store reports them.
//!
//! They are read from the store's history in several parts, because everything must be read before it is compacted.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::{sync::Mutex, time::sleep};

use crate::{
    access::Access,
    client::Client,
    history::{HistoryWriter, Record},
    wait::within,
    watch::{
        history::{Event, Keys, Revision},
        recorder::{WatchOptions, read_changes},
    },
};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Masters keep five minutes of history. On a busy machine, a round can take longer than that.
const READ_INTERVAL: Duration = Duration::from_secs(100);

/// Reads the changes of one store.
pub struct Changes {
    access: Access,
    history: HistoryWriter,
    /// The newest revision that has been read, and the number of the next member to ask. The members are asked round robin.
    state: Mutex<(Revision, usize)>,
}

/// All changes from a revision on. Every revision changes at least one key, so the revision of an event shows whether it is the
/// last one. etcd's progress notifications are no help, because they may come before the events that they cover:
/// <https://github.com/etcd-io/etcd/issues/15220>.
fn all_changes_from(from: Revision) -> WatchOptions {
    WatchOptions { start: from, asks_progress: false, ..WatchOptions::new("everything", Keys::between("\0", "\0")) }
}

async fn newest_revision(access: &Access, first: usize) -> Result<Revision> {
    let revision = within(TIMEOUT, "a linearizable read", || async {
        let mut last = None;
        for member in first..first + access.endpoints.len() {
            match Client::new(access, member)?.revision().await {
                Ok(revision) => return Ok(revision),
                Err(status) => last = Some(status),
            }
        }
        last.map_or_else(|| anyhow::bail!("there is no member"), |status| Err(status.into()))
    });
    Revision::try_from(revision.await?).context("revisions are not negative")
}

impl Changes {
    /// Starts at the current revision.
    ///
    /// # Errors
    /// When no member answers.
    pub async fn begin(access: Access, history: HistoryWriter) -> Result<Self> {
        let from = newest_revision(&access, 0).await?;
        Ok(Self { access, history, state: Mutex::new((from, 0)) })
    }

    /// Records all changes until now. Returns the newest revision; the store may be compacted up to it.
    ///
    /// # Errors
    /// When no member answers.
    pub async fn read(&self) -> Result<i64> {
        let mut state = self.state.lock().await;
        let (known, member) = *state;
        let newest = newest_revision(&self.access, member).await?;
        if newest > known {
            let changes = read_changes(&self.access, member, all_changes_from(known + 1), newest).await?;
            check_none_is_missing(known, changes.first().map(Event::revision))?;
            for event in changes {
                self.history.write(Record::Change(event));
            }
        }
        *state = (newest, member + 1);
        i64::try_from(newest).context("revisions are small")
    }

    /// Runs `work`, and reads meanwhile before the masters compact their history by themselves.
    pub async fn read_during(&self, work: impl Future<Output = ()>) {
        let reading = async {
            loop {
                sleep(READ_INTERVAL).await;
                // A fault may be in the way. The read at the end of the round reports what stays missing.
                let _ = self.read().await;
            }
        };
        tokio::select! {
            () = work => {}
            () = reading => {}
        }
    }
}

/// A watch goes on after a compaction. Without the changes in between, every checker would report writes as lost.
fn check_none_is_missing(known: Revision, first_read: Option<Revision>) -> Result<()> {
    ensure!(
        first_read == Some(known + 1),
        "a watch lacks the change after revision {known}: the store has skipped it, or compacted it before it was recorded"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_in_the_changes_is_an_error() {
        assert_eq!([Some(8), Some(9), None].map(|first| check_none_is_missing(7, first).is_ok()), [true, false, false]);
    }
}
