//! Readers for image layers: digest, decompression and padding.

use std::io::{self, BufReader, Read};

use ring::digest::{Context, SHA256, digest};

const BUFFER_BYTES: usize = 128 << 10;

/// Computes the digest of what is read through it.
pub(super) struct HashingReader<R> {
    inner: R,
    hasher: Context,
}

impl<R: Read> HashingReader<R> {
    pub fn new(inner: R) -> HashingReader<R> {
        HashingReader { inner, hasher: Context::new(&SHA256) }
    }

    /// `sha256:…` of everything read so far.
    pub fn digest(self) -> String {
        format_digest(self.hasher.finish().as_ref())
    }
}

impl<R: Read> Read for HashingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.hasher.update(&buffer[..count]);
        Ok(count)
    }
}

/// `sha256:…` of the bytes.
pub(super) fn digest_of(bytes: &[u8]) -> String {
    format_digest(digest(&SHA256, bytes).as_ref())
}

pub(super) fn format_digest(hash: &[u8]) -> String {
    let mut text = String::from("sha256:");
    for byte in hash {
        text.push_str(&format!("{byte:02x}"));
    }
    text
}

/// Decompresses gzip and zstd, which it recognises by their first bytes. Returns anything else unchanged.
pub(super) fn decompress<'a>(mut reader: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    // One read from the network may return fewer bytes than are needed here.
    let mut start = Vec::new();
    reader.by_ref().take(4).read_to_end(&mut start)?;
    let reader = BufReader::with_capacity(BUFFER_BYTES, io::Cursor::new(start.clone()).chain(reader));
    if start.starts_with(&[0x1f, 0x8b]) {
        return Ok(Box::new(BufReader::with_capacity(BUFFER_BYTES, flate2::bufread::MultiGzDecoder::new(reader))));
    }
    if start.starts_with(&[0x28, 0xb5, 0x2f, 0xfd]) {
        return Ok(Box::new(zstd::stream::read::Decoder::with_buffer(reader)?));
    }
    Ok(Box::new(reader))
}

/// Pads a tar archive to whole blocks. Some programs leave out the zeros after the last file, and other readers accept that.
pub(super) struct TarPadding<R> {
    archive: R,
    /// How many bytes of the last block have been read.
    filled: usize,
}

pub(super) const TAR_BLOCK_BYTES: usize = 512;

impl<R> TarPadding<R> {
    pub fn new(archive: R) -> Self {
        Self { archive, filled: 0 }
    }
}

impl<R: Read> Read for TarPadding<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut count = self.archive.read(buffer)?;
        if count == 0 && self.filled > 0 {
            count = buffer.len().min(TAR_BLOCK_BYTES - self.filled);
            buffer[..count].fill(0);
        }
        self.filled = (self.filled + count) % TAR_BLOCK_BYTES;
        Ok(count)
    }
}
