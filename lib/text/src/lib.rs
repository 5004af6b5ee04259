//! Text as people write and save it: files in the encodings of common editors, YAML with the meaning that it has in
//! Kubernetes, and JSON with the meaning that it has in Go. It never knows what a file is for. Start at [`read_file`] and [`yaml`].

// Only `yaml::libyaml` needs unsafe code.
#![deny(unsafe_code)]

mod file;
pub mod go_json;
pub mod unicode;
pub mod yaml;

pub use file::{decode, read_file};
