//! Who belongs to the group: how it is formed, how members join, change and leave, and what each data directory records about it.

pub mod admin;
pub mod bootstrap;
pub mod changes;
pub mod dir;
pub mod group;
pub mod identity;
pub mod joining;
pub mod lifecycle;
pub mod removal;
pub mod restore;
pub mod salvage;
pub mod transfer;
