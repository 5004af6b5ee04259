//! What a member reports about itself and its group.

mod disk_use;
mod member_status;

pub use disk_use::{DiskUse, fetch_disk_use};
pub use member_status::{GroupMember, MemberStatus, fetch_status};
