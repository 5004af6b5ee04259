use tokio::sync::watch;

use crate::streams::{Reader, TerminalSize, Writer};

/// The client's side of a process.
pub struct Streams {
    /// What the client types. Its end is the end of the process's input.
    pub stdin: Option<Reader>,
    pub stdout: Option<Writer>,
    pub stderr: Option<Writer>,
    /// Changes whenever the client's terminal has another size.
    pub size: watch::Receiver<TerminalSize>,
}
