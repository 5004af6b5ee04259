//! What the filters of a request have decided about its body and its response.

use std::borrow::Cow;

use http::{
    HeaderMap, HeaderValue, Response,
    header::{SERVER, SET_COOKIE, STRICT_TRANSPORT_SECURITY},
};
use trireme_gateway_rules::table::{Compression, ResponseRewrites};

use super::{download::Content, gzip, mirror::Mirror, throttle::throttle};
use crate::{
    filters::{cors::Grant, headers::HeaderChanges, response_rewrites, templates::Facts},
    routes::{CompiledFilter, ErrorPages},
};

#[derive(Default)]
pub struct Effects<'r> {
    pub body_limit: Option<u64>,
    pub mirrors: Vec<Mirror>,
    pub error_pages: Option<&'r ErrorPages>,
    pub hides_server: bool,
    pub hsts: Option<&'r HeaderValue>,
    pub cors: Option<Box<Grant>>,
    pub response_changes: Vec<Cow<'r, HeaderChanges>>,
    /// The cookies from an authentication server. nginx sets them only on a success or a redirect.
    pub cookies_unless_error: Vec<HeaderValue>,
    rewrites: Option<Box<ResponseRewrites>>,
    /// With whether the client accepts it.
    compression: Option<(&'r Compression, bool)>,
    throttle: Option<(u64, u64)>,
}

impl<'r> Effects<'r> {
    /// Notes a filter that acts on the response. It counts wherever it stands, even if an earlier filter ends the request.
    pub fn note(&mut self, filter: &'r CompiledFilter, facts: &Facts<'_>, request: &HeaderMap) {
        match filter {
            CompiledFilter::ResponseHeaders(changes) => self.response_changes.push(Cow::Borrowed(changes)),
            CompiledFilter::SetResponseHeaders(headers) => self.response_changes.push(Cow::Owned(headers.fill(facts))),
            CompiledFilter::RewriteResponse { rewrites, location } => {
                let location = location.as_ref().map(|(from, to)| (from.url(facts), to.url(facts)));
                self.rewrites = Some(Box::new(ResponseRewrites { location, ..(**rewrites).clone() }));
            }
            CompiledFilter::ErrorPages(pages) => self.error_pages = Some(pages),
            CompiledFilter::Compress(compression) => self.compression = Some((compression, gzip::is_accepted(request))),
            CompiledFilter::Throttle { bytes_per_second, after_bytes } => self.throttle = Some((*bytes_per_second, *after_bytes)),
            _ => {}
        }
    }

    pub fn change_backend_response(&self, headers: &mut HeaderMap) {
        if self.hides_server {
            headers.remove(SERVER);
        }
        if let Some(rewrites) = &self.rewrites {
            response_rewrites::apply(rewrites, headers);
        }
    }

    /// Also for the gateway's own responses: a browser shows a script no error without the headers of CORS.
    pub fn change_response(self, mut response: Response<Content>) -> Response<Content> {
        let status = response.status();
        let headers = response.headers_mut();
        if let Some(hsts) = self.hsts {
            headers.insert(STRICT_TRANSPORT_SECURITY, hsts.clone());
        }
        if let Some(grant) = self.cors {
            grant.apply(headers);
        }
        if status.as_u16() < 400 {
            for cookie in self.cookies_unless_error {
                headers.append(SET_COOKIE, cookie);
            }
        }
        for changes in self.response_changes {
            changes.apply(headers);
        }
        if let Some((settings, is_accepted)) = self.compression {
            response = gzip::compress(response, settings, is_accepted);
        }
        if let Some((bytes_per_second, after_bytes)) = self.throttle
            && matches!(status.as_u16(), 200 | 206)
        {
            response = response.map(|body| throttle(body, bytes_per_second, after_bytes));
        }
        response
    }
}
