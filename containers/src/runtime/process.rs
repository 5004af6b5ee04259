//! A process in a container with its streams, as `kubectl exec` and `kubectl attach` use it.

use std::{fmt, io::Cursor};

use futures::future::BoxFuture;
use tokio::sync::mpsc;
pub use trireme_transport::streams::{Connection, StreamOptions};
use trireme_transport::streams::{Reader, TerminalSize, Writer};

use super::error::RuntimeError;

/// A process with the streams that were asked for.
///
/// Dropping it hangs up: the process reads the end of its input, can no longer write, and gets SIGHUP. With a CRI runtime, only a
/// process with a terminal gets the signal.
pub struct Process {
    /// Closing it (`shutdown`) ends the process's input.
    pub stdin: Option<Writer>,
    pub stdout: Option<Reader>,
    pub stderr: Option<Reader>,
    /// Changes the size of the terminal. Only processes with a terminal have it.
    pub resize: Option<mpsc::Sender<TerminalSize>>,
    /// Resolves to the exit code when the process has exited. There may still be output to read then.
    pub exit: BoxFuture<'static, Result<i32, RuntimeError>>,
}

/// What a command has written, and its exit code.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExecOutput {
    pub exit_code: i32,
    pub stdout: Vec<u8>,
    pub stderr: Vec<u8>,
}

impl Process {
    /// A process that has exited and ignores its input.
    pub(crate) fn exited(output: ExecOutput, options: StreamOptions) -> Process {
        Process {
            stdin: options.stdin.then(|| -> Writer { Box::pin(tokio::io::sink()) }),
            stdout: options.stdout.then(|| reader_of_bytes(output.stdout)),
            stderr: (options.stderr && !options.tty).then(|| reader_of_bytes(output.stderr)),
            resize: options.tty.then(|| mpsc::channel(1).0),
            exit: Box::pin(async move { Ok(output.exit_code) }),
        }
    }
}

fn reader_of_bytes(bytes: Vec<u8>) -> Reader {
    Box::pin(Cursor::new(bytes))
}

impl fmt::Debug for Process {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Process").finish_non_exhaustive()
    }
}
