//! Text as people write and save it: files in the encodings of common editors, and YAML with the meaning that it has in
//! Kubernetes. It never knows what a file is for. Start at [`read_file`] and [`yaml`].

// Only `yaml::libyaml` needs unsafe code.
#![deny(unsafe_code)]

mod file;
pub mod yaml;

pub use file::{decode, read_file};
