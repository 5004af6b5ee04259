//! A flag that is set once, and that tasks can wait for.

use tokio_util::sync::CancellationToken;

/// Clones share the flag.
#[derive(Clone, Debug, Default)]
pub struct Latch(CancellationToken);

impl Latch {
    pub fn set(&self) {
        self.0.cancel();
    }

    pub fn is_set(&self) -> bool {
        self.0.is_cancelled()
    }

    /// Completes at once if the latch is already set.
    pub fn wait(&self) -> impl Future<Output = ()> + '_ {
        self.0.cancelled()
    }
}
