//! Priority and fairness: the queues and seats of the priority levels. A request waits for a seat before it is served.
//! Start with [`Flow`].
//!
//! - **Invariant**: a level can always use its own seats, whatever other levels do.
//! - **Invariant**: a free seat goes to the waiting flow that has the fewest.

pub mod level;
pub mod metrics;
pub mod queues;
mod seat;

pub use self::seat::{Class, Flow, Seat, give_up_seat_if_slow};
