//! Reads an HTTP/1 response as leniently as Go's client.

use std::io;

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};

use crate::{
    go_text::{quote, system_error},
    probe::MAX_OUTPUT_BYTES,
};

/// For the headers of a response and of the interim responses before it.
const MAX_HEAD_BYTES: usize = 1 << 20;
const MAX_CHUNK_LINE_BYTES: usize = 4096;

type Stream = BufReader<Box<dyn AsyncRead + Unpin + Send>>;

/// Why a response cannot be read. The messages are those that Go's client gives the kubelet.
#[derive(Debug, thiserror::Error)]
pub enum ResponseError {
    /// The server closed the connection without sending anything.
    #[error("EOF")]
    Closed,
    #[error("unexpected EOF")]
    Truncated,
    #[error("read: {}", system_error(.0))]
    Read(io::Error),
    #[error("net/http: server response headers exceeded {MAX_HEAD_BYTES} bytes")]
    HeadTooLarge,
    #[error("net/http: HTTP/1.x transport connection broken: {0}")]
    InvalidHead(InvalidHead),
}

#[derive(Debug, thiserror::Error)]
pub enum InvalidHead {
    #[error("malformed HTTP response {}", quote(.first_line))]
    Malformed { first_line: String },
    #[error("unsupported transfer encoding: {}", quote(.coding))]
    TransferEncoding { coding: String },
    #[error("bad Content-Length {}", quote(.length))]
    ContentLength { length: String },
}

/// A response whose body has not been read yet.
pub struct Response {
    pub status: u16,
    location: Option<String>,
    framing: Framing,
    stream: Stream,
}

/// How the end of the body is marked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Framing {
    Length(usize),
    Chunked,
    UntilClose,
}

impl Response {
    pub(super) async fn read(stream: Box<dyn AsyncRead + Unpin + Send>) -> Result<Self, ResponseError> {
        let mut response = Self { status: 0, location: None, framing: Framing::UntilClose, stream: BufReader::new(stream) };
        let mut left_bytes = MAX_HEAD_BYTES;
        loop {
            let head = read_head(&mut response.stream, &mut left_bytes).await?;
            response.parse(&head).map_err(ResponseError::InvalidHead)?;
            if !matches!(response.status, 100 | 102..200) {
                return Ok(response);
            }
        }
    }

    fn parse(&mut self, head: &[u8]) -> Result<(), InvalidHead> {
        let mut headers = vec![httparse::EMPTY_HEADER; head.split(|byte| *byte == b'\n').count()];
        let mut parsed = httparse::Response::new(&mut headers);
        let result = httparse::ParserConfig::default()
            .allow_multiple_spaces_in_response_status_delimiters(true)
            .allow_spaces_after_header_name_in_responses(true)
            .allow_obsolete_multiline_headers_in_responses(true)
            .ignore_invalid_headers_in_responses(true)
            .parse_response(&mut parsed, head);
        let (Ok(httparse::Status::Complete(_)), Some(status)) = (result, parsed.code) else {
            let first_line: String = String::from_utf8_lossy(head).lines().take(1).flat_map(str::chars).take(100).collect();
            return Err(InvalidHead::Malformed { first_line });
        };
        self.status = status;
        self.location = header_value(&parsed, "Location");
        self.framing = match (header_value(&parsed, "Transfer-Encoding"), header_value(&parsed, "Content-Length")) {
            _ if matches!(status, ..200 | 204 | 304) => Framing::Length(0),
            (Some(coding), _) if coding.eq_ignore_ascii_case("chunked") => Framing::Chunked,
            (Some(coding), _) => return Err(InvalidHead::TransferEncoding { coding }),
            (None, Some(length)) => Framing::Length(length.parse().map_err(|_| InvalidHead::ContentLength { length })?),
            (None, None) => Framing::UntilClose,
        };
        Ok(())
    }

    pub(super) fn redirect_location(&self) -> Option<&str> {
        self.location.as_deref().filter(|location| !location.is_empty() && matches!(self.status, 301..=303 | 307 | 308))
    }

    /// The first [`MAX_OUTPUT_BYTES`] of the body.
    ///
    /// # Errors
    /// If the body breaks off before that.
    pub async fn body(mut self) -> Result<String, ResponseError> {
        let mut body = Vec::new();
        let result = match self.framing {
            Framing::Length(length) => self.append(&mut body, length).await,
            Framing::Chunked => self.append_chunks(&mut body).await,
            Framing::UntilClose => match (&mut self.stream).take(MAX_OUTPUT_BYTES as u64).read_to_end(&mut body).await {
                // Many servers close the connection without TLS's last message.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
                other => other.map(drop),
            },
        };
        result.map_err(read_failure)?;
        Ok(String::from_utf8_lossy(&body).into_owned())
    }

    async fn append(&mut self, body: &mut Vec<u8>, length: usize) -> io::Result<()> {
        let start = body.len();
        body.resize(start.saturating_add(length).min(MAX_OUTPUT_BYTES), 0);
        self.stream.read_exact(&mut body[start..]).await.map(drop)
    }

    async fn append_chunks(&mut self, body: &mut Vec<u8>) -> io::Result<()> {
        loop {
            let mut line = Vec::new();
            (&mut self.stream).take(MAX_CHUNK_LINE_BYTES as u64).read_until(b'\n', &mut line).await?;
            let length = match httparse::parse_chunk_size(&line) {
                Ok(httparse::Status::Complete((_, 0))) => return Ok(()),
                Ok(httparse::Status::Complete((_, length))) => usize::try_from(length).unwrap_or(usize::MAX),
                Ok(httparse::Status::Partial) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Err(_) => return Err(io::Error::other("malformed chunked encoding")),
            };
            self.append(body, length).await?;
            if body.len() == MAX_OUTPUT_BYTES {
                return Ok(());
            }
            let mut line_end = [0; 2];
            self.stream.read_exact(&mut line_end).await?;
        }
    }
}

fn header_value(parsed: &httparse::Response<'_, '_>, name: &str) -> Option<String> {
    let found = parsed.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
    found.map(|header| String::from_utf8_lossy(header.value).trim().to_owned())
}

/// Reads up to the empty line after the headers. Stops after a first line that is not HTTP, as its server may wait for more
/// input.
async fn read_head(stream: &mut Stream, left_bytes: &mut usize) -> Result<Vec<u8>, ResponseError> {
    let mut head = Vec::new();
    loop {
        let start = head.len();
        match (&mut *stream).take(*left_bytes as u64).read_until(b'\n', &mut head).await {
            Ok(0) if *left_bytes == 0 => return Err(ResponseError::HeadTooLarge),
            Ok(0) if head.is_empty() => return Err(ResponseError::Closed),
            Ok(0) => return Err(ResponseError::Truncated),
            Ok(count) => *left_bytes -= count,
            Err(error) => return Err(read_failure(error)),
        }
        if matches!(&head[start..], b"\r\n" | b"\n") || !head.starts_with(b"HTTP/") {
            return Ok(head);
        }
    }
}

fn read_failure(error: io::Error) -> ResponseError {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => ResponseError::Truncated,
        _ => ResponseError::Read(error),
    }
}
