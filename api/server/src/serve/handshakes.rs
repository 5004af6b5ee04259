//! Lets new connections begin their TLS handshakes two at a time, between the steps of all other tasks.
//!
//! When more come than the server can take, a plain queue would serve only clients that are about to give up. So the newest goes
//! first, as it still has all its patience. The oldest goes with it, so that a patient client gets in as well.

use std::collections::VecDeque;

use tokio::{
    sync::{mpsc, oneshot},
    task,
};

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
                    task::yield_now().await;
                    waiting.extend(std::iter::from_fn(|| arrivals.try_recv().ok()));
                    waiting.retain(|connection| !connection.is_closed());
                    for next in [waiting.pop_back(), waiting.pop_front()].into_iter().flatten() {
                        // It may have left just now.
                        let _ = next.send(());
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

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn the_newest_and_the_oldest_go_first_and_those_that_have_left_take_no_turn() {
        let handshakes = Handshakes::start();
        let mut waiting: Vec<_> = (0..1000).map(|number| (number, Box::pin(handshakes.turn()))).collect();
        waiting.retain(|(number, _)| (500..506).contains(number));
        let mut rounds = Vec::new();
        for _ in 0..10 {
            task::yield_now().await;
            let admitted = waiting.extract_if(.., |(_, turn)| turn.now_or_never().is_some());
            rounds.push(admitted.map(|(number, _)| number).collect::<Vec<_>>());
        }
        rounds.retain(|round| !round.is_empty());
        assert_eq!(rounds, [[500, 505], [501, 504], [502, 503]]);
    }
}
