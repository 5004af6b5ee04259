//! Blocks of compressed headers. All blocks of one direction are one zlib stream.

use std::io;

use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};

use super::{
    dictionary::DICTIONARY,
    frames::{invalid, take_u32},
};

/// All headers of a stream after decompression. Kubernetes' clients send about 100 bytes.
const MAX_HEADER_BYTES: usize = 16 * 1024;

/// The headers of a stream, with names in lower case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::streams) struct Headers(Vec<(String, String)>);

impl Headers {
    pub fn new(headers: &[(&str, &str)]) -> Headers {
        Headers(headers.iter().map(|(name, value)| (name.to_ascii_lowercase(), (*value).to_owned())).collect())
    }

    /// The value of a header, empty if there is none. `name` is in lower case.
    pub fn get(&self, name: &str) -> &str {
        self.0.iter().find(|(own, _)| own == name).map_or("", |(_, value)| value)
    }

    fn parse(mut block: &[u8]) -> io::Result<Headers> {
        let text = |block: &mut &[u8]| {
            let length = take_u32(block)? as usize;
            let (text, rest) = block.split_at_checked(length).ok_or_else(|| invalid("a header is longer than its block"))?;
            *block = rest;
            Ok::<_, io::Error>(String::from_utf8_lossy(text).into_owned())
        };
        let mut headers = Vec::new();
        for _ in 0..take_u32(&mut block)? {
            headers.push((text(&mut block)?.to_ascii_lowercase(), text(&mut block)?));
        }
        Ok(Headers(headers))
    }

    fn encode(&self) -> Vec<u8> {
        let mut block = (self.0.len() as u32).to_be_bytes().to_vec();
        for text in self.0.iter().flat_map(|(name, value)| [name, value]) {
            block.extend_from_slice(&(text.len() as u32).to_be_bytes());
            block.extend_from_slice(text.as_bytes());
        }
        block
    }
}

pub(super) struct Decoder(Decompress);

impl Decoder {
    pub fn new() -> Decoder {
        Decoder(Decompress::new(true))
    }

    /// After an error, later blocks cannot be decoded.
    pub fn decode(&mut self, mut block: &[u8]) -> io::Result<Headers> {
        let mut headers = Vec::with_capacity(MAX_HEADER_BYTES);
        loop {
            let before = self.0.total_in();
            let result = self.0.decompress_vec(block, &mut headers, FlushDecompress::Sync);
            block = &block[(self.0.total_in() - before) as usize..];
            match result {
                Err(error) if error.needs_dictionary().is_some() => drop(self.0.set_dictionary(&DICTIONARY)?),
                Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidData, error)),
                Ok(_) if headers.len() == MAX_HEADER_BYTES => return Err(invalid("the headers of a SPDY stream are too long")),
                Ok(Status::StreamEnd) => return Err(invalid("the client ended the compression of SPDY headers")),
                Ok(_) if block.is_empty() => return Headers::parse(&headers),
                Ok(Status::BufError) => return Err(invalid("SPDY headers cannot be decompressed")),
                Ok(Status::Ok) => {}
            }
        }
    }
}

pub(super) struct Encoder(Compress);

impl Encoder {
    pub fn new() -> Encoder {
        let mut compress = Compress::new(Compression::default(), true);
        compress.set_dictionary(&DICTIONARY).expect("a new stream takes a dictionary");
        Encoder(compress)
    }

    pub fn encode(&mut self, headers: &Headers) -> Vec<u8> {
        let headers = headers.encode();
        // Compression adds at most a few bytes to each 16 KiB, and the flush 6.
        let mut block = Vec::with_capacity(headers.len() + headers.len() / 1000 + 64);
        self.0.compress_vec(&headers, &mut block, FlushCompress::Sync).expect("the stream accepts data until it is finished");
        block
    }
}
