//! Downloads a blob, and resumes it where a connection has ended (`httpreadseeker.go` in containerd).

use bytes::{Buf, Bytes};
use http::{StatusCode, header};
use reqwest::Response;
use ring::digest::{Context, SHA256};

use super::{
    failure::RequestError,
    repository::{Repository, check_digest},
    retry::Attempts,
};
use crate::image::{ImageError, manifest::Descriptor, stream::format_digest};

pub(in crate::image) struct Download<'a> {
    repository: &'a Repository,
    blob: &'a Descriptor,
    body: Option<Body>,
    done_bytes: u64,
    hasher: Context,
    /// Since the last new byte. A download that makes progress is resumed any number of times.
    attempts: Attempts,
}

struct Body {
    response: Response,
    /// How many of its next bytes have arrived before: a server may ignore `Range`.
    known_bytes: u64,
}

impl<'a> Download<'a> {
    pub fn new(repository: &'a Repository, blob: &'a Descriptor) -> Result<Download<'a>, ImageError> {
        check_digest(&blob.digest)?;
        Ok(Download { repository, blob, body: None, done_bytes: 0, hasher: Context::new(&SHA256), attempts: Attempts::default() })
    }

    pub fn done_bytes(&self) -> u64 {
        self.done_bytes
    }

    /// `None` when the blob is complete and has the right digest.
    pub async fn next_chunk(&mut self) -> Result<Option<Bytes>, ImageError> {
        while self.done_bytes < self.blob.size {
            let mut body = match self.body.take() {
                Some(body) => body,
                None => self.open().await?,
            };
            match body.next_new_chunk().await {
                Ok(chunk) => {
                    self.body = Some(body);
                    self.attempts = Attempts::default();
                    self.hasher.update(&chunk);
                    self.done_bytes += chunk.len() as u64;
                    return Ok(Some(chunk));
                }
                Err(failure) => self.attempts.wait_after(failure).await.map_err(|failure| self.error(failure))?,
            }
        }
        let found = format_digest(self.hasher.clone().finish().as_ref());
        if found != self.blob.digest {
            return Err(self.error(RequestError::protocol(format!("its content has digest {found}"))));
        }
        Ok(None)
    }

    async fn open(&self) -> Result<Body, ImageError> {
        let response = self.repository.open_blob(&self.blob.digest, self.done_bytes).await?;
        let known_bytes = first_byte(&response).and_then(|first| self.done_bytes.checked_sub(first));
        let known_bytes =
            known_bytes.ok_or_else(|| self.error(RequestError::protocol("the server sent another range".to_owned())))?;
        Ok(Body { response, known_bytes })
    }

    fn error(&self, failure: RequestError) -> ImageError {
        let position = format!("layer {}, after {} of {} bytes", self.blob.digest, self.done_bytes, self.blob.size);
        self.repository.error(&failure.preceded_by(&position), &[])
    }
}

impl Body {
    async fn next_new_chunk(&mut self) -> Result<Bytes, RequestError> {
        loop {
            let chunk =
                self.response.chunk().await.map_err(|error| RequestError::from_transport(self.response.url(), None, error))?;
            let mut chunk = chunk.ok_or_else(|| RequestError::interrupted(self.response.url(), "the response is too short"))?;
            let known = usize::try_from(self.known_bytes).unwrap_or(usize::MAX).min(chunk.len());
            chunk.advance(known);
            self.known_bytes -= known as u64;
            if !chunk.is_empty() {
                return Ok(chunk);
            }
        }
    }
}

/// Where in the blob the body starts.
fn first_byte(response: &Response) -> Option<u64> {
    match response.headers().get(header::CONTENT_RANGE) {
        Some(range) => range.to_str().ok()?.strip_prefix("bytes ")?.split_once('-')?.0.parse().ok(),
        None => (response.status() != StatusCode::PARTIAL_CONTENT).then_some(0),
    }
}
