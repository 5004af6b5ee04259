//! The calls that add and remove machines. They run beside the passes, at most one for each machine.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::FutureExt;
use tokio::{
    sync::{Notify, Semaphore},
    time::{Instant, sleep_until},
};
use tokio_util::task::AbortOnDropHandle;
use trireme_controlloop::queue::back_off;

use super::lifecycle::CallState;
use crate::plugin::{
    Plugin, PluginError,
    messages::{Operation, Request},
};

const MAX_CALLS_PER_PROVIDER: usize = 16;
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

struct Call {
    operation: Operation,
    running: Option<AbortOnDropHandle<Result<(), PluginError>>>,
    state: CallState,
    error: Option<PluginError>,
    retries: u32,
    retry_at: Instant,
}

pub struct Calls {
    by_machine: HashMap<String, Call>,
    seats: HashMap<String, Arc<Semaphore>>,
    /// Notified when a call has ended.
    ended: Arc<Notify>,
}

impl Calls {
    pub fn new(ended: Arc<Notify>) -> Self {
        Self { by_machine: HashMap::new(), seats: HashMap::new(), ended }
    }

    /// Takes the results of the calls that have ended.
    pub fn collect(&mut self) {
        for call in self.by_machine.values_mut() {
            let Some(ended) = call.running.as_mut().and_then(FutureExt::now_or_never) else { continue };
            call.running = None;
            call.error = match ended {
                Ok(result) => result.err(),
                Err(panic) => Some(PluginError { operation: call.operation, cause: panic.to_string(), is_throttled: false }),
            };
            call.state.has_succeeded = call.error.is_none();
            if let Some(error) = &call.error {
                call.retry_at = Instant::now() + back_off(call.retries, FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
                call.retries += 1;
                if !error.is_throttled {
                    call.state.failures += 1;
                }
            }
        }
    }

    pub fn state(&self, machine: &str, operation: Operation) -> CallState {
        self.by_machine.get(machine).filter(|call| call.operation == operation).map(|call| call.state).unwrap_or_default()
    }

    /// Why the machine's last call has failed, if it has.
    pub fn error(&self, machine: &str) -> Option<&PluginError> {
        self.by_machine.get(machine)?.error.as_ref()
    }

    /// Whether [`Self::start`] would make a call. A removal waits for the end of the call that adds the machine.
    pub fn is_due(&self, machine: &str, operation: Operation) -> bool {
        self.by_machine.get(machine).is_none_or(|call| call.running.is_none() && !self.state(machine, operation).has_succeeded)
    }

    pub fn start(&mut self, provider: &str, plugin: Arc<Plugin>, operation: Operation, request: Request) {
        let machine = request.machine.as_ref().map(|machine| machine.name.clone()).unwrap_or_default();
        let fresh =
            || Call { operation, running: None, state: CallState::default(), error: None, retries: 0, retry_at: Instant::now() };
        let call = self.by_machine.entry(machine).or_insert_with(fresh);
        if call.operation != operation {
            *call = fresh();
        }
        let seats = self.seats.entry(provider.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(MAX_CALLS_PER_PROVIDER)));
        let seats = seats.clone();
        let ended = self.ended.clone();
        let retry_at = call.retry_at;
        call.running = Some(AbortOnDropHandle::new(tokio::spawn(async move {
            sleep_until(retry_at).await;
            let _seat = seats.acquire().await;
            let result = plugin.call(operation, request).await.map(drop);
            ended.notify_one();
            result
        })));
    }

    /// A call that still runs is left to end, as a machine that is half made could stay so.
    pub fn forget_unless(&mut self, is_needed: impl Fn(&str) -> bool) {
        self.by_machine.retain(|machine, call| call.running.is_some() || is_needed(machine));
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::PermissionsExt};

    use super::*;
    use crate::objects::{ProviderSpec, Settings};

    #[tokio::test]
    async fn a_throttled_call_is_repeated_but_does_not_count_as_a_failure() {
        for (exit_code, failures) in [(1, 1), (75, 0)] {
            let dir = tempfile::tempdir().unwrap();
            let program = dir.path().join("plugin");
            fs::write(&program, format!("#!/bin/sh\nexit {exit_code}\n")).unwrap();
            fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
            let spec = ProviderSpec { executable: Some("plugin".to_owned()), timeout_seconds: 30, ..ProviderSpec::default() };
            let plugin = Arc::new(Plugin::new(&spec, Settings::new(), dir.path()).unwrap());
            let mut calls = Calls::new(Arc::default());
            calls.start("provider", plugin, Operation::AddMachine, Request::default());
            while !calls.is_due("", Operation::AddMachine) {
                tokio::time::sleep(Duration::from_millis(10)).await;
                calls.collect();
            }
            assert_eq!(calls.state("", Operation::AddMachine), CallState { has_succeeded: false, failures });
        }
    }
}
