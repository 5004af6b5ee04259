//! Notices that a master no longer answers the pings of a connection.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::time::{Instant, Sleep, sleep};

use super::patience::Patience;

pub const PING_TIMEOUT: Duration = Duration::from_secs(3);

pub struct Silence {
    /// For the answer to a ping.
    patience: Arc<Patience>,
    /// A ping is sent when nothing has arrived for this long.
    ping_interval: Duration,
    since: Instant,
    /// When the ping was sent, and the timer that runs from then on. A client that was too busy to send one must not blame the master.
    ping: Option<(Instant, Pin<Box<Sleep>>)>,
}

impl Silence {
    pub fn new(patience: Arc<Patience>, ping_interval: Duration) -> Self {
        Self { patience, ping_interval, since: Instant::now(), ping: None }
    }

    pub fn on_read(&mut self) {
        self.since = Instant::now();
        if let Some((sent, _)) = self.ping.take() {
            self.patience.on_answer(sent.elapsed());
        }
    }

    /// `context` is that of the task which also reads.
    pub fn on_write(&mut self, context: &mut Context<'_>) {
        if self.ping.is_none() && self.since.elapsed() >= self.ping_interval {
            let (_, timer) = self.ping.insert((Instant::now(), Box::pin(sleep(self.patience.timeout()))));
            let _not_yet = timer.as_mut().poll(context);
        }
    }

    pub fn poll_too_long(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some((_, timer)) = &mut self.ping else { return Poll::Pending };
        ready!(timer.as_mut().poll(context));
        self.ping = None;
        self.patience.on_expired();
        Poll::Ready(())
    }
}
