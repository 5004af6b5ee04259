//! What the steps of a request pass on.

use http::{HeaderName, header, request::Parts};
use jiff::Timestamp;

use crate::{
    caller::{audit_notes::Level, context::RequestContext},
    http::{negotiate::Accepted, respond, response_options::ResponseOptions, table::IncludeObject},
    limits::flow_control::CallerClass,
    metrics::RequestLabels,
    query::Query,
};

/// A request that its caller may make, without its body.
pub struct Call {
    pub context: RequestContext,
    pub parts: Parts,
    pub query: Query,
}

/// What the steps leave for the end of a request, whether it succeeds or fails.
#[derive(Default)]
pub struct Notes {
    pub labels: RequestLabels,
    pub warnings: Vec<String>,
}

impl Call {
    pub fn header(&self, name: HeaderName) -> Option<&str> {
        self.parts.headers.get(name)?.to_str().ok()
    }

    pub fn response_options(&self, accepted: Accepted, include: IncludeObject, now: Timestamp) -> ResponseOptions {
        ResponseOptions {
            accepted,
            include,
            now,
            accepts_gzip: respond::accepts_gzip(self.parts.headers.get(header::ACCEPT_ENCODING)),
            class: CallerClass::of(&self.context),
            is_recorded: self.context.audit.level() == Level::RequestResponse,
        }
    }
}
