//! The body of an HTML page with rewritten links. It may be compressed.

use std::io::{self, Write};

use bytes::Bytes;
use flate2::{
    Compression,
    write::{DeflateDecoder, DeflateEncoder, GzEncoder, MultiGzDecoder},
};
use futures::stream::try_unfold;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};

use super::{html::LinkRewriter, links::Links};
use crate::{
    http::body::{BodyError, ResponseBody},
    limits::work_pool::HEAVY_BYTES,
};

/// How much of a page is rewritten at once.
const PLAIN_CHUNK_BYTES: usize = HEAVY_BYTES;
/// How much of a compressed page is unpacked at once. The content is at most 1032 times as large (the limit of deflate).
const COMPRESSED_CHUNK_BYTES: usize = HEAVY_BYTES / 1100;

/// How a page is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Plain,
    Gzip,
    Deflate,
}

impl Encoding {
    /// Parses a `Content-Encoding` header. `None` for an encoding whose pages cannot be changed.
    pub fn parse(header: &str) -> Option<Self> {
        match header {
            "" => Some(Self::Plain),
            "gzip" => Some(Self::Gzip),
            "deflate" => Some(Self::Deflate),
            _ => None,
        }
    }
}

/// Compresses or unpacks what is written to it.
trait Coder: Write + Send {
    fn finish(&mut self) -> io::Result<()>;
    fn output(&mut self) -> &mut Vec<u8>;
}

macro_rules! coders {
    ($($coder:ident),*) => {
        $(impl Coder for $coder<Vec<u8>> {
            fn finish(&mut self) -> io::Result<()> {
                self.try_finish()
            }

            fn output(&mut self) -> &mut Vec<u8> {
                self.get_mut()
            }
        })*
    };
}

coders!(MultiGzDecoder, GzEncoder, DeflateDecoder, DeflateEncoder);

/// Text that is not compressed.
impl Coder for Vec<u8> {
    fn finish(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn output(&mut self) -> &mut Vec<u8> {
        self
    }
}

/// How much of the output of a coder is wanted now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Output {
    /// As much as compresses well.
    Some,
    /// Everything that was written.
    All,
    /// Everything, and the end of the stream.
    Last,
}

fn code(coder: &mut dyn Coder, input: &[u8], wanted: Output) -> io::Result<Vec<u8>> {
    coder.write_all(input)?;
    match wanted {
        Output::Some => {}
        Output::All => coder.flush()?,
        Output::Last => coder.finish()?,
    }
    Ok(std::mem::take(coder.output()))
}

/// Rewrites the links of a page, chunk by chunk.
struct Page {
    body: ResponseBody,
    /// What has been received but not processed.
    received: Bytes,
    unpacker: Box<dyn Coder>,
    rewriter: LinkRewriter,
    packer: Box<dyn Coder>,
    chunk_bytes: usize,
    has_ended: bool,
}

/// The page with the links for the client.
pub fn with_links(body: ResponseBody, encoding: Encoding, links: Links) -> ResponseBody {
    let level = Compression::default();
    let (unpacker, packer, chunk_bytes): (Box<dyn Coder>, Box<dyn Coder>, usize) = match encoding {
        Encoding::Plain => (Box::new(Vec::new()), Box::new(Vec::new()), PLAIN_CHUNK_BYTES),
        Encoding::Gzip => {
            (Box::new(MultiGzDecoder::new(Vec::new())), Box::new(GzEncoder::new(Vec::new(), level)), COMPRESSED_CHUNK_BYTES)
        }
        Encoding::Deflate => {
            (Box::new(DeflateDecoder::new(Vec::new())), Box::new(DeflateEncoder::new(Vec::new(), level)), COMPRESSED_CHUNK_BYTES)
        }
    };
    let rewriter = LinkRewriter::new(links);
    let page = Page { body, received: Bytes::new(), unpacker, rewriter, packer, chunk_bytes, has_ended: false };
    let chunks = try_unfold(page, |mut page| async move { Ok(page.next().await?.map(|chunk| (Frame::data(chunk), page))) });
    StreamBody::new(chunks).boxed_unsync()
}

