//! A fake API server for the tests of control loops and node agents.

mod fake_api;
mod object_store;
mod patch;
mod paused_clock;
mod resources;

pub use self::{
    fake_api::{FakeApi, Stall},
    paused_clock::PausedClock,
};
