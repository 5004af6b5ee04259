//! The next bytes of a streamed body. Small parts are joined, because each chunk costs a frame and often a system call. Large
//! parts stay shared with the cache, so that slow clients do not each hold a copy.

use std::collections::VecDeque;

use bytes::Bytes;

const SHARED_MINIMUM_BYTES: usize = 16 * 1024;

#[derive(Default)]
pub struct Chunker {
    complete: VecDeque<Bytes>,
    open: Vec<u8>,
    size_bytes: usize,
}

impl Chunker {
    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    pub fn reserve(&mut self, size_bytes: usize) {
        self.open.reserve(size_bytes);
    }

    pub fn copy(&mut self, part: &[u8]) {
        self.size_bytes += part.len();
        self.open.extend_from_slice(part);
    }

    pub fn push(&mut self, part: &Bytes) {
        if part.len() < SHARED_MINIMUM_BYTES {
            return self.copy(part);
        }
        self.close();
        self.size_bytes += part.len();
        self.complete.push_back(part.clone());
    }

    pub fn pop(&mut self) -> Option<Bytes> {
        self.close();
        self.complete.pop_front().inspect(|chunk| self.size_bytes -= chunk.len())
    }

    fn close(&mut self) {
        if !self.open.is_empty() {
            self.complete.push_back(std::mem::take(&mut self.open).into());
        }
    }
}
