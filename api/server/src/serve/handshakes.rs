//! Lets new connections begin their TLS handshakes a few at a time, between the steps of all other tasks.
//!
//! When more come than the server can take, a plain queue would serve only clients that are about to give up. So the newest goes
//! first, as it still has all its patience. The oldest goes with it, so that a patient client gets in as well.

use std::{collections::VecDeque, iter};

use tokio::sync::{mpsc, oneshot};

use crate::limits::turns::next_round;

/// How many of the newest connections begin in one round of all other tasks, and how many of the oldest.
const PAIRS_PER_ROUND: usize = 4;

#[derive(Clone)]
pub struct Handshakes(mpsc::UnboundedSender<oneshot::Sender<()>>);

impl Handshakes {
    /// Connections wait only while the task that this starts runs. It ends with the last clone.
    pub fn start() -> Self {
        let (sender, mut arrivals) = mpsc::unbounded_channel::<oneshot::Sender<()>>();
        tokio::spawn(async move {
            while let Some(first) = arrivals.recv().await {
                let mut waiting = VecDeque::from([first]);
                while !waiting.is_empty() {
                    next_round().await;
                    waiting.extend(iter::from_fn(|| arrivals.try_recv().ok()));
                    for _ in 0..PAIRS_PER_ROUND {
                        admit_one(|| waiting.pop_back());
                        admit_one(|| waiting.pop_front());
                    }
                }
            }
        });
        Self(sender)
    }

    /// Joins the queue at once. Dropping the future leaves it.
    pub fn turn(&self) -> impl Future<Output = ()> + use<> {
        let (connection, turn) = oneshot::channel();
        // Either fails only while the runtime stops.
        let _ = self.0.send(connection);
        async { _ = turn.await }
    }
}

/// Skips the connections that have left.
fn admit_one(next: impl FnMut() -> Option<oneshot::Sender<()>>) {
    iter::from_fn(next).any(|connection| connection.send(()).is_ok());
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::task;

    use super::*;

    #[tokio::test]
    async fn the_newest_and_the_oldest_go_first_and_those_that_have_left_take_no_turn() {
        let handshakes = Handshakes::start();
        let mut waiting: Vec<_> = (0..1000).map(|number| (number, Box::pin(handshakes.turn()))).collect();
        waiting.retain(|(number, _)| (500..500 + 3 * PAIRS_PER_ROUND).contains(number));
        let mut rounds = Vec::new();
        for _ in 0..10 {
            task::yield_now().await;
            let admitted = waiting.extract_if(.., |(_, turn)| turn.now_or_never().is_some());
            rounds.push(admitted.map(|(number, _)| number).collect::<Vec<_>>());
        }
        rounds.retain(|round| !round.is_empty());
        let third = |number: usize| 500 + number * PAIRS_PER_ROUND..500 + (number + 1) * PAIRS_PER_ROUND;
        assert_eq!(rounds, [third(0).chain(third(2)).collect::<Vec<_>>(), third(1).collect()]);
    }
}
