//! The Common Expression Language as Kubernetes uses it in validation rules and admission policies: parser, type checker, cost
//! estimate, evaluator and the libraries of Kubernetes' base environment. The crate knows neither schemas nor kinds: callers describe
//! their variables with [`Type`] and pass plain JSON. Start reading at [`compile`], which names the stages.

#![forbid(unsafe_code)]

mod access;
mod ast;
mod checked;
mod checker;
mod comparison;
mod cost;
mod devices;
mod error;
mod estimate;
mod evaluator;
pub mod formats;
mod lexer;
mod library;
mod literals;
mod macros;
mod meter;
mod overload;
mod parser;
mod patches;
mod pattern;
mod program;
mod scope;
mod types;
mod value;

pub use access::{AccessCheck, AccessDecision};
pub use checked::Program;
pub use devices::{DeviceAttribute, DeviceInput, DeviceSelector};
pub use error::{CompileError, EvalError};
pub use pattern::{PatternError, PatternProblem, check_pattern, matches_pattern};
pub use program::{Output, ResultType, compile, compile_patch};
pub use scope::{ComputedField, Input, Scope};
pub use types::{Field, ListKind, Type};
