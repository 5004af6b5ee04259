//! What a member reports about itself and its group.

mod member_status;

pub use member_status::{GroupMember, MemberStatus, fetch_status};
