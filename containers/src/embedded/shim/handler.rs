//! Drives another OCI runtime through the command line that runc defines. The runtime exits after each command, and the kernel
//! gives the processes that it has started to the shim.

use std::{
    fs,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use nix::unistd::Pid;
use serde_json::Value;

use super::{
    super::{
        failure::{LaunchContext, LaunchError},
        handlers::PROGRAM_DIRS,
        signals,
    },
    pod::Pod,
    stdio::CONSOLE_SOCKET,
};

/// The runtime of one container.
pub struct Handler<'a> {
    program: &'a Path,
    pod: &'a Pod,
    id: &'a str,
    bundle: PathBuf,
}

impl<'a> Handler<'a> {
    /// `None` if the shim starts the pod's containers itself.
    pub fn of(pod: &'a Pod, id: &'a str) -> Option<Handler<'a>> {
        Some(Handler { program: pod.sandbox.handler_program.as_deref()?, pod, id, bundle: pod.dir.container(id).0 })
    }

    /// Creates the container's first process, which waits for [`Handler::start`]. It gets a terminal if it has no pipes.
    pub fn create(&self, pipes: Option<[OwnedFd; 3]>) -> Result<Pid, LaunchError> {
        let mut command = self.command("create");
        command.arg("--bundle").arg(&self.bundle);
        self.run_for_process(command, pipes)
    }

    pub fn start(&self) -> Result<(), LaunchError> {
        self.run(self.command("start"))
    }

    pub fn exec(&self, process: &Value, pipes: Option<[OwnedFd; 3]>) -> Result<Pid, LaunchError> {
        let file = self.bundle.join("exec.json");
        fs::write(&file, process.to_string()).step("write exec.json")?;
        let mut command = self.command("exec");
        command.arg("--detach").arg("--process").arg(file);
        self.run_for_process(command, pipes)
    }

    /// A runtime may refuse this for a container that it failed to create. Its state goes with the sandbox's directory anyway.
    pub fn delete(&self) {
        let mut command = self.command("delete");
        command.arg("--force");
        drop(self.run(command));
    }

    fn log(&self) -> PathBuf {
        self.bundle.join("handler.log")
    }

    fn command(&self, verb: &str) -> Command {
        let mut command = Command::new(self.program);
        command.arg("--root").arg(self.pod.dir.handler_state());
        command.arg("--log").arg(self.log()).args(["--log-format", "json", verb]);
        command.env("PATH", PROGRAM_DIRS).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        signals::restore_in(&mut command);
        command
    }

    fn run_for_process(&self, mut command: Command, pipes: Option<[OwnedFd; 3]>) -> Result<Pid, LaunchError> {
        let file = self.bundle.join("process.pid");
        // runc refuses to replace it.
        drop(fs::remove_file(&file));
        command.arg("--pid-file").arg(&file);
        match pipes {
            Some([stdin, stdout, stderr]) => command.stdin(stdin).stdout(stdout).stderr(stderr),
            // The whole path may be too long for a socket's address.
            None => command.arg("--console-socket").arg(format!("/proc/{}/cwd/{CONSOLE_SOCKET}", self.pod.shim.process)),
        };
        self.run(command)?;
        let number = fs::read_to_string(&file).ok().and_then(|text| text.trim().parse().ok()).filter(|number| *number > 1);
        number.map(Pid::from_raw).ok_or_else(|| LaunchError::HandlerWithoutPid { program: self.program.to_path_buf() })
    }

    fn run(&self, mut command: Command) -> Result<(), LaunchError> {
        drop(fs::remove_file(self.log()));
        let status = command.arg(self.id).status().step(format_args!("run {}", self.program.display()))?;
        if status.success() {
            return Ok(());
        }
        let log = fs::read_to_string(self.log()).unwrap_or_default();
        let mut entries = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let last_error = entries.rfind(|entry| entry["level"] == "error");
        let cause = last_error.and_then(|entry| entry["msg"].as_str().map(str::to_owned)).unwrap_or_else(|| status.to_string());
        Err(LaunchError::Handler { program: self.program.to_path_buf(), message: cause })
    }
}
