//! The result of compiling. `program.rs` makes and runs it.

use crate::{ast::Expr, types::Type};

/// A checked expression.
#[derive(Debug)]
pub struct Program {
    pub(crate) root: Expr,
    pub(crate) types: Vec<Type>,
    pub(crate) used: Vec<String>,
    pub(crate) max_cost: u64,
}
