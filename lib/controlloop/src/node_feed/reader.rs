//! Reads the frames of the node feed, and resumes it after every interruption.

use std::{io, pin::Pin, time::Duration};

use http::Request;
use kube::Client;
use tokio::{
    io::AsyncRead,
    time::{Instant, sleep, timeout_at},
};
use tokio_util::compat::FuturesAsyncReadCompatExt;
use trireme_transport::node_feed::{AFTER, Frame, PATH};

use crate::retry::Retry;

/// A stream is opened again after this time at the latest, so that it moves to the client's current master.
const LONGEST_STREAM: Duration = Duration::from_secs(290);

/// The master is of a release without the feed, or does not let this client read it.
#[derive(Debug)]
pub struct Refused;

struct OpenStream {
    frames: Pin<Box<dyn AsyncRead + Send>>,
    ends_at: Instant,
}

pub struct FeedReader {
    client: Client,
    retry: Retry,
    stream: Option<OpenStream>,
    /// The revision to resume after. `None` until all objects have come.
    position: Option<u64>,
}

impl FeedReader {
    pub fn new(client: Client, retry: Retry) -> Self {
        Self { client, retry, stream: None, position: None }
    }

    /// Errors are logged and retried.
    ///
    /// # Errors
    /// After a refusal, the next frame is [`Frame::Restart`].
    pub async fn next(&mut self) -> Result<Frame, Refused> {
        loop {
            match self.read().await {
                Ok(Some(frame)) => {
                    self.position = match &frame {
                        Frame::Restart => None,
                        Frame::Batch(batch) => self.position.map(|_| batch.revision),
                        Frame::Complete(revision) => Some(*revision),
                    };
                    return Ok(frame);
                }
                Ok(None) => {}
                Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => {
                    self.restart();
                    return Err(Refused);
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to read the node feed; retrying");
                    sleep(self.retry.next().unwrap_or_default()).await;
                }
            }
        }
    }

    /// Asks for all objects again.
    pub fn restart(&mut self) {
        (self.stream, self.position) = (None, None);
    }

    /// `None` when the stream has had its time.
    async fn read(&mut self) -> kube::Result<Option<Frame>> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => self.open().await?,
        };
        let Ok(frame) = timeout_at(stream.ends_at, Frame::read(&mut stream.frames)).await else { return Ok(None) };
        let frame = match frame {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            frame => frame.map_err(kube::Error::ReadEvents)?,
        };
        self.stream = Some(stream);
        Ok(Some(frame))
    }

    async fn open(&mut self) -> kube::Result<OpenStream> {
        let request = Request::get(format!("{PATH}?{AFTER}={}", self.position.unwrap_or(0))).body(Vec::new());
        let frames = self.client.request_stream(request.map_err(kube::Error::HttpError)?).await?;
        self.retry.reset();
        Ok(OpenStream { frames: Box::pin(frames.compat()), ends_at: Instant::now() + self.retry.jitter.up_to(LONGEST_STREAM) })
    }
}
