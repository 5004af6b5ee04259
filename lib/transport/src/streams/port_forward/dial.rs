//! How a forwarded connection reaches its port.

use std::{fmt, io, sync::Arc};

use crate::streams::{Connection, Reader, Writer};

/// Connects to a port of the pod.
pub trait Dial: Send + Sync + 'static {
    /// The user sees its text.
    type Error: fmt::Display;

    fn dial(&self, port: u16) -> impl Future<Output = Result<Connection, Self::Error>> + Send;
}

/// Why a connection was not forwarded to its end.
pub(super) enum ForwardError {
    /// The port cannot be reached, with a text for the user.
    Unreachable(String),
    Broken,
}

impl ForwardError {
    pub fn new(port: u16, error: &io::Error) -> ForwardError {
        match error.kind() {
            // A connection through another server may learn this only after it was opened.
            io::ErrorKind::ConnectionRefused => ForwardError::Unreachable(message(port, error)),
            _ => ForwardError::Broken,
        }
    }
}

fn message(port: u16, error: impl fmt::Display) -> String {
    format!("error forwarding port {port} to pod: {error}")
}

pub(super) async fn connect(dial: Arc<impl Dial>, port: u16) -> Result<Connection, ForwardError> {
    dial.dial(port).await.map_err(|error| ForwardError::Unreachable(message(port, error)))
}

/// Passes on what the client sends. It is no error if the pod stops reading: its response, such as a refusal, must still reach
/// the client.
pub(super) async fn send_to_pod(mut client: Reader, pod: &mut Writer) {
    let _ = tokio::io::copy(&mut client, pod).await;
}
