//! The names of a local cluster's network namespaces, and work inside them.

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use nix::sched::{CloneFlags, setns};

use crate::spec::{ClusterSpec, NetworkMode};

/// The name under which `ip netns` knows the namespace of a process.
pub(crate) fn name(spec: &ClusterSpec, process: &str) -> String {
    format!("trireme-{}-{process}", spec.short_id())
}

/// The cluster's name for the machine's own namespace, in which its nodes pull images. No process has a dot in its name.
pub(crate) fn machine_name(spec: &ClusterSpec) -> String {
    format!("trireme-{}.machine", spec.short_id())
}

pub(crate) fn file(name: &str) -> PathBuf {
    PathBuf::from("/run/netns").join(name)
}

/// The file of a process's network namespace, if it has one.
pub(crate) fn path(spec: &ClusterSpec, process: &str) -> Option<PathBuf> {
    let has_own = match spec.network {
        NetworkMode::Shared => false,
        NetworkMode::Nodes => spec.nodes.iter().any(|node| node.name == process),
        NetworkMode::Masters => spec.process_names().any(|name| name == process),
    };
    has_own.then(|| file(&name(spec, process)))
}

/// Moves this thread into a network namespace.
pub(crate) fn enter(namespace: &Path) -> Result<()> {
    let entered = File::open(namespace).and_then(|file| Ok(setns(file, CloneFlags::CLONE_NEWNET)?));
    entered.with_context(|| format!("cannot enter {}", namespace.display()))
}

/// Runs blocking work in a network namespace. A socket stays in the namespace in which it was created.
pub(crate) async fn run_in<T: Send + 'static>(namespace: PathBuf, work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    // Not a thread of the pool, which would stay in the namespace.
    std::thread::Builder::new().spawn(move || drop(sender.send(enter(&namespace).map(|()| work()))))?;
    receiver.await?
}
