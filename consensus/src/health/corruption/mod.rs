//! The corruption check. Every member compares the rolling hash of its state with those of the others, at revisions that both
//! know. Less often, it computes the hash of everything on its disk.
//!
//! A member whose data are wrong stops serving if the others can work without it: it records that on its disk, hands the
//! leadership over, and is never elected again. It still votes and keeps the log, which are right. If no majority shows who is
//! wrong, all members raise an alarm and continue. **Invariant**: a member that has recorded a divergence hands out nothing of
//! its state.

pub mod alarm;
pub mod hashes;
pub mod vote;
