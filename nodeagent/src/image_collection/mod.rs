//! Which unused images to remove. Only images that this agent has pulled are removed: the others belong to somebody else, or were
//! loaded from a file and cannot be pulled again.

pub mod policy;
pub mod pulled;
