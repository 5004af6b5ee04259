//! A queue of proposals whose receiver is woken once for all the proposals that a server has at hand.
//!
//! Only the wake-up is put off. Proposals keep the order in which they were sent.

use std::{collections::HashSet, sync::Arc};

use parking_lot::Mutex;
use tokio::{
    runtime::{self, Handle},
    sync::{Notify, mpsc},
};
use trireme_storage::gather::gather;

use crate::proposal::PendingProposal;

/// When the receiver learns of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wake {
    Now,
    /// When the other tasks of the sender's runtime have sent theirs.
    AfterGathering,
}

#[derive(Default)]
struct Signal {
    wake: Notify,
    /// The runtimes that are going to wake the receiver. A sender relies only on its own, because another one may be busy.
    gathering: Mutex<HashSet<runtime::Id>>,
}

#[derive(Clone)]
pub struct ProposalSender {
    proposals: mpsc::Sender<PendingProposal>,
    signal: Arc<Signal>,
}

pub struct ProposalReceiver {
    proposals: mpsc::Receiver<PendingProposal>,
    signal: Arc<Signal>,
    /// From a wake-up until the queue is empty.
    is_awake: bool,
}

/// The receiver is gone, because the member shuts down.
#[derive(Debug)]
pub struct QueueClosed;

pub fn proposal_queue(capacity: usize) -> (ProposalSender, ProposalReceiver) {
    let (sender, receiver) = mpsc::channel(capacity);
    let signal = Arc::<Signal>::default();
    (
        ProposalSender { proposals: sender, signal: signal.clone() },
        ProposalReceiver { proposals: receiver, signal, is_awake: false },
    )
}

/// Wakes the receiver when it is dropped, also by a runtime that shuts down.
struct Gathering(ProposalSender, runtime::Id);

impl Drop for Gathering {
    fn drop(&mut self) {
        self.0.signal.gathering.lock().remove(&self.1);
        self.0.signal.wake.notify_one();
    }
}

impl ProposalSender {
    pub async fn send(&self, proposal: PendingProposal, wake: Wake) -> Result<(), QueueClosed> {
        self.proposals.send(proposal).await.map_err(|_| QueueClosed)?;
        if wake == Wake::Now {
            self.signal.wake.notify_one();
            return Ok(());
        }
        let runtime = Handle::current().id();
        if self.signal.gathering.lock().insert(runtime) {
            let gathering = Gathering(self.clone(), runtime);
            tokio::spawn(async move { gather(|| gathering.0.waiting()).await });
        }
        Ok(())
    }

    pub fn waiting(&self) -> usize {
        self.proposals.max_capacity() - self.proposals.capacity()
    }
}

impl ProposalReceiver {
    /// The first proposal of a batch; cancel-safe.
    pub async fn next(&mut self) -> PendingProposal {
        loop {
            if self.is_awake
                && let Some(proposal) = self.try_next()
            {
                return proposal;
            }
            self.signal.wake.notified().await;
            self.is_awake = true;
        }
    }

    /// A proposal that can join a batch.
    pub fn try_next(&mut self) -> Option<PendingProposal> {
        let proposal = self.proposals.try_recv().ok();
        self.is_awake &= proposal.is_some();
        proposal
    }

    pub fn waiting(&self) -> usize {
        self.proposals.len()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt;
    use tokio::{runtime::Builder, sync::oneshot, time::timeout};

    use super::*;
    use crate::proposal::ProposalOrder;

    fn proposal(command: &'static str) -> PendingProposal {
        PendingProposal { command: command.into(), order: ProposalOrder::Any, outcome: oneshot::channel().0 }
    }

    #[tokio::test]
    async fn the_receiver_wakes_after_the_tasks_that_are_ready() {
        let (sender, mut receiver) = proposal_queue(10);
        sender.send(proposal("first"), Wake::AfterGathering).await.unwrap();
        tokio::spawn(async move { sender.send(proposal("second"), Wake::AfterGathering).await });
        assert_eq!((receiver.next().await.command, receiver.waiting()), ("first".into(), 1));
    }

    #[test]
    fn a_busy_or_stopped_runtime_does_not_block_the_queue() {
        let (sender, mut receiver) = proposal_queue(10);
        let mut received = || std::iter::from_fn(|| Some(receiver.next().now_or_never()?.command)).collect::<Vec<_>>();
        let busy = Builder::new_current_thread().build().unwrap();
        let send = |command, wake| busy.handle().block_on(sender.send(proposal(command), wake)).unwrap();
        send("first", Wake::AfterGathering);
        assert!(received().is_empty());
        send("second", Wake::Now);
        assert_eq!(received(), ["first", "second"]);
        send("third", Wake::AfterGathering);
        drop(busy);
        assert_eq!(received(), ["third"]);
    }

    #[test]
    fn a_sender_does_not_wait_for_another_runtime() {
        let (sender, mut receiver) = proposal_queue(10);
        let [busy, idle] = [(); 2].map(|()| Builder::new_current_thread().enable_time().build().unwrap());
        busy.handle().block_on(sender.send(proposal("first"), Wake::AfterGathering)).unwrap();
        idle.block_on(async {
            sender.send(proposal("second"), Wake::AfterGathering).await.unwrap();
            assert_eq!(timeout(Duration::from_secs(20), receiver.next()).await.unwrap().command, "first");
        });
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn no_wake_up_is_lost() {
        let (sender, mut receiver) = proposal_queue(3);
        for _ in 0..5_000 {
            for sender in vec![sender.clone(); 4] {
                tokio::spawn(async move { sender.send(proposal(""), Wake::AfterGathering).await });
            }
            for _ in 0..4 {
                timeout(Duration::from_secs(20), receiver.next()).await.unwrap();
            }
        }
    }
}