impl Page {
    async fn next(&mut self) -> Result<Option<Bytes>, BodyError> {
        while !self.has_ended {
            if self.received.is_empty() {
                match self.body.frame().await {
                    Some(frame) => self.received = frame?.into_data().unwrap_or_default(),
                    None => self.has_ended = true,
                }
            }
            let chunk = self.process().map_err(BodyError::new)?;
            if !chunk.is_empty() {
                return Ok(Some(chunk.into()));
            }
            // A page can be unpacked for long without a result.
            tokio::task::yield_now().await;
        }
        Ok(None)
    }

    fn process(&mut self) -> io::Result<Vec<u8>> {
        let chunk = self.received.split_to(self.received.len().min(self.chunk_bytes));
        let wanted = if self.has_ended { Output::Last } else { Output::All };
        let html = code(self.unpacker.as_mut(), &chunk, wanted)?;
        let mut rewritten = Vec::new();
        self.rewriter.write(&html, &mut rewritten);
        if self.has_ended {
            self.rewriter.finish(&mut rewritten);
        }
        // What arrived together is sent together. It may be all that comes for a while.
        let wanted = if self.received.is_empty() { wanted } else { Output::Some };
        code(self.packer.as_mut(), &rewritten, wanted)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::{DeflateDecoder as ReadDeflate, MultiGzDecoder as ReadGzip};

    use super::*;
    use crate::http::body::stream;

    async fn rewritten(page: Vec<u8>, encoding: Encoding) -> Vec<u8> {
        let links = Links { prefix: "/P".into(), client_host: "c".into(), server_host: "s".into() };
        let chunks: Vec<Bytes> = page.chunks(700).map(Bytes::copy_from_slice).collect();
        let body = with_links(stream(futures::stream::iter(chunks)), encoding, links);
        body.collect().await.expect("a page").to_bytes().to_vec()
    }

    #[tokio::test]
    async fn compressed_pages_stay_compressed() {
        let page = "<a href=/a>text</a>\n".repeat(10_000);
        let expected = page.replace("/a>t", "/P/a>t");
        assert!(rewritten(page.clone().into(), Encoding::Plain).await == expected.as_bytes());

        let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
        gzip.write_all(page.as_bytes()).expect("memory");
        let packed = rewritten(gzip.finish().expect("memory"), Encoding::Gzip).await;
        let mut text = String::new();
        ReadGzip::new(packed.as_slice()).read_to_string(&mut text).expect("gzip");
        assert!(text == expected && packed.len() < page.len() / 10);

        let mut deflate = DeflateEncoder::new(Vec::new(), Compression::fast());
        deflate.write_all(page.as_bytes()).expect("memory");
        let packed = rewritten(deflate.finish().expect("memory"), Encoding::Deflate).await;
        text.clear();
        ReadDeflate::new(packed.as_slice()).read_to_string(&mut text).expect("deflate");
        assert!(text == expected);
    }

    #[test]
    fn no_chunk_of_a_page_is_heavy_work() {
        let mut gzip = GzEncoder::new(Vec::new(), Compression::best());
        gzip.write_all(&vec![b' '; 1024 * 1024]).expect("memory");
        let packed = gzip.finish().expect("memory");
        let mut unpacker = MultiGzDecoder::new(Vec::new());
        let mut unpack = |chunk| code(&mut unpacker, chunk, Output::All).expect("gzip").len();
        let lengths: Vec<usize> = packed.chunks(COMPRESSED_CHUNK_BYTES).map(&mut unpack).collect();
        assert_eq!(lengths.iter().sum::<usize>(), 1024 * 1024);
        assert!(lengths.iter().all(|length| *length <= HEAVY_BYTES), "{lengths:?}");
    }

    #[tokio::test]
    async fn a_page_that_is_not_compressed_as_it_says_ends_with_an_error() {
        let links = Links { prefix: String::new(), client_host: String::new(), server_host: String::new() };
        let body = stream(futures::stream::iter([Bytes::from_static(b"<html> is not gzip")]));
        assert!(with_links(body, Encoding::Gzip, links).collect().await.is_err());
    }
}
