//! The connection to the kernel's network configuration, in the network namespace of this thread.

use std::io;

use rtnetlink::{Error, Handle};
use trireme_containers::network::NetworkError;

/// A netlink connection that is closed when this value is dropped.
pub struct Netlink {
    pub handle: Handle,
    task: tokio::task::JoinHandle<()>,
}

impl Netlink {
    pub fn open() -> Result<Netlink, NetworkError> {
        let (connection, handle, _) =
            rtnetlink::new_connection().map_err(|error: io::Error| NetworkError::io("cannot open netlink")(error))?;
        Ok(Netlink { handle, task: tokio::spawn(connection) })
    }
}

impl Drop for Netlink {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The error of a refused netlink request. `context` says what failed.
pub fn netlink(context: impl Into<String>) -> impl FnOnce(Error) -> NetworkError {
    let context = context.into();
    move |cause| NetworkError::Netlink { context, cause: Box::new(cause) }
}

/// Turns the errors in `harmless` into success, for requests that may be repeated.
pub fn ignore(harmless: &'static [i32]) -> impl FnOnce(Error) -> Result<(), Error> {
    move |error| match errno_of(&error) {
        Some(errno) if harmless.contains(&errno) => Ok(()),
        _ => Err(error),
    }
}

pub fn errno_of(error: &Error) -> Option<i32> {
    match error {
        Error::NetlinkError(message) => Some(-message.raw_code()),
        _ => None,
    }
}
