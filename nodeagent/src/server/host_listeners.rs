//! Finds out whether a port of the node belongs to a pod on the node's network that does not declare it.

use std::{collections::HashSet, fs, path::Path};

use trireme_containers::runtime::ContainerState;

use crate::{context::AgentContext, pod::model};

/// The state of a listening socket in `/proc/net/tcp`.
const LISTENING: &str = "0A";

/// Whether something listens on the port, and only processes of pods do.
pub(super) async fn belong_to_pods(agent: &AgentContext, port: u16) -> bool {
    let pods: Vec<_> =
        agent.pods.read().values().filter(|pod| model::host_network(pod)).map(|pod| model::identity(pod)).collect();
    let mut first_processes = Vec::new();
    for pod in &pods {
        let (_, containers) = agent.runtime.pod_state(pod).await.unwrap_or_default();
        for container in containers.iter().filter(|container| container.state == ContainerState::Running) {
            first_processes.extend(agent.runtime.locate_container(&container.id).await.map(|(_, location)| location.process));
        }
    }
    trireme_system::spawn_blocking(move || belong_to_containers(&first_processes, port)).await.unwrap_or(false)
}

fn belong_to_containers(first_processes: &[u32], port: u16) -> bool {
    let mut unclaimed = listening_sockets(port);
    let containers: HashSet<String> =
        first_processes.iter().filter_map(|id| cgroups_of(&Path::new("/proc").join(id.to_string()))).collect();
    if unclaimed.is_empty() || containers.is_empty() {
        return false;
    }
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten().map(|entry| entry.path());
    for process in processes.filter(|process| cgroups_of(process).is_some_and(|cgroups| containers.contains(&cgroups))) {
        for descriptor in fs::read_dir(process.join("fd")).into_iter().flatten().flatten() {
            if let Ok(target) = fs::read_link(descriptor.path()) {
                unclaimed.remove(&*target.to_string_lossy());
            }
        }
    }
    unclaimed.is_empty()
}

fn cgroups_of(process: &Path) -> Option<String> {
    fs::read_to_string(process.join("cgroup")).ok()
}

/// The sockets that listen on the port at any address, as the links in `/proc/N/fd` name them.
fn listening_sockets(port: u16) -> HashSet<String> {
    let suffix = format!(":{port:04X}");
    let mut sockets = HashSet::new();
    for table in ["/proc/thread-self/net/tcp", "/proc/thread-self/net/tcp6"] {
        for line in fs::read_to_string(table).unwrap_or_default().lines() {
            let fields: Vec<&str> = line.split_whitespace().collect();
            if let [_, local, _, LISTENING, _, _, _, _, _, inode, ..] = fields[..]
                && local.ends_with(&suffix)
            {
                sockets.insert(format!("socket:[{inode}]"));
            }
        }
    }
    sockets
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_port_belongs_to_the_container_whose_process_listens_on_it() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(belong_to_containers(&[std::process::id()], port));
        assert!(!belong_to_containers(&[], port), "a service of the node");
        assert!(!belong_to_containers(&[std::process::id()], 0), "nothing listens");
    }
}
