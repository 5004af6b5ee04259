//! What keeps one caller from using up the server: seats for requests, open streams, and threads for heavy work.

pub mod flow_control;
pub mod lane;
mod state;
pub mod stream_limit;
pub mod work_pool;

pub use state::Limits;
