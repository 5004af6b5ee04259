//! The streams of a process over a WebSocket.

use std::{io, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::watch,
};

use super::{
    resize::publish_sizes,
    status::{Outcome, StatusFormat},
    streams::Streams,
};
use crate::streams::{
    StreamOptions, TerminalSize, Writer,
    connection::{self, Frame, Greeting},
    reader,
    websocket::{
        channels::{self, Codec},
        frames,
        messages::Messages,
    },
    writer::{Framing, StreamWriter},
};

// Stdin has the number 0, and the terminal's sizes 4.
const STDOUT: u32 = 1;
const STDERR: u32 = 2;
const STATUS: u32 = 3;

/// kubectl speaks version 5. Some releases, such as 1.32, start to read before they have opened their streams, and print an error
/// for a message that comes in between. They do not wait for the greeting, so they do not notice the delay.
const VERSION_5_GREETING_DELAY: Duration = Duration::from_millis(250);

pub(super) async fn serve<Stream, Running>(
    stream: Stream,
    codec: Codec,
    status: StatusFormat,
    options: StreamOptions,
    run: impl FnOnce(Streams) -> Running,
) -> io::Result<()>
where
    Stream: AsyncRead + AsyncWrite,
    Running: Future<Output = Outcome>,
{
    let (input, output, queue) = connection::split(stream, frames::ping());
    let (stdin_feed, stdin) = options.stdin.then(reader::channel).unzip();
    let (sizes_feed, sizes) = reader::channel();
    let feeds = vec![stdin_feed, None, None, None, Some(sizes_feed)];
    let receive = channels::receive(Messages::new(input, queue.clone()), codec, feeds);
    let writer = |wanted: bool, number| wanted.then(|| -> Writer { Box::pin(StreamWriter::new(number, codec, queue.clone())) });
    let (size_sender, size) = watch::channel(TerminalSize::default());
    let streams = Streams { stdin, stdout: writer(options.stdout, STDOUT), stderr: writer(options.stderr, STDERR), size };
    let work = async {
        let outcome = tokio::select! {
            outcome = run(streams) => outcome,
            never = publish_sizes(Some(sizes), size_sender) => match never {},
        };
        let status = status.encode(&outcome);
        if !status.is_empty() {
            // It fails only when the connection is closed. Then this future is dropped.
            let _ = queue.send(Frame::More(codec.data(STATUS, &status))).await;
        }
    };
    connection::run(receive, output.with_greeting(greeting(codec, options)), queue.clone(), frames::close(), work).await
}

/// An empty message, which tells the client that the connection is ready.
fn greeting(codec: Codec, options: StreamOptions) -> Greeting {
    let stream = if options.stdout {
        STDOUT
    } else if options.stderr {
        STDERR
    } else {
        STATUS
    };
    let delay = if codec == Codec::BinaryWithEnds { VERSION_5_GREETING_DELAY } else { Duration::ZERO };
    Greeting { frame: codec.data(stream, &[]), delay }
}
