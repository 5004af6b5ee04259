//! The function that only the mutations of admission policies have.

use crate::{cost::Cost, overload::Function, value::Value};

pub(super) const FUNCTIONS: &[Function] = &[("jsonpatch.escapeKey string -> string", Cost::Rewrite(1), |c| {
    Ok(Value::string(c.text(0)?.replace('~', "~0").replace('/', "~1")))
})];
