//! gRPC over Unix sockets. The address of a socket has room for 107 bytes, so a socket is reached through a descriptor of its folder.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
};

use hyper_util::rt::TokioIo;
use tokio::net::{UnixListener, UnixStream};
use tokio_stream::wrappers::UnixListenerStream;
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;
use trireme_containers::files::{descriptor, remove_tree};

/// A short path to the socket. It is valid while the file is open.
fn short_path(socket: &Path) -> io::Result<(File, PathBuf)> {
    let (folder, name) = socket.parent().zip(socket.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    // With the slash, the call fails for a pipe instead of waiting for its writer.
    let folder = File::open(folder.join(""))?;
    let path = descriptor(&folder).join(name);
    Ok((folder, path))
}

/// # Errors
/// If nobody listens.
pub async fn connect(socket: &Path) -> io::Result<UnixStream> {
    let (_folder, path) = short_path(socket)?;
    UnixStream::connect(path).await
}

/// Connects at the first call, and again after the driver has restarted.
pub fn channel(socket: &Path) -> Channel {
    let socket = socket.to_owned();
    let connector = service_fn(move |_| {
        let socket = socket.clone();
        async move { connect(&socket).await.map(TokioIo::new) }
    });
    Endpoint::from_static("http://localhost").connect_with_connector_lazy(connector)
}

/// Replaces the socket of an earlier process.
///
/// # Errors
/// If the folder is missing or cannot be written.
pub fn listen(socket: &Path) -> io::Result<UnixListenerStream> {
    remove_tree(socket)?;
    let (_folder, path) = short_path(socket)?;
    UnixListener::bind(path).map(UnixListenerStream::new)
}
