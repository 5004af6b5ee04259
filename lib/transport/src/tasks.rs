//! Background tasks that have a name, and an owner that notices their end.

use std::collections::HashMap;

use tokio::{
    runtime::Handle,
    task::{Id, JoinSet},
};

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the task `{0}` has panicked; this is a bug, and the log shows where it happened")]
pub struct TaskPanic(pub &'static str);

/// Dropping this stops the tasks.
#[derive(Default)]
pub struct NamedTasks {
    running: JoinSet<()>,
    names: HashMap<Id, &'static str>,
}

impl NamedTasks {
    pub fn spawn(&mut self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_on(name, task, &Handle::current());
    }

    pub fn spawn_on(&mut self, name: &'static str, task: impl Future<Output = ()> + Send + 'static, threads: &Handle) {
        self.names.insert(self.running.spawn_on(task, threads).id(), name);
    }

    /// Waits until a task panics. A task may also end because it is done. Safe to cancel.
    pub async fn first_panic(&mut self) -> TaskPanic {
        while let Some(ended) = self.running.join_next().await {
            if let Err(error) = ended
                && error.is_panic()
            {
                return TaskPanic(self.names[&error.id()]);
            }
        }
        std::future::pending().await
    }

    /// Stops the tasks, and waits until they have released what they hold.
    pub async fn stop(mut self) {
        self.running.shutdown().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_owner_learns_which_task_has_panicked_and_stops_the_others() {
        let mut tasks = NamedTasks::default();
        let (held, released) = tokio::sync::oneshot::channel::<()>();
        tasks.spawn("done", async {});
        tasks.spawn("endless", async move {
            let _held = held;
            std::future::pending().await
        });
        tasks.spawn("broken", async { panic!("on purpose") });
        assert_eq!(tasks.first_panic().await, TaskPanic("broken"));
        tasks.stop().await;
        released.await.unwrap_err();
    }
}
