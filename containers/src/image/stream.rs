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

/// 512 MiB, as in containerd.
const MAX_ZSTD_WINDOW_BITS: u32 = 29;

/// Decompresses gzip and zstd, which it recognises by their first bytes. Returns anything else unchanged.
pub(super) fn decompress<'a>(mut reader: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    // One read from the network may return fewer bytes than are needed here.
    let mut start = Vec::new();
    reader.by_ref().take(4).read_to_end(&mut start)?;
    let reader = BufReader::with_capacity(BUFFER_BYTES, io::Cursor::new(start.clone()).chain(reader));
    if start.starts_with(&[0x1f, 0x8b]) {
        return Ok(Box::new(BufReader::with_capacity(BUFFER_BYTES, flate2::bufread::MultiGzDecoder::new(reader))));
    }
    // pzstd starts with a skippable frame.
    if matches!(start[..], [0x28, 0xb5, 0x2f, 0xfd] | [0x50..=0x5f, 0x2a, 0x4d, 0x18]) {
        let mut decoder = zstd::stream::read::Decoder::with_buffer(reader)?;
        decoder.window_log_max(MAX_ZSTD_WINDOW_BITS)?;
        return Ok(Box::new(decoder));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zstd_may_start_with_a_skippable_frame() {
        let layer = [&[0x50, 0x2a, 0x4d, 0x18, 1, 0, 0, 0, 7][..], &zstd::encode_all(&b"layer"[..], 0).unwrap()].concat();
        assert_eq!(io::read_to_string(decompress(&layer[..]).unwrap()).unwrap(), "layer");
    }
}
