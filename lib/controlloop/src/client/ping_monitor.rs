//! Times the pings of one connection. `hyper` sends them, but can neither report how long they took nor change its timeout.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::time::{Instant, Sleep, sleep};

use super::{failover::Observation, masters::Masters};

pub struct PingMonitor {
    masters: Arc<Masters>,
    /// The other end of the connection.
    master: String,
    /// A ping is sent when nothing has arrived for this long.
    ping_interval: Duration,
    last_read: Instant,
    /// When the ping was sent, and the timer that runs from then on. A client that was too busy to send one must not blame the master.
    ping: Option<(Instant, Pin<Box<Sleep>>)>,
}

impl PingMonitor {
    pub fn new(masters: Arc<Masters>, master: String, ping_interval: Duration) -> Self {
        Self { masters, master, ping_interval, last_read: Instant::now(), ping: None }
    }

    pub fn on_read(&mut self) {
        self.last_read = Instant::now();
        if let Some((sent, _)) = self.ping.take() {
            self.masters.observe(Observation::PingAnswered { round_trip: sent.elapsed() });
        }
    }

    /// `context` belongs to the task that also reads.
    pub fn on_write(&mut self, context: &mut Context<'_>) {
        if self.ping.is_none() && self.last_read.elapsed() >= self.ping_interval {
            let (_, timer) = self.ping.insert((Instant::now(), Box::pin(sleep(self.masters.timeouts().ping))));
            let _not_yet = timer.as_mut().poll(context);
        }
    }

    pub fn poll_timed_out(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some((_, timer)) = &mut self.ping else { return Poll::Pending };
        ready!(timer.as_mut().poll(context));
        self.ping = None;
        self.masters.observe(Observation::PingTimedOut(&self.master));
        Poll::Ready(())
    }
}
