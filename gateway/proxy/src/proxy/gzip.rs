//! Compresses responses.

use std::{
    io::{self, Write},
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use flate2::write::GzEncoder;
use http::{
    HeaderMap, HeaderValue, Response,
    header::{ACCEPT_ENCODING, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, ETAG, VARY},
};
use http_body::{Body, Frame};
use http_body_util::BodyExt;
use trireme_gateway_rules::table::Compression;

use super::download::Content;
use crate::filters::headers::items;

pub fn is_accepted(request: &HeaderMap) -> bool {
    items(request, &ACCEPT_ENCODING, ',').any(|coding| {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, "q=1"));
        let is_refused = weight.trim().strip_prefix("q=").is_some_and(|weight| weight.parse() == Ok(0.0));
        name.trim().eq_ignore_ascii_case("gzip") && !is_refused
    })
}

/// The conditions are the same as in nginx.
pub fn compress(mut response: Response<Content>, settings: &Compression, is_accepted: bool) -> Response<Content> {
    let headers = response.headers();
    let media_type = items(headers, &CONTENT_TYPE, ';').next().unwrap_or_default();
    let is_suitable = matches!(response.status().as_u16(), 200 | 403 | 404)
        && !headers.contains_key(CONTENT_ENCODING)
        && !media_type.starts_with("application/grpc")
        && !items(headers, &CACHE_CONTROL, ',').any(|directive| directive == "no-transform")
        && settings.types.iter().any(|listed| listed == "*" || listed.eq_ignore_ascii_case(media_type))
        && response.body().size_hint().exact().is_none_or(|bytes| bytes >= settings.min_bytes.max(1));
    if !is_suitable {
        return response;
    }
    let headers = response.headers_mut();
    headers.append(VARY, HeaderValue::from_static("Accept-Encoding"));
    if !is_accepted {
        return response;
    }
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.remove(CONTENT_LENGTH);
    headers.remove(ACCEPT_RANGES);
    let strong_tag = headers.get(ETAG).filter(|tag| tag.as_bytes().starts_with(b"\""));
    if let Some(weak) = strong_tag.and_then(|tag| HeaderValue::try_from([b"W/", tag.as_bytes()].concat()).ok()) {
        headers.insert(ETAG, weak);
    }
    let encoder = Some(GzEncoder::new(Vec::new(), flate2::Compression::new(settings.level)));
    response.map(|body| Content::Changed(Gzip { body, encoder, has_unflushed: false }.boxed_unsync()))
}

struct Gzip {
    body: Content,
    /// `None` after the end.
    encoder: Option<GzEncoder<Vec<u8>>>,
    has_unflushed: bool,
}

impl Body for Gzip {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let this = self.get_mut();
        loop {
            let Some(encoder) = &mut this.encoder else { return Poll::Ready(None) };
            let mut has_ended = false;
            match Pin::new(&mut this.body).poll_frame(context)? {
                Poll::Ready(Some(frame)) => {
                    encoder.write_all(frame.data_ref().map_or(&[], |data| &data[..]))?;
                    this.has_unflushed = true;
                }
                Poll::Ready(None) => {
                    encoder.try_finish()?;
                    has_ended = true;
                }
                // The client of a stream must not wait for the next chunk to get this one.
                Poll::Pending if std::mem::take(&mut this.has_unflushed) => encoder.flush()?,
                Poll::Pending => return Poll::Pending,
            }
            let compressed = std::mem::take(encoder.get_mut());
            if has_ended {
                this.encoder = None;
            }
            if !compressed.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(compressed.into()))));
            }
        }
    }
}
