//! Why a container or a command did not start. Users read the text in the pod's status.

use std::{fmt::Display, io, path::PathBuf, time::Duration};

use nix::errno::Errno;

use super::{os_error::describe, seccomp::SeccompError, spec::ConfigurationError, users::CredentialsError};

#[derive(Debug, thiserror::Error)]
pub enum LaunchError {
    /// A system call failed. `action` follows "failed to".
    #[error("failed to {action}: {}", describe(.cause))]
    Step { action: String, cause: io::Error },
    /// The container's files were prepared, but its process did not start.
    #[error("unable to start container process: {0}")]
    StartProcess(Box<LaunchError>),
    /// A child process has sent the message of its own error through its pipe.
    #[error("{message}")]
    Child { message: String },
    #[error("the process did not start within {0:?}")]
    ChildTimeout(Duration),
    #[error("the process was killed while it started; its memory limit may be too low")]
    ChildKilled,
    /// The OCI runtime of a RuntimeClass failed, with this message.
    #[error("{}: {message}", .program.display())]
    Handler { program: PathBuf, message: String },
    #[error("{} did not write a process id", .program.display())]
    HandlerWithoutPid { program: PathBuf },
    #[error("the target container {id} is not running")]
    TargetNotRunning { id: String },
    #[error("{} is not a block device", .path.display())]
    NotABlockDevice { path: PathBuf },
    #[error("sysctl {name} is not namespaced for this pod")]
    SysctlNotNamespaced { name: String },
    #[error("with hostUsers: false, users and groups must be below {mapped}, and {id} is not")]
    IdNotMapped { id: u32, mapped: u32 },
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    #[error(transparent)]
    Configuration(#[from] ConfigurationError),
    #[error(transparent)]
    Seccomp(#[from] SeccompError),
    #[error(transparent)]
    Command(#[from] CommandError),
}

pub trait LaunchContext<T> {
    /// Names the step that failed. `action` follows "failed to".
    fn step(self, action: impl Display) -> Result<T, LaunchError>;
}

impl<T, E: Into<io::Error>> LaunchContext<T> for Result<T, E> {
    fn step(self, action: impl Display) -> Result<T, LaunchError> {
        self.map_err(|error| LaunchError::Step { action: action.to_string(), cause: error.into() })
    }
}

/// Why a container's command cannot be executed. The messages are runc's.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    #[error("no command specified")]
    Empty,
    #[error("argument {argument:?} contains a nul byte")]
    NulInArgument { argument: String },
    /// The value may be a secret, so the error has only the name.
    #[error("invalid environment variable {name:?}: contains nul byte (\\x00)")]
    NulInVariable { name: String },
    #[error("exec: {program:?}: stat {program}: no such file or directory")]
    NoSuchFile { program: String },
    #[error("exec: {program:?}: executable file not found in $PATH")]
    NotInPath { program: String },
    #[error("exec: {program:?}: {}", describe(&(*.errno).into()))]
    NotExecutable { program: String, errno: Errno },
}
