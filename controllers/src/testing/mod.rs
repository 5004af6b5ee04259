//! Runs one controller against the fake API server, for the tests of the controllers.

pub mod convergence;

use std::sync::Arc;

use futures::{
    FutureExt,
    future::{BoxFuture, join_all},
};
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use trireme_controlloop::{Informers, RecorderSink, testing::FakeApi};
use trireme_primitives::clock::SystemClock;

use crate::context::{ControllerContext, ControllersConfig};

/// The function that starts a controller.
pub type Start = fn(ControllerContext) -> BoxFuture<'static, ()>;

/// A controller that runs.
pub struct RunningController {
    shutdown: CancellationToken,
    task: JoinHandle<()>,
    tasks: TaskTracker,
}

impl RunningController {
    pub fn start(api: &FakeApi, name: &'static str, start: Start) -> Self {
        RunningController::start_with(api, name, start, |_| {})
    }

    pub fn start_with(api: &FakeApi, name: &'static str, start: Start, configure: impl FnOnce(&mut ControllersConfig)) -> Self {
        let mut config = ControllersConfig::default();
        configure(&mut config);
        RunningController::start_all(api, name, &[start], config)
    }

    /// Several controllers that share their informers.
    pub fn start_all(api: &FakeApi, name: &'static str, controllers: &[Start], config: ControllersConfig) -> Self {
        let shutdown = CancellationToken::new();
        let tasks = TaskTracker::new();
        let clock = api.clock().unwrap_or_else(|| Arc::new(SystemClock));
        let sink = RecorderSink::new(clock.clone());
        let context = ControllerContext {
            client: api.client(),
            client_of: any_account(api.client()),
            informers: Informers::new(api.client(), tasks.clone(), shutdown.clone(), 1),
            recorder: sink.recorder(name),
            config,
            clock,
            held_pods: Default::default(),
            shutdown: shutdown.clone(),
            seed: 1,
        };
        let task = tokio::spawn(join_all(controllers.iter().map(|start| start(context.clone()))).map(drop));
        tasks.spawn(sink.run(api.client(), shutdown.clone()));
        RunningController { shutdown, task, tasks }
    }

    /// Stops the controller. It must end soon and leave no task behind.
    pub async fn stop(self) {
        self.shutdown.cancel();
        self.tasks.close();
        let end = async {
            self.task.await.expect("the controller does not panic");
            self.tasks.wait().await;
        };
        tokio::time::timeout(std::time::Duration::from_secs(1), end).await.expect("the controller stops promptly");
    }
}

/// Merges `with` into `object`, field by field.
pub fn with(mut object: Value, with: Value) -> Value {
    match (&mut object, with) {
        (Value::Object(fields), Value::Object(more)) => {
            for (name, value) in more {
                let field = fields.entry(name).or_insert(Value::Null);
                *field = self::with(field.take(), value);
            }
        }
        (_, Value::Null) => {}
        (object, more) => *object = more,
    }
    object
}

/// A node with the fields of `more`.
pub fn node(name: &str, more: Value) -> Value {
    with(json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "spec": {}}), more)
}

/// The fake API knows no accounts.
pub fn any_account(client: kube::Client) -> crate::AccountClients {
    Arc::new(move |_| client.clone())
}
