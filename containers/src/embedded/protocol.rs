//! The protocol between the agent and a pod's shim: one request for each connection, as JSON after its length in four bytes (big
//! endian). [`Request::Watch`] keeps its connection open and gets a [`Response::Changed`] at each change.
//!
//! The streams of processes are descriptors (`SCM_PRIVILEGES` in unix(7)) that come with a response. So their bytes do not pass
//! through this protocol, and the shim does not copy them.

use std::io::{self, Write};

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::runtime::StreamOptions;

/// The kernel accepts command lines of up to 2 MiB.
pub const MAX_MESSAGE_BYTES: usize = 8 << 20;
/// The largest number of descriptors that come with a response.
pub const MAX_DESCRIPTORS: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    Ping,
    /// Creates and starts the container. Its record must be on disk.
    Start {
        id: String,
    },
    /// Sends a signal to the container's first process.
    Signal {
        id: String,
        signal: i32,
    },
    /// Kills every process of the container.
    Kill {
        id: String,
    },
    /// The response comes when the container has exited.
    Wait {
        id: String,
    },
    /// Starts a command in a container. The responses are [`Response::Started`] and then, when the command has exited,
    /// [`Response::Exited`] or [`Response::TimedOut`].
    Exec {
        id: String,
        command: Vec<String>,
        options: StreamOptions,
        /// The command is killed after this time.
        timeout_ms: Option<u64>,
    },
    /// Connects to a container's streams. The responses are [`Response::Started`] and then, when the container has exited,
    /// [`Response::Done`]. The client ends its input by closing its direction of the connection.
    Attach {
        id: String,
        options: StreamOptions,
    },
    /// Asks for unconnected TCP sockets in the pod's network namespace. They come with [`Response::Done`]: one for IPv4, and one
    /// for IPv6 if the kernel has it.
    Sockets,
    ReopenLog {
        id: String,
    },
    Watch,
    /// Kills all containers and ends the shim. The response comes when the containers have exited.
    Shutdown,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    Done,
    /// The container does not exist or does not run.
    NotRunning,
    Failed {
        message: String,
    },
    /// The response has a descriptor for each of these streams, in this order.
    Started {
        streams: Vec<StreamKind>,
    },
    Exited {
        exit_code: i32,
    },
    TimedOut,
    Changed,
}

/// What a descriptor is to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamKind {
    /// The client writes the process's input to it.
    Stdin,
    /// The client reads from it.
    Stdout,
    Stderr,
    /// The client sets the terminal's size with it.
    Terminal,
}

/// Encodes a message with its length in front.
pub fn frame<T: Serialize>(message: &T) -> io::Result<Vec<u8>> {
    let body = serde_json::to_vec(message)?;
    let length = u32::try_from(body.len()).map_err(io::Error::other)?;
    let mut frame = length.to_be_bytes().to_vec();
    frame.extend_from_slice(&body);
    Ok(frame)
}

/// Decodes the message at the start of the buffer. Returns `None` if it is incomplete.
pub fn unframe<T: DeserializeOwned>(buffer: &[u8]) -> io::Result<Option<T>> {
    let Some((length, rest)) = buffer.split_first_chunk::<4>() else { return Ok(None) };
    let length = u32::from_be_bytes(*length) as usize;
    if length > MAX_MESSAGE_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("a message of {length} bytes is too large")));
    }
    match rest.get(..length) {
        Some(body) => Ok(Some(serde_json::from_slice(body)?)),
        None => Ok(None),
    }
}

pub fn send<T: Serialize>(stream: &mut impl Write, message: &T) -> io::Result<()> {
    stream.write_all(&frame(message)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_message_is_not_decoded() {
        let request = Request::Exec {
            id: "c".to_owned(),
            command: vec!["ls".to_owned()],
            options: StreamOptions::default(),
            timeout_ms: Some(5),
        };
        let frame = frame(&request).unwrap();
        for cut in 0..frame.len() {
            assert_eq!(unframe::<Request>(&frame[..cut]).unwrap(), None);
        }
        assert_eq!(unframe::<Request>(&frame).unwrap(), Some(request));
    }

    #[test]
    fn a_message_that_is_too_long_is_refused() {
        assert!(matches!(unframe::<Request>(&[0xff; 8]), Err(error) if error.kind() == io::ErrorKind::InvalidData));
    }
}
