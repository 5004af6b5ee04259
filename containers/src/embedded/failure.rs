//! Why a container or a command did not start. Users read the text in the pod's status.

use std::{fmt::Display, io, path::PathBuf, time::Duration};

use nix::errno::Errno;

use super::{launch::CommandError, seccomp::SeccompError, spec::ConfigurationError, users::CredentialsError};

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

/// The system's error as Go programs print it, since people search for those words.
pub fn describe(error: &io::Error) -> String {
    match error.raw_os_error() {
        Some(number) => Errno::from_raw(number).desc().to_lowercase(),
        None => error.to_string(),
    }
}
