//! Real images, registries and containers.

mod cri;
mod embedded;
mod images;
mod launch;
mod pulls;
mod streams;
