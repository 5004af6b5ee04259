//! openraft's state machine over [`StateMachine`]: applies batches of entries and answers each proposer as soon as its entry is
//! applied.

use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft::{
    OptionalSend, RaftSnapshotBuilder,
    storage::{ApplyResponder, EntryResponder, RaftStateMachine},
    type_config::alias::SnapshotOf,
};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use trireme_primitives::member::MemberId;
use trireme_storage::{
    codec,
    command::{ApplyBatch, ApplyEntry, Command},
    fail_point,
    model::Term,
    state_machine::StateMachine,
    store::StoreError,
};

use crate::raft::{
    applied::Applied,
    records::{self, AppliedState},
    snapshot::{self, ReceivedSnapshot, SnapshotData},
    types::{LogId, Payload, Responses, SnapshotMeta, StoredMembership, TypeConfig, term_of},
};

/// One engine batch holds about this many commands, or bytes of commands, at most.
const BATCH_COMMANDS: usize = 2048;
const BATCH_BYTES: usize = 8 << 20;
/// The pause before a write is repeated that failed for lack of disk space.
const NO_SPACE_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The state machine behind openraft's trait.
pub struct StateMachineAdapter {
    state_machine: StateMachine,
    state: AppliedState,
    applied: watch::Sender<Applied>,
    shutdown: CancellationToken,
}

/// Entries that are applied in one engine batch.
#[derive(Default)]
struct Batch {
    entries: Vec<ApplyEntry>,
    /// For every entry of the log: whether it has commands, and the proposer that waits for it.
    waiting: Vec<(HasCommands, Option<ApplyResponder<TypeConfig>>)>,
    commands: usize,
    bytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum HasCommands {
    Yes,
    No,
}

impl StateMachineAdapter {
    /// Reads how far `state_machine` has applied the log. Waiting for disk space ends at `shutdown`.
    pub fn new(state_machine: StateMachine, shutdown: CancellationToken) -> io::Result<Self> {
        let state = state_machine.applied().as_deref().map(records::decode_applied).transpose()?.unwrap_or_default();
        let applied = watch::Sender::new(Applied::new(state.last.as_ref()));
        Ok(Self { state_machine, state, applied, shutdown })
    }

    /// The voters, as far as this member has applied the log.
    pub fn voters(&self) -> BTreeSet<MemberId> {
        self.state.membership.voter_ids().collect()
    }

    /// Announces each advance of the applied position.
    pub fn applied(&self) -> watch::Receiver<Applied> {
        self.applied.subscribe()
    }

    fn add_to_batch(&mut self, batch: &mut Batch, (entry, responder): EntryResponder<TypeConfig>) -> io::Result<()> {
        assert!(self.state.last.is_none_or(|last| last.index < entry.log_id.index), "entries are applied in order, once");
        let has_commands = match entry.payload {
            Payload::Blank => HasCommands::No,
            Payload::Membership(membership) => {
                fail_point!("apply/membership/before");
                self.state.membership = StoredMembership::new(Some(entry.log_id), membership);
                HasCommands::No
            }
            Payload::Normal(proposal) => {
                let commands = proposal
                    .commands
                    .iter()
                    .map(|command| codec::decode::<Command>(command).map_err(io::Error::other))
                    .collect::<io::Result<Vec<_>>>()?;
                batch.commands += commands.len();
                batch.bytes += proposal.commands.iter().map(Bytes::len).sum::<usize>();
                batch.entries.push(ApplyEntry { term: Term(term_of(&entry.log_id)), commands });
                HasCommands::Yes
            }
        };
        self.state.last = Some(entry.log_id);
        batch.waiting.push((has_commands, responder));
        Ok(())
    }

    async fn apply_batch(&self, batch: Batch) -> io::Result<()> {
        let entries = ApplyBatch { entries: batch.entries, applied: records::encode_applied(&self.state)? };
        let state_machine = self.state_machine.clone();
        let applying = retry_without_space(&self.shutdown, "committed writes are waiting", move || {
            state_machine.metrics().time_apply(|| state_machine.apply(&entries))
        });
        let mut results = applying.await?.into_iter();
        // A proposer that gets its response must find its write applied.
        self.applied.send_replace(Applied::new(self.state.last.as_ref()));
        fail_point!("apply/answer/before");
        for (has_commands, responder) in batch.waiting {
            let results = match has_commands {
                HasCommands::Yes => {
                    results.next().ok_or_else(|| io::Error::other("the state machine returned no result for an entry"))?
                }
                HasCommands::No => Vec::new(),
            };
            if let Some(responder) = responder {
                responder.send(Responses { results });
            }
        }
        Ok(())
    }

