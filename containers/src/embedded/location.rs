//! Finds the running containers of the embedded runtime.

use std::{io, sync::Arc};

use super::{
    sandbox::{Sandbox, container_names},
    state::{self, ContainerRecord, RunRecord},
};
use crate::runtime::{ContainerLocation, ContainerStatus};

/// The ids of the containers that run. Blocking.
pub fn running_ids(sandboxes: &[Arc<Sandbox>]) -> io::Result<Vec<String>> {
    let mut ids = Vec::new();
    for sandbox in sandboxes.iter().filter(|sandbox| sandbox.is_alive()) {
        ids.extend(container_names(&sandbox.dir)?.into_iter().filter(|id| first_process(sandbox, id).is_some()));
    }
    Ok(ids)
}

/// `None` if the container does not run. Blocking.
pub fn locate(sandbox: &Sandbox, id: &str) -> Option<(ContainerStatus, ContainerLocation)> {
    let record: ContainerRecord = state::load(&sandbox.dir.container(id).record()).ok()??;
    let pod_cgroup = sandbox.record.cgroup.parent()?.to_owned();
    let location = ContainerLocation { cgroup: record.cgroup.clone(), pod_cgroup, process: first_process(sandbox, id)? };
    Some((sandbox.status(record).ok()?, location))
}

fn first_process(sandbox: &Sandbox, id: &str) -> Option<u32> {
    let run: RunRecord = state::load(&sandbox.dir.container(id).run_record()).ok()??;
    if run.finished_at.is_some() {
        return None;
    }
    u32::try_from(run.process?).ok()
}
