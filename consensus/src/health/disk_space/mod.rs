//! Full disks. A member without space takes no entries. A leader without space hands over to a member that has some. When no
//! quorum has space, the leader refuses writes at once instead of leaving them in the log.

pub mod policy;
pub mod state;

pub use state::DiskSpace;
