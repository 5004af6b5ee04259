//! Joins two connections, so that each gets what the other sends.

use std::{io, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf, split},
    time::{sleep, timeout},
};

/// A TLS record has at most this size.
const BUFFER_BYTES: usize = 16 * 1024;
/// How long a connection may take to close after its work is done.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a slow client may take to read the output that is still in the kernel's buffers.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(600);
/// kubectl sends a ping every 5 seconds. A client that is silent for longer sends nothing that could reset its connection.
const CLIENT_IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// Passes bytes in both directions until one side ends its stream, then closes both. A side that only ended its own direction
/// does not keep the other one open, as in Kubernetes' proxies.
///
/// # Errors
/// When a connection fails.
pub async fn splice(client: impl AsyncRead + AsyncWrite, server: impl AsyncRead + AsyncWrite) -> io::Result<()> {
    let (mut from_client, mut to_client) = split(client);
    let (mut from_server, mut to_server) = split(server);
    let copied = tokio::select! {
        copied = copy(&mut from_client, &mut to_server) => copied,
        copied = copy(&mut from_server, &mut to_client) => copied,
    };
    let _ = tokio::join!(
        timeout(DRAIN_TIMEOUT, close(from_client, to_client)),
        timeout(CLOSE_TIMEOUT, close(from_server, to_server))
    );
    copied
}

/// Bytes that arrive at a closed socket reset the connection, and the peer loses what it has not read yet. So this reads on until the
/// peer has closed the connection too, or is idle.
async fn close<Stream: AsyncRead + AsyncWrite>(mut from: ReadHalf<Stream>, mut to: WriteHalf<Stream>) {
    let discard = async {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let Ok(Ok(1..)) = timeout(CLIENT_IDLE_TIMEOUT, from.read(&mut buffer)).await {}
    };
    let _ = tokio::join!(to.shutdown(), discard);
}

async fn copy<From: AsyncRead, To: AsyncWrite>(from: &mut ReadHalf<From>, to: &mut WriteHalf<To>) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let length = from.read(&mut buffer).await?;
        if length == 0 {
            return Ok(());
        }
        let write = async {
            to.write_all(&buffer[..length]).await?;
            // TLS may otherwise keep the end of a message.
            to.flush().await
        };
        if let Err(error) = write.await {
            // The peer has closed the connection. The other direction may still pass on what it sent before.
            sleep(CLOSE_TIMEOUT).await;
            return Err(error);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    #[tokio::test]
    async fn both_sides_are_closed_when_one_ends() {
        let (mut client, left) = duplex(64);
        let (right, mut server) = duplex(64);
        let spliced = tokio::spawn(splice(left, right));
        let long = vec![7; 100_000];
        let sent = long.clone();
        let sending = tokio::spawn(async move {
            client.write_all(&sent).await.unwrap();
            client
        });
        let mut received = vec![0; long.len()];
        server.read_exact(&mut received).await.unwrap();
        assert_eq!(received, long);
        let mut client = sending.await.unwrap();
        server.write_all(b"last words").await.unwrap();
        drop(server);
        let mut end = String::new();
        client.read_to_string(&mut end).await.unwrap();
        assert_eq!(end, "last words");
        drop(client);
        spliced.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn a_client_that_still_sends_gets_the_end_of_the_output() {
        let (client, left) = duplex(64);
        let (right, mut server) = duplex(64);
        let spliced = tokio::spawn(splice(left, right));
        let (mut output, mut input) = split(client);
        let sending = tokio::spawn(async move {
            input.write_all(&[7; 100_000]).await?;
            input.shutdown().await
        });
        server.write_all(b"last words").await.unwrap();
        drop(server);
        let mut end = String::new();
        output.read_to_string(&mut end).await.unwrap();
        assert_eq!(end, "last words");
        sending.await.unwrap().expect("everything is read, or a socket would be reset");
        spliced.await.unwrap().unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn the_connection_of_a_slow_client_stays_open_while_it_sends_pings() {
        let (mut client, left) = duplex(64);
        let (right, server) = duplex(64);
        let spliced = tokio::spawn(splice(left, right));
        drop(server);
        for _ in 0..20 {
            sleep(Duration::from_secs(5)).await;
            client.write_all(b"ping").await.expect("a socket would be reset");
        }
        timeout(Duration::from_secs(60), spliced).await.expect("a silent client is not waited for").unwrap().unwrap();
    }
}
