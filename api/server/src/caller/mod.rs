//! Who sends a request: the user, the term that it works for, and the notes for its audit event.

pub mod audit_notes;
pub mod context;
pub mod user;
