//! Asks the current clients to go to another master, while the server keeps accepting new ones.

use std::future::pending;

use tokio::sync::watch;

use crate::caller::context::{Origin, RequestContext};

#[derive(Debug, Default)]
pub struct Disconnects(watch::Sender<()>);

impl Disconnects {
    pub fn request(&self) {
        self.0.send_replace(());
    }

    /// Completes at the first request after this call, but never for callers that gain nothing from it. Control loops have no
    /// other master. Nodes change theirs when a heartbeat fails, and thousands of handshakes would slow an election down.
    pub fn requested_of(&self, caller: Option<&RequestContext>) -> impl Future<Output = ()> + use<> {
        let is_exempt = caller.is_some_and(|caller| caller.origin == Origin::ControlLoop || caller.node_name().is_some());
        let mut requests = self.0.subscribe();
        async move {
            if is_exempt || requests.changed().await.is_err() {
                pending::<()>().await;
            }
        }
    }
}
