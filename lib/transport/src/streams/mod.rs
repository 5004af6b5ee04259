//! Byte streams between a client such as kubectl and the processes and ports of pods.
//!
//! A client asks for them with an HTTP request that upgrades its connection. [`remote_command`] serves `exec` and `attach`,
//! [`port_forward`] the forwarding of ports; [`client`] is the other side, for the servers of container runtimes. Each works over
//! SPDY/3.1 and WebSocket ([`spdy`], [`websocket`]) and hides the difference. [`output`] sends a log to a web page, [`events`] a
//! watch. Nothing here knows pods.
//!
//! Every buffer has a limit: when one is full, its sender waits. A connection ends when its client has been silent for a minute
//! ([`connection`]).

pub mod client;
mod connection;
pub mod events;
pub mod output;
pub mod port_forward;
mod reader;
pub mod remote_command;
mod spdy;
pub mod upgrade;
mod websocket;
mod writer;

use std::{fmt, pin::Pin};

use tokio::io::{AsyncRead, AsyncWrite};

pub type Reader = Pin<Box<dyn AsyncRead + Send>>;
pub type Writer = Pin<Box<dyn AsyncWrite + Send>>;

/// A connection to a port of a pod.
pub struct Connection {
    pub reader: Reader,
    /// Closing it (`shutdown`) closes only this direction.
    pub writer: Writer,
}

impl fmt::Debug for Connection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Connection").finish_non_exhaustive()
    }
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct TerminalSize {
    // Kubernetes' clients write the capital letters.
    #[serde(alias = "Width")]
    pub width: u16,
    #[serde(alias = "Height")]
    pub height: u16,
}

/// The streams that a client wants of a process. With a terminal there is no `stderr`: the terminal carries both outputs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct StreamOptions {
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
    /// Whether a command gets a terminal. For an attachment: whether the container has one.
    pub tty: bool,
}
