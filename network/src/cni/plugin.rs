//! Runs a plugin: environment variables and JSON in, JSON out (the CNI specification 1.0, section 2, "Execution protocol").

use std::{
    ffi::OsString,
    io,
    path::{Path, PathBuf},
    process::{ExitStatus, Output, Stdio},
    time::Duration,
};

use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};
use serde_json::Value;
use tokio::{io::AsyncWriteExt, process::Command};
use trireme_containers::network::NetworkError;

use super::configuration::{NetworkList, Plugin};

/// An operation of the CNI protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Add,
    Delete,
    Check,
    Status,
    CollectGarbage,
}

impl Operation {
    fn command(self) -> &'static str {
        match self {
            Operation::Add => "ADD",
            Operation::Delete => "DEL",
            Operation::Check => "CHECK",
            Operation::Status => "STATUS",
            Operation::CollectGarbage => "GC",
        }
    }

    /// The name in error messages.
    fn name(self) -> &'static str {
        match self {
            Operation::Add => "add",
            Operation::Delete => "delete",
            Operation::Check => "check",
            Operation::Status => "status",
            Operation::CollectGarbage => "gc",
        }
    }
}

/// Finds and runs plugins.
#[derive(Clone, Debug)]
pub struct Plugins {
    /// The directories with executables, in the order of the search.
    pub search_path: Vec<PathBuf>,
    /// The timeout for each call of a plugin.
    pub timeout: Duration,
}

/// What a plugin works on, passed as environment variables.
#[derive(Clone, Debug)]
pub struct Environment<'a> {
    pub container_id: &'a str,
    /// Empty if the namespace no longer exists.
    pub namespace: &'a Path,
    pub interface: &'a str,
    /// `CNI_ARGS`.
    pub arguments: &'a str,
}

impl Environment<'_> {
    /// For the operations on a whole network.
    pub fn none() -> Self {
        Self { container_id: "", namespace: Path::new(""), interface: "", arguments: "" }
    }
}

impl Plugins {
    /// Finds the executable of a plugin.
    ///
    /// # Errors
    /// When it is in no directory of the search path.
    pub fn find(&self, kind: &str) -> Result<PathBuf, NetworkError> {
        let found = self.search_path.iter().map(|dir| dir.join(kind)).find(|path| path.is_file());
        found.ok_or_else(|| {
            let dirs: Vec<String> = self.search_path.iter().map(|dir| dir.display().to_string()).collect();
            NetworkError::Plugin(format!("failed to find plugin {kind:?} in path [{}]", dirs.join(" ")))
        })
    }

    /// Checks that all plugins of the network are installed.
    pub fn check_installed(&self, list: &NetworkList) -> Result<(), NetworkError> {
        for plugin in list.plugins() {
            self.find(&plugin.kind)?;
        }
        Ok(())
    }

    /// Runs the plugin and returns its output: the result for ADD, nothing useful for other operations.
    ///
    /// # Errors
    /// When the plugin fails (with its own message), cannot be run, or takes too long.
    pub async fn run(
        &self,
        plugin: &Plugin,
        operation: Operation,
        environment: &Environment<'_>,
        configuration: &Value,
    ) -> Result<Value, NetworkError> {
        let program = self.find(&plugin.kind)?;
        let mut command = Command::new(&program);
        command
            .env("CNI_COMMAND", operation.command())
            .env("CNI_CONTAINERID", environment.container_id)
            .env("CNI_NETNS", environment.namespace)
            .env("CNI_IFNAME", environment.interface)
            .env("CNI_ARGS", environment.arguments)
            .env("CNI_PATH", joined(&self.search_path))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // Its own process group, so that plugins that it starts are killed with it.
            .process_group(0)
            .kill_on_drop(true);
        let mut child = command.spawn().map_err(NetworkError::io(format!("cannot run {}", program.display())))?;
        let group = child.id();
        let input = configuration.to_string();
        let conversation = async {
            if let Some(mut stdin) = child.stdin.take() {
                match stdin.write_all(input.as_bytes()).await {
                    // A plugin may ignore its input. Only its output counts.
                    Err(error) if error.kind() != io::ErrorKind::BrokenPipe => return Err(error),
                    _ => {}
                }
            }
            child.wait_with_output().await
        };
        match tokio::time::timeout(self.timeout, conversation).await {
            Ok(Ok(output)) => parse_output(&output).map_err(|error| error.into_network_error(plugin, operation)),
            Ok(Err(error)) => Err(NetworkError::io(format!("cannot communicate with {}", program.display()))(error)),
            Err(_) => {
                if let Some(group) = group.and_then(|id| i32::try_from(id).ok()) {
                    // It may have ended just now. Then there is nothing to kill.
                    let _ = killpg(Pid::from_raw(group), Signal::SIGKILL);
                }
                Err(PluginError::TimedOut(self.timeout).into_network_error(plugin, operation))
            }
        }
    }
}

/// Why a plugin that was started has failed.
#[derive(Debug, thiserror::Error)]
enum PluginError {
    #[error("it timed out after {0:?}")]
    TimedOut(Duration),
    #[error("its output is not JSON: {output}")]
    NotJson { output: String },
    /// The plugin reported the error itself, in the format of the protocol.
    #[error("{message}")]
    Reported { message: String },
    #[error("{message}; {details}")]
    ReportedWithDetails { message: String, details: String },
    #[error("{0}")]
    Exited(ExitStatus),
    #[error("{status}: {output}")]
    ExitedWithOutput { status: ExitStatus, output: String },
}

impl PluginError {
    fn into_network_error(self, plugin: &Plugin, operation: Operation) -> NetworkError {
        NetworkError::Plugin(format!("plugin type={:?} failed ({}): {self}", plugin.kind, operation.name()))
    }
}

/// Parses the plugin's output. A failed plugin writes an object with `msg` and possibly `details` to its standard output.
fn parse_output(output: &Output) -> Result<Value, PluginError> {
    let parsed = serde_json::from_slice::<Value>(&output.stdout).ok();
    if output.status.success() {
        let is_blank = output.stdout.iter().all(u8::is_ascii_whitespace);
        return match parsed {
            Some(response) => Ok(response),
            None if is_blank => Ok(Value::Null),
            None => Err(PluginError::NotJson { output: shortened(&output.stdout) }),
        };
    }
    let report = parsed.unwrap_or_default();
    match (non_empty_field(&report, "msg"), non_empty_field(&report, "details")) {
        (Some(message), Some(details)) => Err(PluginError::ReportedWithDetails { message, details }),
        (Some(message), None) => Err(PluginError::Reported { message }),
        (None, _) => {
            let mut text = shortened(&output.stdout);
            if text.is_empty() {
                text = shortened(&output.stderr);
            }
            if text.is_empty() {
                return Err(PluginError::Exited(output.status));
            }
            Err(PluginError::ExitedWithOutput { status: output.status, output: text })
        }
    }
}

fn non_empty_field(object: &Value, key: &str) -> Option<String> {
    object.get(key).and_then(Value::as_str).filter(|text| !text.is_empty()).map(str::to_owned)
}

fn shortened(bytes: &[u8]) -> String {
    const MAX_CHARACTERS: usize = 1000;
    String::from_utf8_lossy(bytes).trim().chars().take(MAX_CHARACTERS).collect()
}

fn joined(dirs: &[PathBuf]) -> OsString {
    dirs.iter().map(|dir| dir.as_os_str()).collect::<Vec<_>>().join(":".as_ref())
}
