//! Data of one stream on its way from the connection to its reader.

use std::io;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::io::StreamReader;

use super::Reader;

/// The data that the connection takes from a client in one piece.
pub(super) const MAX_PART_BYTES: usize = 16 * 1024;
/// With [`MAX_PART_BYTES`], this limits the memory for each stream. When a reader is that far behind, its connection waits.
const MAX_QUEUED_PARTS: usize = 4;

/// Dropping it ends the stream. Sending fails when the reader is dropped.
pub(super) type Feed = mpsc::Sender<io::Result<Bytes>>;

pub(super) fn channel() -> (Feed, Reader) {
    let (feed, parts) = mpsc::channel(MAX_QUEUED_PARTS);
    (feed, Box::pin(StreamReader::new(ReceiverStream::new(parts))))
}
