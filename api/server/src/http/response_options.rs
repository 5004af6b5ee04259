//! How a client wants its response.

use jiff::Timestamp;

use super::{negotiate::Accepted, table::IncludeObject};
use crate::limits::caller_class::CallerClass;

#[derive(Clone, Copy, Debug)]
pub struct ResponseOptions {
    pub accepted: Accepted,
    pub include: IncludeObject,
    /// The time for the ages in a table.
    pub now: Timestamp,
    pub accepts_gzip: bool,
    /// The caller's class, whose threads do heavy work.
    pub class: CallerClass,
    /// Whether the audit log gets a copy, which needs the response in one chunk.
    pub is_recorded: bool,
}
