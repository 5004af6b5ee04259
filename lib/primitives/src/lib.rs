//! The values of the Kubernetes API that all parts of a cluster use: names, selectors, quantities, addresses, and the errors of
//! single fields. It never knows storage or the network, and reads the time only through [`clock`]. The types of objects are in
//! `trireme-schema`, and the rules of each kind in `trireme-kinds`.

#![forbid(unsafe_code)]

pub mod clock;
pub mod dns_settings;
pub mod duration;
pub mod field;
pub mod field_paths;
pub mod ip_cidr;
pub mod ip_family;
pub mod member;
pub mod names;
pub mod node_labels;
pub mod plural;
pub mod pod_resources;
pub mod quantity;
pub mod selector;
pub mod zones;
