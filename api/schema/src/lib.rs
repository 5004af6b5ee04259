//! The types of Kubernetes objects, and everything that follows from a type alone: decoding, protobuf, patches and field
//! ownership. Built-in types come from one table, `data/types.txt`. A CustomResourceDefinition makes the same [`types::Type`] at
//! run time. This crate never knows the rules of a kind, storage or the network. Start with [`types`], then read [`normalize`].

#![forbid(unsafe_code)]

pub mod json;
pub mod managed;
pub mod normalize;
pub mod parse;
pub mod patch;
pub mod path;
pub mod projection;
pub mod protobuf;
pub mod raw;
pub mod types;
