//! The streams of a process over SPDY. The client opens one for each, and says in a header what it is for.

use std::{collections::HashMap, io, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::{mpsc, watch},
    time::timeout,
};

use super::{
    resize::publish_sizes,
    status::{Outcome, StatusFormat},
    streams::Streams,
};
use crate::streams::{
    StreamOptions, TerminalSize, Writer, connection,
    spdy::{
        connection::{Event, SpdyConnection, Stream, server_ping},
        frames::go_away,
    },
};

/// As in the kubelet.
const STREAM_CREATION_LIMIT: Duration = Duration::from_secs(30);

/// What the versions of the protocol differ in.
#[derive(Clone, Copy)]
pub(super) struct Version {
    pub status: StatusFormat,
    pub can_resize: bool,
}

pub(super) async fn serve<Running>(
    stream: impl AsyncRead + AsyncWrite,
    version: Version,
    options: StreamOptions,
    run: impl FnOnce(Streams) -> Running,
) -> io::Result<()>
where
    Running: Future<Output = Outcome>,
{
    let (input, output, queue) = connection::split(stream, server_ping());
    let wanted = [
        ("error", true),
        ("stdin", options.stdin),
        ("stdout", options.stdout),
        ("stderr", options.stderr),
        ("resize", options.tty && version.can_resize),
    ];
    let wanted: Vec<&str> = wanted.into_iter().filter(|(_, is_wanted)| *is_wanted).map(|(name, _)| name).collect();
    let (events, opened) = mpsc::channel(wanted.len());
    let receive = SpdyConnection::server(input, queue.clone(), events, |_| true).receive();
    let work = async {
        let Ok(Some(mut streams)) = timeout(STREAM_CREATION_LIMIT, wait_for(&wanted, opened)).await else {
            tracing::debug!("a client has not opened the streams that it asked for");
            return;
        };
        let ends: Vec<_> =
            ["stdin", "stdout", "stderr"].iter().filter_map(|name| Some(streams.get(*name)?.writer.end())).collect();
        let error = streams.remove("error").map(|stream| stream.writer.end());
        let mut output = |name| streams.remove(name).map(|stream| -> Writer { Box::pin(stream.writer) });
        let stdout = output("stdout");
        let stderr = output("stderr");
        let mut input = |name| streams.remove(name).map(|stream| stream.reader);
        let stdin = input("stdin");
        let sizes = input("resize");
        let (size_sender, size) = watch::channel(TerminalSize::default());
        let outcome = tokio::select! {
            outcome = run(Streams { stdin, stdout, stderr, size }) => outcome,
            never = publish_sizes(sizes, size_sender) => match never {},
        };
        for end in ends {
            end.finish(&queue, &[]).await;
        }
        if let Some(error) = error {
            error.finish(&queue, &version.status.encode(&outcome)).await;
        }
    };
    connection::run(receive, output, queue.clone(), go_away(), work).await
}

/// Waits until the client has opened all streams that it asked for. After that, it can open no more.
async fn wait_for(wanted: &[&str], mut opened: mpsc::Receiver<Event>) -> Option<HashMap<String, Stream>> {
    let mut streams = HashMap::new();
    while !wanted.iter().all(|name| streams.contains_key(*name)) {
        if let Event::Opened(stream) = opened.recv().await?
            && wanted.contains(&stream.headers.get("streamtype"))
        {
            streams.insert(stream.headers.get("streamtype").to_owned(), stream);
        }
    }
    Some(streams)
}
