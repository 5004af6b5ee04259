//! Clusters for tests and benchmarks. Everything here runs commands of a `trireme` binary, as a user would.

use std::{
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use serde_json::Value;

use crate::layout::{Layout, last_lines};

/// The binary to test: the file that `TRIREME_BIN` names, or `bin/trireme` of the workspace.
///
/// # Errors
/// When there is no such file.
pub fn binary() -> Result<PathBuf> {
    let binary = match std::env::var_os("TRIREME_BIN") {
        Some(path) => PathBuf::from(path),
        None => workspace_root().unwrap_or_default().join("bin/trireme"),
    };
    ensure!(binary.is_file(), "{} does not exist: build it with `make build`, or set TRIREME_BIN", binary.display());
    Ok(binary)
}

/// The checkout that contains this program, or else the current directory.
fn workspace_root() -> Option<PathBuf> {
    let starts = [std::env::current_exe().ok()?, std::env::current_dir().ok()?];
    let mut directories = starts.iter().flat_map(|start| start.ancestors());
    directories.find(|directory| directory.join("cli/localcluster").is_dir()).map(Path::to_owned)
}

/// Runs a command to its end and returns its standard output.
///
/// # Errors
/// When it cannot be started or fails. The error contains what the command printed.
pub fn output(command: &mut Command) -> Result<String> {
    let words: Vec<_> =
        std::iter::once(command.get_program()).chain(command.get_args()).map(|word| word.to_string_lossy()).collect();
    let line = words.join(" ");
    let output = command.output().with_context(|| format!("cannot run `{line}`"))?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    if !output.status.success() {
        bail!("`{line}` failed ({}): {}", output.status, [stderr.trim(), stdout.trim()].join("\n").trim());
    }
    Ok(stdout.into_owned())
}

/// Runs a program to its end and returns its standard output. See [`output`].
///
/// # Errors
/// When it cannot be started or fails.
pub fn run(program: &str, arguments: &[&str]) -> Result<String> {
    output(Command::new(program).args(arguments))
}

/// One process of a cluster, as `trireme status` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct ProcessStatus {
    pub name: String,
    /// `None` when the process is not running.
    pub pid: Option<i32>,
}

/// One master, as `trireme status` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct MasterStatus {
    #[serde(flatten)]
    pub process: ProcessStatus,
    /// The address of its API.
    pub api: SocketAddr,
    /// `None` when the master does not answer.
    pub role: Option<String>,
    /// The newest Raft term that it knows.
    pub term: Option<u64>,
}

impl MasterStatus {
    pub fn is_leader(&self) -> bool {
        self.role.as_deref() == Some("leader")
    }
}

/// A local cluster in a directory, controlled with the commands of a binary.
#[derive(Clone, Debug)]
pub struct LocalCluster {
    binary: PathBuf,
    layout: Layout,
}

impl LocalCluster {
    /// A cluster in `dir`, an absolute path. `trireme up` creates it.
    pub fn new(binary: PathBuf, dir: PathBuf) -> Self {
        Self { binary, layout: Layout::at(dir) }
    }

