//! The wire format of the node feed: one stream with all objects that every node follows (`docs/decisions/026`).
//!
//! A frame is one byte for its type, a revision of eight bytes, a length of four bytes, and that many bytes of payload. Numbers are
//! big-endian. The payload of a batch is a JSON array of rows, compressed with DEFLATE.

use std::io::{self, Read};

use bytes::{BufMut, Bytes};
use flate2::{Compression, bufread::DeflateDecoder, write::DeflateEncoder};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt};

pub const PATH: &str = "/trireme/v1/feed";
/// The query parameter with the reader's position. Without it, the feed starts with all objects.
pub const AFTER: &str = "after";

const RESTART: u8 = 1;
const BATCH: u8 = 2;
const COMPLETE: u8 = 3;

/// The newest state of one object.
#[derive(Debug, Serialize, Deserialize)]
pub struct Row {
    /// When the object got this projection, or was deleted.
    pub revision: u64,
    /// The plural of its kind.
    pub resource: String,
    /// `default/web`, or `node-1`.
    pub path: String,
    /// The JSON of the fields that nodes need. `None` if the object was deleted.
    pub projection: Option<String>,
}

/// Rows in the order of their revisions. The rows of one revision are all in one batch.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The revision of the last row.
    pub revision: u64,
    compressed: Bytes,
}

impl Batch {
    pub fn of(rows: &[&Row]) -> Self {
        let json = serde_json::to_vec(rows).unwrap_or_default();
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
        // Rows always have a JSON form, and writes to memory cannot fail.
        let compressed = io::Write::write_all(&mut encoder, &json).and_then(|()| encoder.finish()).unwrap_or_default();
        Self { revision: rows.last().map_or(0, |row| row.revision), compressed: compressed.into() }
    }

    /// # Errors
    /// When the payload is malformed.
    pub fn rows(&self) -> io::Result<Vec<Row>> {
        let mut json = Vec::new();
        DeflateDecoder::new(&self.compressed[..]).read_to_end(&mut json)?;
        Ok(serde_json::from_slice(&json)?)
    }
}

#[derive(Clone, Debug)]
pub enum Frame {
    /// All objects follow, up to `Complete`. Until then, a batch may contain outdated rows.
    Restart,
    Batch(Batch),
    /// The batches since `Restart` add up to all objects at this revision.
    Complete(u64),
}

impl Frame {
    pub fn encode(&self) -> Bytes {
        let (tag, revision, payload) = match self {
            Self::Restart => (RESTART, 0, &[][..]),
            Self::Batch(batch) => (BATCH, batch.revision, &batch.compressed[..]),
            Self::Complete(revision) => (COMPLETE, *revision, &[][..]),
        };
        let mut frame = vec![tag];
        frame.put_u64(revision);
        frame.put_u32(u32::try_from(payload.len()).unwrap_or(u32::MAX));
        [&frame[..], payload].concat().into()
    }

    /// # Errors
    /// [`io::ErrorKind::UnexpectedEof`] at the end of the stream. Other errors when it is broken or malformed.
    pub async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let tag = stream.read_u8().await?;
        let revision = stream.read_u64().await?;
        let length = stream.read_u32().await?;
        let mut payload = vec![0; length as usize];
        stream.read_exact(&mut payload).await?;
        match tag {
            RESTART => Ok(Self::Restart),
            BATCH => Ok(Self::Batch(Batch { revision, compressed: payload.into() })),
            COMPLETE => Ok(Self::Complete(revision)),
            _ => Err(io::Error::new(io::ErrorKind::InvalidData, format!("unknown frame type {tag}"))),
        }
    }
}