    async fn flush(&self) -> io::Result<()> {
        flush(&self.shutdown, &self.state_machine).await
    }
}

async fn flush(shutdown: &CancellationToken, state_machine: &StateMachine) -> io::Result<()> {
    let state_machine = state_machine.clone();
    retry_without_space(shutdown, "the log is not purged", move || state_machine.flush()).await
}

/// Runs `work`, which writes, and repeats it as long as the disk is full: an error would end this member, and its reads with it.
async fn retry_without_space<T: Send + 'static>(
    shutdown: &CancellationToken,
    consequence: &str,
    work: impl Fn() -> Result<T, StoreError> + Send + Sync + 'static,
) -> io::Result<T> {
    let work = Arc::new(work);
    loop {
        let attempt = work.clone();
        match trireme_system::spawn_blocking(move || attempt()).await.map_err(io::Error::other)? {
            Ok(done) => return Ok(done),
            Err(StoreError::NoSpace) => tracing::error!(consequence, "no space left on the disk of the store; retrying"),
            Err(error) => return Err(io::Error::other(error)),
        }
        if shutdown.run_until_cancelled(tokio::time::sleep(NO_SPACE_RETRY_DELAY)).await.is_none() {
            return Err(io::Error::other("the member is shutting down, and its disk is full"));
        }
    }
}

impl RaftStateMachine<TypeConfig> for StateMachineAdapter {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.state.last, self.state.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut batch = Batch::default();
        while let Some(item) = entries.next().await {
            self.add_to_batch(&mut batch, item?)?;
            if batch.commands >= BATCH_COMMANDS || batch.bytes >= BATCH_BYTES {
                self.apply_batch(std::mem::take(&mut batch)).await?;
            }
        }
        if !batch.waiting.is_empty() {
            self.apply_batch(batch).await?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder { state_machine: self.state_machine.clone(), state: self.state.clone(), shutdown: self.shutdown.clone() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> io::Result<()> {
        let manifest = match snapshot {
            SnapshotData::Received(received) => {
                let received = Mutex::new(received);
                let install = move || {
                    let ReceivedSnapshot { sink, manifest } = &mut **received.lock();
                    sink.finish(manifest).map(|()| manifest.clone())
                };
                retry_without_space(&self.shutdown, "a received snapshot is waiting", install).await?
            }
            SnapshotData::Own(from) => {
                let state_machine = self.state_machine.clone();
                let copying = trireme_system::spawn_blocking(move || snapshot::copy(&from, &state_machine));
                copying.await.map_err(io::Error::other)??
            }
        };
        let state = snapshot::applied_state(&manifest)?;
        assert!(state.last >= meta.last_log_id, "a snapshot holds what its metadata says");
        self.state = state;
        self.flush().await?;
        fail_point!("snapshot/install/after");
        self.applied.send_replace(Applied::new(self.state.last.as_ref()));
        tracing::info!(applied = self.state.last.map(|id| id.index), "installed a snapshot");
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotData>>> {
        if self.state.last.is_none() {
            return Ok(None);
        }
        // The log may be purged up to a snapshot, so the snapshot must be durable.
        self.flush().await?;
        Ok(Some(SnapshotOf::<TypeConfig, SnapshotData> {
            meta: self.state.snapshot_meta(),
            snapshot: SnapshotData::Own(self.state_machine.clone()),
        }))
    }
}

/// Makes everything applied so far durable. From then on the state machine itself is the snapshot, and the log before it may be
/// purged.
pub struct SnapshotBuilder {
    state_machine: StateMachine,
    state: AppliedState,
    shutdown: CancellationToken,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, SnapshotData>> {
        fail_point!("snapshot/flush/before");
        flush(&self.shutdown, &self.state_machine).await?;
        fail_point!("snapshot/flush/after");
        Ok(SnapshotOf::<TypeConfig, SnapshotData> {
            meta: self.state.snapshot_meta(),
            snapshot: SnapshotData::Own(self.state_machine.clone()),
        })
    }
}
