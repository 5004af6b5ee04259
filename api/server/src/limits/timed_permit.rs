//! Keeps a permit while a list is sent, but not for as long as a slow client likes.

use std::time::Duration;

use tokio::{sync::oneshot, time::timeout};

const LIMIT: Duration = Duration::from_secs(10);

/// Dropping it frees the permit.
pub struct TimedPermit {
    _sent: oneshot::Sender<()>,
}

impl TimedPermit {
    pub fn holding(permit: impl Send + 'static) -> Self {
        let (sender, sent) = oneshot::channel();
        tokio::spawn(async move {
            let _permit = permit;
            let _ = timeout(LIMIT, sent).await;
        });
        Self { _sent: sender }
    }
}
