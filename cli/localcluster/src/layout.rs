//! The files and directories of a local cluster.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use trireme_transport::certificates;

/// The disk of a new cluster must have this much free space.
const MIN_FREE_BYTES: u64 = 256 << 20;
/// The longest path of a Unix socket (`sun_path`).
const MAX_SOCKET_PATH_BYTES: usize = 107;

/// The directory of one local cluster.
#[derive(Clone, Debug)]
pub struct Layout {
    root: PathBuf,
}

impl Layout {
    /// The layout of the directory at `root`, an absolute path.
    pub fn at(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into() }
    }

    /// The directory that the user named, or the default one.
    pub fn find(named: Option<&Path>) -> Result<Self> {
        let root = match named {
            Some(path) => std::path::absolute(path).with_context(|| format!("{} is not a usable path", path.display()))?,
            None if nix::unistd::geteuid().is_root() => PathBuf::from("/var/lib/trireme"),
            None => {
                let home = std::env::home_dir().context("cannot find the home directory; specify a directory with --data-dir")?;
                home.join(".local/share/trireme")
            }
        };
        Ok(Self::at(root))
    }

    /// A command for this cluster, such as `down --purge`, as a user can paste it into a shell.
    pub fn command(&self, words: &str) -> String {
        format!("trireme {words} --data-dir {}", trireme_output::shell_word(&self.root.to_string_lossy()))
    }

    /// The error for a command that needs a running cluster.
    pub fn not_running(&self) -> anyhow::Error {
        anyhow::anyhow!("the cluster in {} is not running; start it with `{}`", self.root.display(), self.command("up"))
    }

    /// Refuses a directory with other files in it, because `trireme down --purge` would delete them.
    pub fn check_ours(&self) -> Result<()> {
        let entries = match std::fs::read_dir(&self.root) {
            Ok(entries) => entries,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error).with_context(|| format!("cannot read {}", self.root.display())),
        };
        // An interrupted first start leaves these files.
        let own = [self.lock(), self.supervisor_log(), certificates::partial(&self.spec())];
        for entry in entries {
            let path = entry.with_context(|| format!("cannot read {}", self.root.display()))?.path();
            if !own.contains(&path) {
                bail!("{} is not empty and holds no cluster; choose another directory with --data-dir", self.root.display());
            }
        }
        Ok(())
    }

    /// Refuses a disk that is too full for a new cluster.
    pub fn check_space(&self) -> Result<()> {
        // The directory itself is not there yet.
        let existing = self.root.ancestors().find(|dir| dir.exists()).context("no directory in the path exists")?;
        let disk =
            nix::sys::statvfs::statvfs(existing).with_context(|| format!("cannot check the disk of {}", existing.display()))?;
        let free = disk.blocks_available() as u64 * disk.fragment_size() as u64;
        if free < MIN_FREE_BYTES {
            bail!(
                "the disk of {} has {} MiB free and a cluster needs at least {}; \
                 make space, or choose another directory with --data-dir",
                self.root.display(),
                free >> 20,
                MIN_FREE_BYTES >> 20
            );
        }
        Ok(())
    }

    /// Refuses a directory whose path is too long for the supervisor's socket.
    pub fn check_socket_path(&self) -> Result<()> {
        let path = self.socket();
        if path.as_os_str().len() > MAX_SOCKET_PATH_BYTES {
            bail!(
                "the path {} is longer than a Unix socket's may be ({MAX_SOCKET_PATH_BYTES} bytes); choose a shorter --data-dir",
                path.display()
            );
        }
        Ok(())
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The file of the cluster's [`ClusterSpec`](crate::spec::ClusterSpec).
    pub fn spec(&self) -> PathBuf {
        self.root.join("cluster.yaml")
    }

    /// The directory with the certificates and keys of the CA and of the administrator.
    pub fn pki(&self) -> PathBuf {
        self.root.join("pki")
    }

    /// The security settings of all masters, in the format of `--config`. It only exists if `up` was given some.
    pub fn security(&self) -> PathBuf {
        self.root.join("security.yaml")
    }

    /// The KubeSchedulerConfiguration of all masters, if they have one.
    pub fn scheduler_config(&self) -> PathBuf {
        self.root.join("scheduler.yaml")
    }

    /// The directory of the plug-ins of all masters.
    pub fn providers(&self) -> PathBuf {
        self.root.join("providers")
    }

    /// This file exists from the power failure of a node until its next start.
    pub fn powered_off(&self, node: &str) -> PathBuf {
        self.process(node).join("powered-off")
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.root.join("kubeconfig")
    }

    fn processes(&self) -> PathBuf {
        self.root.join("processes")
    }

    /// The data directory of one master or node.
    pub fn process(&self, name: &str) -> PathBuf {
        self.processes().join(name)
    }

    /// The directory with the certificates of one master or node.
    pub fn process_pki(&self, name: &str) -> PathBuf {
        self.process(name).join("pki")
    }

    pub fn process_log(&self, name: &str) -> PathBuf {
        self.process(name).join("trireme.log")
    }

    pub fn process_pid(&self, name: &str) -> PathBuf {
        self.process(name).join("pid")
    }

    /// The names of all masters and nodes that have a directory, sorted.
    pub fn process_names(&self) -> Vec<String> {
        let dirs = std::fs::read_dir(self.processes()).into_iter().flatten().flatten();
        let mut names: Vec<String> = dirs.map(|dir| dir.file_name().to_string_lossy().into_owned()).collect();
        names.sort_unstable();
        names
    }

    /// Whether the agent of a node may have left containers or volumes behind.
    pub fn may_have_containers(&self, node: &str) -> bool {
        ["runtime", "pods"].iter().any(|dir| self.process(node).join(dir).exists())
    }

    /// The image store that all local nodes share.
    pub fn images(&self) -> PathBuf {
        self.root.join("images")
    }

    /// The supervisor holds a lock on this file while it runs.
    pub fn lock(&self) -> PathBuf {
        self.root.join("supervisor.lock")
    }

    pub fn supervisor_log(&self) -> PathBuf {
        self.root.join("supervisor.log")
    }

    /// The socket on which the supervisor accepts commands.
    pub fn socket(&self) -> PathBuf {
        self.root.join("supervisor.sock")
    }
}

/// The last line of a file, or a hint to read the file if it is empty.
pub fn last_line(path: &Path) -> String {
    let line = last_lines(path, 1);
    if line.is_empty() { format!("see {}", path.display()) } else { line }
}

/// The last lines of a file, at most `count`. Empty if the file cannot be read.
pub fn last_lines(path: &Path, count: usize) -> String {
    let bytes = std::fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}
