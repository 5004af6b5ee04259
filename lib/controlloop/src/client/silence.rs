//! Notices that a master no longer answers the pings of a connection.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::time::{Instant, Sleep, sleep};

use super::patience::Patience;

/// A ping is sent when nothing has arrived for this long.
pub const PING_INTERVAL: Duration = Duration::from_secs(3);

pub struct Silence {
    /// For the answer to a ping.
    patience: Arc<Patience>,
    since: Instant,
    /// Runs from the ping on. A client that was too busy to send one must not blame the master.
    timer: Option<Pin<Box<Sleep>>>,
}

impl Silence {
    pub fn new(patience: Arc<Patience>) -> Self {
        Self { patience, since: Instant::now(), timer: None }
    }

    pub fn on_read(&mut self) {
        (self.since, self.timer) = (Instant::now(), None);
    }

    /// `context` is that of the task which also reads.
    pub fn on_write(&mut self, context: &mut Context<'_>) {
        if self.timer.is_none() && self.since.elapsed() >= PING_INTERVAL {
            let _not_yet = self.timer.insert(Box::pin(sleep(self.patience.timeout()))).as_mut().poll(context);
        }
    }

    pub fn poll_too_long(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(timer) = &mut self.timer else { return Poll::Pending };
        ready!(timer.as_mut().poll(context));
        self.timer = None;
        self.patience.on_expired();
        Poll::Ready(())
    }
}