    pub fn binary(&self) -> &Path {
        &self.binary
    }

    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// A `trireme` command for this cluster.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.binary);
        command.args(arguments).arg("--data-dir").arg(self.layout.root());
        command
    }

    /// Runs a `trireme` command on this cluster and returns its standard output.
    ///
    /// # Errors
    /// When the command fails.
    pub fn run(&self, arguments: &[&str]) -> Result<String> {
        output(&mut self.command(arguments))
    }

    /// The output of `trireme status`.
    ///
    /// # Errors
    /// When the command fails.
    pub fn status(&self) -> Result<Value> {
        serde_json::from_str(&self.run(&["status", "--output", "json"])?).context("`trireme status` did not print JSON")
    }

    /// All masters.
    ///
    /// # Errors
    /// When `trireme status` fails.
    pub fn masters(&self) -> Result<Vec<MasterStatus>> {
        Ok(serde_json::from_value(self.status()?["masters"].take())?)
    }

    /// All masters, then all nodes.
    ///
    /// # Errors
    /// When `trireme status` fails.
    pub fn processes(&self) -> Result<Vec<ProcessStatus>> {
        let mut status = self.status()?;
        let mut processes = Vec::new();
        for kind in ["masters", "nodes"] {
            processes.extend(serde_json::from_value::<Vec<ProcessStatus>>(status[kind].take())?);
        }
        Ok(processes)
    }

    /// The end of every process's log, for the report of a failure.
    pub fn last_log_lines(&self, count: usize) -> String {
        let names = self.layout.process_names();
        let logs = names.iter().map(|name| format!("--- {name}\n{}", last_lines(&self.layout.process_log(name), count)));
        logs.collect::<Vec<_>>().join("\n")
    }
}

/// A certificate authority for processes that are started without `trireme up`. It issues certificates with `trireme pki`.
#[derive(Clone, Debug)]
pub struct TestCa {
    binary: PathBuf,
    dir: PathBuf,
}

impl TestCa {
    /// The first certificate creates the CA if `dir` has none.
    pub fn new(binary: PathBuf, dir: PathBuf) -> Self {
        Self { binary, dir }
    }

    /// The directory with the certificates of the CA and the administrator.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    fn issue(&self, command: &mut Command) -> Result<()> {
        output(command.arg("--authority-dir").arg(&self.dir)).map(drop)
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.binary);
        command.arg("pki").args(arguments);
        command
    }

    /// Issues the certificates of a master, and returns their directory.
    ///
    /// # Errors
    /// When `trireme pki` fails.
    pub fn issue_master(&self, name: &str, cluster_id: &str, address: IpAddr) -> Result<PathBuf> {
        let address = address.to_string();
        self.issue(&mut self.command(&["master", name, "--cluster-id", cluster_id, "--address", &address]))?;
        Ok(self.dir.join(name))
    }

    /// Issues the certificate of a node, and returns its directory.
    ///
    /// # Errors
    /// When `trireme pki` fails.
    pub fn issue_node(&self, name: &str, address: IpAddr) -> Result<PathBuf> {
        self.issue(&mut self.command(&["node", name, "--address", &address.to_string()]))?;
        Ok(self.dir.join(name))
    }

    /// Issues the administrator's certificate, and writes a kubeconfig for the master at `api`.
    ///
    /// # Errors
    /// When `trireme pki` fails.
    pub fn issue_admin(&self, api: SocketAddr, kubeconfig: &Path) -> Result<()> {
        self.issue(self.command(&["admin", "--server", &format!("https://{api}"), "--output"]).arg(kubeconfig))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_output_of_status_is_parsed() {
        let answering = json!({ "name": "master-1", "zone": "zone-a", "state": "running", "pid": 7, "api": "127.0.0.1:6444",
            "id": "1a", "role": "leader", "term": 3 });
        let stopped = json!({ "name": "master-2", "zone": "zone-b", "state": "stopped", "pid": null, "api": "127.0.0.1:6445" });
        let masters: Vec<MasterStatus> = serde_json::from_value(json!([answering, stopped])).unwrap();
        assert_eq!((masters[0].process.pid, masters[0].term, masters[0].is_leader()), (Some(7), Some(3), true));
        assert_eq!((masters[1].process.pid, masters[1].term, masters[1].is_leader()), (None, None, false));
    }

    #[test]
    fn a_failed_command_is_reported_with_what_it_printed() {
        assert_eq!(output(Command::new("printf").arg("a\\nb")).unwrap(), "a\nb");
        let failure = output(Command::new("sh").args(["-c", "echo why >&2; exit 3"])).unwrap_err().to_string();
        assert!(failure.starts_with("`sh -c ") && failure.ends_with("(exit status: 3): why"), "{failure}");
    }
}
