//! What the steps of a request pass on.

use http::{HeaderName, header, request::Parts};
use jiff::Timestamp;
use trireme_kinds::status::Status;

use crate::{
    caller::{audit_notes::Level, context::RequestContext},
    fairness::{Flow, Seat},
    http::{negotiate::Accepted, respond, response_options::ResponseOptions, table::IncludeObject},
    limits::caller_class::CallerClass,
    metrics::RequestLabels,
    query::Query,
};

/// A request that its caller may make, without its body.
pub struct Call {
    pub context: RequestContext,
    pub parts: Parts,
    pub query: Query,
    /// `None` for a caller without limits.
    pub flow: Option<Flow>,
}

/// What the steps leave for the end of a request, whether it succeeds or fails.
#[derive(Default)]
pub struct Notes {
    pub labels: RequestLabels,
    pub warnings: Vec<String>,
    pub flow: Option<Flow>,
}

impl Call {
    pub fn header(&self, name: HeaderName) -> Option<&str> {
        self.parts.headers.get(name)?.to_str().ok()
    }

    pub async fn wait_for_seat(&self) -> Result<Seat, Status> {
        match &self.flow {
            Some(flow) => flow.wait_for_seat().await,
            None => Ok(Seat::default()),
        }
    }

    pub fn response_options(&self, accepted: Accepted, include: IncludeObject, now: Timestamp) -> ResponseOptions {
        ResponseOptions {
            accepted,
            include,
            now,
            accepts_gzip: respond::accepts_gzip(self.parts.headers.get(header::ACCEPT_ENCODING)),
            class: CallerClass::for_caller(&self.context),
            is_recorded: self.context.audit.level() == Level::RequestResponse,
        }
    }
}
