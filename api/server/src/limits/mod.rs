//! What keeps one caller from using up the server: seats for requests, open streams, and threads for heavy work.

pub mod caller_class;
pub mod lane;
pub mod seats;
mod state;
pub mod stream_limit;
pub mod turns;
pub mod work_pool;

pub use state::Limits;
