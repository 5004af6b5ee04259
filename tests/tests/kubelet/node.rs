//! The node that runs the cases, on a machine of its own: namespaces for its network, mounts, name and processes.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command},
    time::Duration,
};

use serde::Deserialize;
use trireme_tests::{
    cache,
    cluster::{self, Cluster},
    isolated_network,
};

use crate::case;

/// The address that [`isolated_network::enter`] gives this machine.
pub const ADDRESS: &str = "192.0.2.2";
/// How many lines of the node's log a failed test prints.
const LOG_LINES: usize = 15;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeKind {
    /// A stock kubelet with containerd and runc.
    Kubelet,
    /// Our agent with its own runtime.
    Embedded,
    /// Our agent with the kubelet's containerd.
    Cri,
}

/// Dropping it kills all its processes, containers too.
pub struct Node {
    /// Unique on this machine, so that its cgroups can be found.
    pub name: String,
    pub dir: PathBuf,
    /// What the node has in place of `/var/lib/kubelet`.
    pub kubelet_dir: PathBuf,
    process: Child,
}

/// Moves this thread to the node's network, and gives it the directory that the cases share with the node.
pub fn enter_machine() {
    isolated_network::enter();
    isolated_network::configure(&format!("mount -t tmpfs -o mode=755 cases {0}; mount --make-shared {0}", case::NODE_DIRS));
}

impl Node {
    /// Runs `node/start.sh` in `dir`, which has the registry's files.
    pub fn start(kind: NodeKind, cluster: &Cluster, dir: &Path) -> Self {
        let peer = cache::dir().join("kubelet/bin");
        assert!(kind == NodeKind::Embedded || peer.is_dir(), "{} is missing; run `cargo xtask kubelet`", peer.display());
        let name = format!("parity-{}", std::process::id());
        let log = File::create(dir.join("node.log")).unwrap();
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "unshare", "--pid", "--uts", "--ipc", "--mount-proc", "--propagation", "unchanged"]);
        command.args(["--kill-child", "bash"]).arg(case::dir().join("node/start.sh"));
        command.arg(format!("{kind:?}").to_lowercase()).current_dir(dir);
        for (variable, _) in std::env::vars().filter(|(variable, _)| variable.starts_with("TRIREME_")) {
            command.env_remove(variable);
        }
        command.env("NODE", &name).env("ADDRESS", ADDRESS).env("MASTER", format!("127.0.0.1:{}", cluster.port_base() + 1));
        command.env("AUTHORITY", cluster.layout().pki()).env("BINARY", cluster::binary()).env("PEER", peer);
        let process = command.stdout(log.try_clone().unwrap()).stderr(log).spawn().expect("this test needs util-linux");
        let kubelet_dir = dir.join(if kind == NodeKind::Kubelet { "data" } else { "data/agent/pods" });
        Self { name, dir: dir.to_owned(), kubelet_dir, process }
    }

    /// A process that has the node's mounts, and whose children are the node's processes.
    pub fn process_id(&self) -> u32 {
        self.process.id()
    }

    /// Removes the empty cgroups that have the node's name in their path. Returns whether none is left.
    fn remove_cgroups(&self) -> bool {
        let script = r#"for root in $(find /sys/fs/cgroup -maxdepth 4 -type d -name "$0"); do
            find $root -depth -type d -delete || exit; case $root in */trireme/*) rmdir ${root%/*} || true;; esac; done"#;
        Command::new("sh").args(["-c", script, &self.name]).output().is_ok_and(|output| output.status.success())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // The end of a namespace's first process ends all others.
        let _ = self.process.kill();
        let _ = self.process.wait();
        for _ in 0..50 {
            std::thread::sleep(Duration::from_millis(200));
            if self.remove_cgroups() {
                break;
            }
        }
        if std::thread::panicking() {
            let log = fs::read_to_string(self.dir.join("node.log")).unwrap_or_default();
            let lines: Vec<&str> = log.lines().filter(|line| !line.starts_with('I') && !line.contains("INFO")).collect();
            eprintln!("The node's last warnings:\n{}", lines[lines.len().saturating_sub(LOG_LINES)..].join("\n"));
        }
    }
}
