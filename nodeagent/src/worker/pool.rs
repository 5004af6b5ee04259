//! Keeps one worker for each pod of this node: a watch on the API starts and updates the workers.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::{FutureExt, StreamExt};
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, api::ListParams};
use tokio::{
    sync::mpsc,
    task::{self, JoinSet},
};
use tokio_util::sync::CancellationToken;
use trireme_containers::runtime::RuntimeEvent;
use trireme_controlloop::{Update, object_stream::follow, retry::Retry};

use super::mirror;
use crate::{
    context::AgentContext,
    pod::{
        desired::{DesiredPod, Presence},
        model,
    },
    worker,
    worker::WorkerHandle,
};

/// Before a worker is started again after a panic.
const RESTART_DELAY: Duration = Duration::from_secs(1);
const RUNTIME_EVENT_QUEUE_LENGTH: usize = 256;

/// Runs the workers until `shutdown`.
pub async fn run(agent: Arc<AgentContext>, shutdown: CancellationToken) {
    let (sender, events) = mpsc::channel(RUNTIME_EVENT_QUEUE_LENGTH);
    let runtime = Arc::clone(&agent.runtime);
    // `next_event` must not be cancelled, as a runtime may be polling in it. So it runs in its own future.
    let forward = async {
        while sender.send(runtime.next_event().await).await.is_ok() {}
        std::future::pending().await
    };
    tokio::select! {
        () = dispatch(agent, events, shutdown) => {}
        () = forward => {}
    }
}

/// Passes the changes of pods and the events of the runtime to the workers.
async fn dispatch(agent: Arc<AgentContext>, mut events: mpsc::Receiver<RuntimeEvent>, shutdown: CancellationToken) {
    let selector = format!("spec.nodeName={}", agent.config.name);
    let pods = Api::all(agent.client.clone());
    let retry = Retry::new(&agent.config.name, agent.config.seed);
    let mut updates = follow(pods, ListParams::default().fields(&selector), retry).boxed();
    let mut workers = Workers {
        agent,
        workers: HashMap::new(),
        tasks: JoinSet::new(),
        pods_of_tasks: HashMap::new(),
        shutdown: shutdown.clone(),
    };
    loop {
        tokio::select! {
            () = shutdown.cancelled() => break,
            update = updates.next() => match update {
                Some(update) => workers.on_update(update),
                None => break,
            },
            Some(event) = events.recv() => {
                if let Some(worker) = workers.workers.get(&event.pod.uid) {
                    worker.wake.notify_one();
                }
            }
            Some(result) = workers.tasks.join_next_with_id() => workers.on_task_end(result),
        }
    }
    while workers.tasks.join_next().await.is_some() {}
}

struct Workers {
    agent: Arc<AgentContext>,
    /// By pod uid.
    workers: HashMap<String, WorkerHandle>,
    tasks: JoinSet<()>,
    /// The uid of each task's pod.
    pods_of_tasks: HashMap<task::Id, String>,
    shutdown: CancellationToken,
}

impl Workers {
    fn on_update(&mut self, update: Update<Pod>) {
        match update {
            Update::Present(pod) if mirror::is_mirror(&pod) => {
                if pod.metadata.deletion_grace_period_seconds != Some(0) {
                    let deleting = mirror::delete(self.agent.client.clone(), &pod);
                    self.tasks.spawn(self.shutdown.clone().run_until_cancelled_owned(deleting).map(drop));
                }
            }
            Update::Present(pod) => self.update_pod(model::compact(&pod)),
            Update::Gone { uid, last_state, .. } => {
                if let Some(worker) = self.workers.remove(&uid) {
                    worker.desired.send_modify(|desired| {
                        desired.presence = Presence::Gone;
                        if let Some(pod) = last_state {
                            desired.pod = Arc::new(pod);
                        }
                    });
                }
            }
            // All pods of the node are known. So new pods can be admitted, and whatever belongs to no pod can be removed.
            Update::Listed => {
                self.agent.synced.store(true, Ordering::Relaxed);
                self.agent.ledger.initial_pods_counted.set();
            }
        }
    }

    fn update_pod(&mut self, pod: Arc<Pod>) {
        let Some(uid) = pod.metadata.uid.clone() else { return };
        self.agent.pods.write().insert(uid.clone(), Arc::clone(&pod));
        match self.workers.get(&uid) {
            Some(worker) => worker.desired.send_modify(|desired| desired.pod = pod),
            None => {
                let handle = self.spawn(&uid, DesiredPod::new(pod), Duration::ZERO);
                self.workers.insert(uid, handle);
            }
        }
    }

    fn spawn(&mut self, uid: &str, desired: DesiredPod, delay: Duration) -> WorkerHandle {
        let (handle, run) = worker::new(Arc::clone(&self.agent), desired, self.shutdown.clone());
        let agent = Arc::clone(&self.agent);
        let pod = uid.to_owned();
        let shutdown = self.shutdown.clone();
        let task = self.tasks.spawn(async move {
            tokio::time::sleep(delay).await;
            run.await;
            // At a shutdown the pod goes on running. Housekeeping that is under way would take it for an orphan.
            if !shutdown.is_cancelled() {
                agent.ledger.release(&pod);
                agent.pods.write().remove(&pod);
            }
        });
        self.pods_of_tasks.insert(task.id(), uid.to_owned());
        handle
    }

    /// Starts another worker if one has panicked, as its pod would be left alone.
    fn on_task_end(&mut self, result: Result<(task::Id, ()), task::JoinError>) {
        let error = match result {
            Ok((id, ())) => return drop(self.pods_of_tasks.remove(&id)),
            Err(error) => error,
        };
        let Some(uid) = self.pods_of_tasks.remove(&error.id()) else { return };
        tracing::error!(pod = uid, %error, "the worker of a pod failed; starting another");
        match self.workers.remove(&uid) {
            Some(worker) => {
                let desired = worker.desired.borrow().clone();
                let handle = self.spawn(&uid, desired, RESTART_DELAY);
                self.workers.insert(uid, handle);
            }
            // The pod is gone from the API. The housekeeping removes the rest of it.
            None => {
                self.agent.ledger.release(&uid);
                self.agent.pods.write().remove(&uid);
            }
        }
    }
}
