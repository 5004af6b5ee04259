//! The installed etcdctl, with the environment that `trireme status --etcdctl-env` prints.

use std::{
    io::{BufRead, BufReader, Lines, Write},
    process::{Child, ChildStdout, Command, Output, Stdio},
};

use trireme_transport::certificates::TlsPaths;

use crate::cluster::Cluster;

/// An etcdctl with the certificates and endpoints of one cluster.
#[derive(Clone, Debug)]
pub struct Etcdctl {
    variables: Vec<(String, String)>,
}

/// An etcdctl command that runs until it is dropped.
pub struct RunningCommand {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Etcdctl {
    /// Uses the administrator's certificate and all masters.
    ///
    /// # Panics
    /// When `trireme status --etcdctl-env` prints anything but exports.
    pub fn new(cluster: &Cluster) -> Self {
        let printed = cluster.trireme(&["status", "--etcdctl-env"]);
        let variables = printed.lines().map(|line| {
            let assignment = line.strip_prefix("export ").unwrap_or_else(|| panic!("no export: {line}"));
            let (name, value) = assignment.split_once('=').unwrap_or_else(|| panic!("no assignment: {line}"));
            (name.to_owned(), value.to_owned())
        });
        Self { variables: variables.collect() }
    }

    /// Changes a variable: `ENDPOINTS`, `CERT`, …
    pub fn with(mut self, name: &str, value: &str) -> Self {
        let name = format!("ETCDCTL_{name}");
        self.variables.retain(|(known, _)| *known != name);
        self.variables.push((name, value.to_owned()));
        self
    }

    /// The value of a variable.
    ///
    /// # Panics
    /// When the variable is not set.
    pub fn variable(&self, name: &str) -> &str {
        let name = format!("ETCDCTL_{name}");
        let found = self.variables.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| value.as_str()).unwrap_or_else(|| panic!("{name} is not set"))
    }

    /// The endpoints of all masters.
    pub fn endpoints(&self) -> Vec<String> {
        self.variable("ENDPOINTS").split(',').map(str::to_owned).collect()
    }

    /// Uses a certificate of one of the cluster's processes instead of the administrator's.
    pub fn as_process(self, cluster: &Cluster, process: &str, certificate: &str) -> Self {
        self.with_certificate(&TlsPaths::in_dir(&cluster.layout().process_pki(process), certificate))
    }

    /// Uses another client certificate.
    pub fn with_certificate(self, paths: &TlsPaths) -> Self {
        self.with("CERT", &paths.certificate.to_string_lossy()).with("KEY", &paths.key.to_string_lossy())
    }

    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("etcdctl");
        command.args(arguments).envs(self.variables.iter().cloned());
        command
    }

    /// Runs a command with `input` on its standard input.
    ///
    /// # Panics
    /// When etcdctl cannot be started.
    pub fn run(&self, arguments: &[&str], input: &str) -> Output {
        let mut command = self.command(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("etcdctl is installed (Debian's etcd-client)");
        // It may end before it reads everything.
        let _ = child.stdin.take().expect("stdin is piped").write_all(input.as_bytes());
        child.wait_with_output().expect("etcdctl ends")
    }

    /// Runs a command that must succeed, and returns its output.
    ///
    /// # Panics
    /// When it fails.
    pub fn ok(&self, arguments: &[&str]) -> String {
        self.ok_with_input(arguments, "")
    }

    /// As [`Etcdctl::ok`], with `input` on standard input.
    ///
    /// # Panics
    /// When it fails.
    pub fn ok_with_input(&self, arguments: &[&str], input: &str) -> String {
        let output = self.run(arguments, input);
        let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert!(output.status.success(), "etcdctl {}: {}\n{stdout}{stderr}", arguments.join(" "), output.status);
        stdout.into_owned()
    }

    /// Runs a command that must fail, and returns everything that it printed.
    ///
    /// # Panics
    /// When it succeeds.
    pub fn fails(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments, "");
        let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert!(!output.status.success(), "etcdctl {} succeeded: {stdout}{stderr}", arguments.join(" "));
        format!("{stdout}{stderr}")
    }

    /// Starts a command that does not end by itself.
    ///
    /// # Panics
    /// When etcdctl cannot be started.
    pub fn start(&self, arguments: &[&str]) -> RunningCommand {
        let mut child = self.command(arguments).stdout(Stdio::piped()).spawn().expect("etcdctl is installed");
        let lines = BufReader::new(child.stdout.take().expect("stdout is piped")).lines();
        RunningCommand { child, lines }
    }
}

impl RunningCommand {
    /// Waits for the next lines of its output.
    ///
    /// # Panics
    /// When it ends first.
    pub fn lines(&mut self, count: usize) -> Vec<String> {
        let lines = (0..count).map(|_| self.lines.next().expect("etcdctl prints another line").expect("etcdctl prints text"));
        lines.collect()
    }

    /// Interrupts the command, so that it cleans up, and waits until it ends.
    ///
    /// # Panics
    /// When it does not end.
    pub fn interrupt(mut self) {
        let pid = nix::unistd::Pid::from_raw(i32::try_from(self.child.id()).expect("a pid is small"));
        nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGINT).expect("it runs");
        self.child.wait().expect("it ends");
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
