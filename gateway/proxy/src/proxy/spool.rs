//! The buffered body of a request. Its start is in a file without a name, and its end is in memory.

use std::{
    fs::File,
    io::{self, Write},
    os::unix::fs::FileExt,
    sync::Arc,
};

use bytes::Bytes;
use futures::{Stream, stream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::context::ProxyContext;

const CHUNK_BYTES: u64 = 64 * 1024;

#[derive(Default)]
pub struct Spool {
    file: Option<Arc<File>>,
    file_bytes: u64,
    tail: Vec<u8>,
    disk: Reservation,
    memory: Reservation,
}

/// A part of what all requests share.
#[derive(Default)]
struct Reservation(Option<OwnedSemaphorePermit>);

impl Reservation {
    fn grow(&mut self, free: &Arc<Semaphore>, bytes: usize) -> bool {
        let Some(more) = bytes.try_into().ok().and_then(|bytes| free.clone().try_acquire_many_owned(bytes).ok()) else {
            return false;
        };
        match &mut self.0 {
            Some(held) => held.merge(more),
            none => *none = Some(more),
        }
        true
    }
}

impl Spool {
    pub fn of_bytes(bytes: &[u8]) -> Spool {
        Spool { tail: bytes.to_vec(), ..Spool::default() }
    }

    pub fn bytes(&self) -> u64 {
        self.file_bytes + self.tail.len() as u64
    }

    /// Keeps at most `memory_bytes` in memory.
    pub async fn append(&mut self, data: &[u8], memory_bytes: u64, context: &ProxyContext) -> io::Result<()> {
        self.tail.extend_from_slice(data);
        if self.tail.len() as u64 <= memory_bytes && self.memory.grow(&context.free_buffer_memory, data.len()) {
            return Ok(());
        }
        if !self.disk.grow(&context.free_buffer_disk, self.tail.len()) {
            return Err(io::Error::other(format!(
                "all buffered bodies together have {} bytes",
                context.limits.buffer_disk_bytes
            )));
        }
        let tail = std::mem::take(&mut self.tail);
        self.file_bytes += tail.len() as u64;
        let file = self.file.take();
        let dir = context.dir.clone();
        let writing = trireme_system::spawn_blocking(move || {
            let file = file.map_or_else(|| tempfile::tempfile_in(dir).map(Arc::new), Ok)?;
            (&*file).write_all(&tail).map(|()| file)
        });
        self.file = Some(writing.await.map_err(io::Error::other)??);
        self.memory = Reservation::default();
        Ok(())
    }

    /// Each reader starts at the beginning.
    pub fn read(self: Arc<Self>) -> impl Stream<Item = io::Result<Bytes>> {
        stream::try_unfold((self, 0), |(spool, offset)| async move {
            let chunk = match spool.file.clone() {
                Some(file) if offset < spool.file_bytes => {
                    let mut chunk = vec![0; CHUNK_BYTES.min(spool.file_bytes - offset) as usize];
                    let reading = trireme_system::spawn_blocking(move || file.read_exact_at(&mut chunk, offset).map(|()| chunk));
                    reading.await.map_err(io::Error::other)??
                }
                _ if offset < spool.bytes() => spool.tail.clone(),
                _ => return Ok(None),
            };
            let next = offset + chunk.len() as u64;
            Ok(Some((Bytes::from(chunk), (spool, next))))
        })
    }
}
