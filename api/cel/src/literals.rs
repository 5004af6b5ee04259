//! Finds the mistakes in literals that Kubernetes reports when it compiles an expression whose types are right.

use crate::{
    ast::{Expr, Literal, Node},
    error::{EvalError, Issue, failed},
    evaluator,
    library::interpolation::{self, FormatPart},
    meter::Meter,
    pattern::Pattern,
    scope::Scope,
    types::Ty,
};

/// Whether the items of a list or a map must have one type.
#[derive(Clone, Copy, PartialEq)]
enum Items {
    Uniform,
    Mixed,
}

pub(crate) fn check(root: &Expr) -> Result<(), Vec<Issue>> {
    let mut issues = Vec::new();
    let mut pending = vec![(root, Items::Uniform)];
    while let Some((expr, mut items)) = pending.pop() {
        let operands = expr.operands.iter();
        match &*expr.node {
            Node::List if items == Items::Uniform => issues.extend(odd_item(operands)),
            Node::Map if items == Items::Uniform => {
                issues.extend([0, 1].into_iter().filter_map(|first| odd_item(operands.clone().skip(first).step_by(2))))
            }
            Node::Call { name, .. } if name == "format" => {
                items = Items::Mixed;
                issues.extend(check_format(expr).err());
            }
            Node::Call { name, .. }
                if matches!(name.as_str(), "duration" | "timestamp" | "matches") && check_constant(expr).is_err() =>
            {
                issues.extend(expr.operands.last().map(|argument| Issue::new(argument.at, format!("invalid {name} argument"))));
            }
            _ => {}
        }
        pending.extend(expr.operands.iter().map(|operand| (operand, items)));
    }
    if issues.is_empty() { Ok(()) } else { Err(issues) }
}

/// Tries the conversions of constants and the constant patterns.
pub(crate) fn instantiate(expr: &Expr) -> Result<(), EvalError> {
    for operand in &expr.operands {
        instantiate(operand)?;
    }
    check_constant(expr)
}

fn check_constant(expr: &Expr) -> Result<(), EvalError> {
    let Node::Call { name, .. } = &*expr.node else { return Ok(()) };
    match (name.as_str(), expr.operands.get(1).and_then(Expr::literal)) {
        ("matches" | "find" | "findAll", Some(Literal::String(pattern))) => Pattern::parse(pattern).map(drop).map_err(failed),
        ("int" | "uint" | "double" | "bool" | "string" | "duration" | "timestamp", _) if expr.operands[0].literal().is_some() => {
            evaluator::evaluate(expr, &[], &Scope::new(Vec::new()), &Meter::new(u64::MAX)).map(drop)
        }
        _ => Ok(()),
    }
}

fn is_same_type(a: &Ty, b: &Ty) -> bool {
    match (a, b) {
        (Ty::Open, _) | (_, Ty::Open) => true,
        _ if a.parts().is_empty() => a == b,
        _ => a.name() == b.name() && a.parts().iter().zip(b.parts()).all(|(a, b)| is_same_type(a, b)),
    }
}

fn odd_item<'e>(mut items: impl Iterator<Item = &'e Expr>) -> Option<Issue> {
    let expected = &items.next()?.ty;
    let odd = items.find(|item| !is_same_type(expected, &item.ty))?;
    Some(Issue::new(odd.at, format!("expected type '{expected}' but found '{}'", odd.ty)))
}

fn check_format(call: &Expr) -> Result<(), Issue> {
    let (Some(Literal::String(template)), Node::List) = (call.operands[0].literal(), &*call.operands[1].node) else {
        return Ok(());
    };
    let arguments = &call.operands[1].operands;
    let mut used = 0;
    for part in interpolation::parts(template) {
        let FormatPart::Clause(clause) = part.map_err(|error| Issue::new(call.at, error.to_string()))? else { continue };
        let argument = arguments.get(used).ok_or_else(|| Issue::new(call.at, format!("index {used} out of range")))?;
        clause.check(argument.ty.name()).map_err(|error| Issue::new(argument.at, error.to_string()))?;
        used += 1;
    }
    if used < arguments.len() {
        return Err(Issue::new(
            call.at,
            format!("too many arguments supplied to string.format (expected {used}, got {})", arguments.len()),
        ));
    }
    Ok(())
}
