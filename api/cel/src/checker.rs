//! Resolves names and overloads, and gives every node its type.

use std::sync::Arc;

use crate::{
    ast::{Expr, Literal, Macro, Node, Selection},
    error::{Issue, MAX_ISSUES},
    library,
    overload::{CallStyle, Overload},
    patches,
    types::{self, Ty, Type},
};

/// `map(x, {x: x})` doubles the size of a type. Larger types than this become `dyn`.
const MAX_TYPE_NODES: usize = 24;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Dialect {
    Plain,
    /// With the types and the function in `patches.rs`.
    Patches,
    /// With `cel.bind`.
    Devices,
}

pub(crate) fn check(root: &mut Expr, variables: &[(&str, Type)], dialect: Dialect) -> Result<(), Vec<Issue>> {
    let scope = variables.iter().map(|(name, of)| (name.to_string(), of.ty())).collect();
    let mut checker = Checker { scope, dialect, issues: Vec::new() };
    checker.check(root);
    if checker.issues.is_empty() { Ok(()) } else { Err(checker.issues) }
}

fn node_count(ty: &Ty) -> usize {
    1 + ty.parts().iter().map(node_count).sum::<usize>()
}

fn type_named(name: &str) -> Option<Ty> {
    match name {
        "list" => Some(Ty::list(Ty::Dyn)),
        "map" => Some(Ty::map(Ty::Dyn, Ty::Dyn)),
        "optional_type" => Some(Ty::optional(Ty::Dyn)),
        "type" => Some(Ty::Type(Arc::new(Ty::Dyn))),
        _ => {
            Ty::ORDERED.into_iter().chain([Ty::Null, Ty::Opaque(types::IP), Ty::Opaque(types::CIDR)]).find(|ty| ty.name() == name)
        }
    }
}

fn common_type<'e>(items: impl Iterator<Item = &'e Expr>) -> Ty {
    items.fold(Ty::Open, |common, item| common.join(&item.ty).unwrap_or(Ty::Dyn))
}

/// The `x` of `cel.bind(x, value, body)`.
fn bound_variable(expr: &Expr) -> Option<String> {
    let Node::Call { name, style: CallStyle::Method, .. } = &*expr.node else { return None };
    let [receiver, variable, _, _] = &expr.operands[..] else { return None };
    match (&*receiver.node, &*variable.node) {
        (Node::Name(receiver), Node::Name(variable)) if receiver == "cel" && name == "bind" => Some(variable.clone()),
        _ => None,
    }
}

struct Checker {
    scope: Vec<(String, Ty)>,
    dialect: Dialect,
    issues: Vec<Issue>,
}

impl Checker {
    fn report(&mut self, at: usize, message: String) -> Ty {
        if self.issues.len() < MAX_ISSUES {
            self.issues.push(Issue::new(at, message));
        }
        Ty::Error
    }

    fn undeclared(&mut self, at: usize, name: &str) -> Ty {
        self.report(at, format!("undeclared reference to '{name}' (in container '')"))
    }

    fn no_overload(&mut self, at: usize, name: &str, style: CallStyle, arguments: &[&Ty]) -> Ty {
        let mut names: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        let receiver = if style == CallStyle::Method { names.remove(0) + "." } else { String::new() };
        self.report(at, format!("found no matching overload for '{name}' applied to '{receiver}({})'", names.join(", ")))
    }

    fn check(&mut self, expr: &mut Expr) {
        self.resolve_name(expr);
        let outer = self.scope.len();
        for (position, operand) in expr.operands.iter_mut().enumerate() {
            self.check(operand);
            if let (0, Node::Macro(kind, variables)) = (position, &*expr.node) {
                self.declare(expr.at, *kind, variables, operand);
            }
        }
        self.scope.truncate(outer);
        let ty = self.infer(expr);
        expr.ty = if node_count(&ty) > MAX_TYPE_NODES { Ty::Dyn } else { ty };
    }

    /// Finds variables, and the types and functions with a dot in their name, which the parser takes for fields and methods.
    fn resolve_name(&self, expr: &mut Expr) {
        if let Some(name) = expr.dotted_name(3) {
            let variable = self.scope.iter().rposition(|(declared, _)| *declared == name).map(Node::Variable);
            if let Some(node) = variable.or_else(|| type_named(&name).map(|ty| Node::TypeName(ty.name()))) {
                *expr = Expr::new(expr.at, node, Vec::new());
            }
        } else if self.dialect == Dialect::Devices
            && let Some(variable) = bound_variable(expr)
        {
            *expr.node = Node::Macro(Macro::Bind, vec![variable]);
            expr.operands.drain(..2);
        } else if let Node::Call { name, style: style @ CallStyle::Method, .. } = &mut *expr.node
            && let Some(qualified) = expr.operands[0].dotted_name(1).map(|prefix| format!("{prefix}.{name}"))
            && library::overloads(&qualified).is_some()
            && (qualified != patches::ESCAPE_KEY || self.dialect == Dialect::Patches)
        {
            (*name, *style) = (qualified, CallStyle::Function);
            expr.operands.remove(0);
        }
    }

    fn declare(&mut self, at: usize, kind: Macro, variables: &[String], range: &Expr) {
        let types = match (&range.ty, kind) {
            (ty, Macro::Bind) => vec![ty.clone()],
            (ty, _) if ty.is_unknown() => vec![Ty::Dyn; 2],
            (Ty::Optional(inner), Macro::OptMap | Macro::OptFlatMap) => vec![Ty::clone(inner)],
            (ty, Macro::OptMap | Macro::OptFlatMap) => {
                ["hasValue", "value"].map(|name| self.no_overload(at, name, CallStyle::Method, &[ty])).to_vec()
            }
            (Ty::List(items), _) if variables.len() == 1 => vec![Ty::clone(items)],
            (Ty::List(items), _) => vec![Ty::Int, Ty::clone(items)],
            (Ty::Map(parts), _) => parts.to_vec(),
            (ty, _) => {
                let message =
                    format!("expression of type '{ty}' cannot be range of a comprehension (must be list, map, or dynamic)");
                vec![self.report(range.at, message); 2]
            }
        };
        self.scope.extend(variables.iter().cloned().zip(types));
    }

    /// The type of a node whose operands have theirs.
    fn infer(&mut self, expr: &mut Expr) -> Ty {
        let at = expr.at;
        let operands = &expr.operands;
        let types: Vec<&Ty> = operands.iter().map(|operand| &operand.ty).collect();
        match &mut *expr.node {
            Node::Literal(literal) => literal.ty(),
            Node::Message(name) if self.dialect == Dialect::Patches && patches::is_type(name) => self.message(name, operands),
            Node::Name(name) | Node::Message(name) => self.undeclared(at, name),
            Node::Variable(slot) => self.scope[*slot].1.clone(),
            Node::TypeName(name) => Ty::Type(Arc::new(type_named(name).unwrap_or(Ty::Dyn))),
            Node::Select(selection, field) => self.select(at, *selection, types[0], field),
            Node::Call { name, style, overloads } => self.call(at, name, *style, &types, overloads),
            Node::Logic { .. } => self.logic(operands),
            Node::Conditional => self.conditional(at, types[0], types[1], types[2]),
            Node::List => Ty::list(common_type(operands.iter())),
            Node::Map => Ty::map(common_type(operands.iter().step_by(2)), common_type(operands.iter().skip(1).step_by(2))),
            Node::IfPresent => match types[0] {
                Ty::Optional(inner) => Ty::clone(inner),
                ty if ty.is_unknown() => ty.clone(),
                ty => self.report(at, format!("expected type 'optional_type({ty})' but found '{ty}'")),
            },
            Node::Macro(kind, _) => self.macro_result(at, *kind, operands),
        }
    }

    fn message(&mut self, name: &str, operands: &[Expr]) -> Ty {
        for [key, value] in operands.as_chunks().0 {
            let Some(Literal::String(field)) = key.literal() else { continue };
            let why = match patches::field_type(name, field) {
                None => format!("undefined field '{field}'"),
                Some(expected) if expected.join(&value.ty).is_some() => continue,
                Some(expected) => format!("expected type of field '{field}' is '{expected}' but provided type is '{}'", value.ty),
            };
            self.report(key.at, why);
        }
        Ty::Message(name.into())
    }

    fn logic(&mut self, operands: &[Expr]) -> Ty {
        for operand in operands.iter().filter(|operand| operand.ty.join(&Ty::Bool).is_none()) {
            self.report(operand.at, format!("expected type 'bool' but found '{}'", operand.ty));
        }
        Ty::Bool
    }

    fn conditional(&mut self, at: usize, condition: &Ty, then: &Ty, otherwise: &Ty) -> Ty {
        let result = condition.join(&Ty::Bool).and(then.join(otherwise));
        result.unwrap_or_else(|| self.no_overload(at, "_?_:_", CallStyle::Function, &[condition, then, otherwise]))
    }

    fn select(&mut self, at: usize, selection: Selection, operand: &Ty, field: &str) -> Ty {
        let container = if let Ty::Optional(inner) = operand { inner } else { operand };
        let found = match container {
            Ty::Map(parts) => parts[1].clone(),
            Ty::Object(object) => match object.fields().and_then(|fields| fields.get(field)) {
                Some((name, of)) if name != field || !name.contains("__") => of.ty(),
                _ => self.report(at, format!("undefined field '{field}'")),
            },
            Ty::Message(name) => {
                patches::field_type(name, field).unwrap_or_else(|| self.report(at, format!("undefined field '{field}'")))
            }
            ty if ty.is_unknown() => Ty::Dyn,
            ty => {
                self.report(at, format!("type '{ty}' does not support field selection"));
                Ty::Dyn
            }
        };
        match (selection, operand) {
            (Selection::Presence, _) => Ty::Bool,
            (Selection::Optional, _) | (_, Ty::Optional(_)) => Ty::optional(found),
            _ => found,
        }
    }

    fn call(&mut self, at: usize, name: &str, style: CallStyle, arguments: &[&Ty], matching: &mut Vec<&'static Overload>) -> Ty {
        let Some(overloads) = library::overloads(name) else {
            return self.undeclared(at, name);
        };
        let mut result = None;
        for overload in overloads.iter().filter(|overload| overload.style == style) {
            if let Some(ty) = overload.result_for(arguments) {
                matching.push(overload);
                result = Some(if result.is_none_or(|earlier| earlier == ty) { ty } else { Ty::Dyn });
            }
        }
        result.unwrap_or_else(|| self.no_overload(at, name, style, arguments))
    }

    /// The messages name the functions that cel-go expands a macro into.
    fn macro_result(&mut self, at: usize, kind: Macro, operands: &[Expr]) -> Ty {
        let range = &operands[0].ty;
        let body = &operands[operands.len() - 1].ty;
        let result = match kind {
            Macro::All | Macro::Exists => self.logic(&operands[1..]),
            Macro::ExistsOne => {
                self.conditional(at, body, &Ty::Int, &Ty::Int);
                Ty::Bool
            }
            Macro::ToList => Ty::list(body.clone()),
            Macro::ToMap => match range {
                Ty::List(_) => Ty::map(Ty::Int, body.clone()),
                _ => Ty::map(range.parts().first().cloned().unwrap_or(Ty::Dyn), body.clone()),
            },
            Macro::ToEntries => {
                let any = Ty::map(Ty::Open, Ty::Open);
                any.join(body).unwrap_or_else(|| self.no_overload(at, "cel.@mapInsert", CallStyle::Function, &[&any, body]))
            }
            Macro::SortBy if !matches!(range, Ty::Map(_)) && (body.is_unknown() || Ty::ORDERED.contains(body)) => range.clone(),
            Macro::SortBy => self.no_overload(at, "@sortByAssociatedKeys", CallStyle::Method, &[range, &Ty::list(body.clone())]),
            Macro::Bind => body.clone(),
            Macro::OptMap => Ty::optional(body.clone()),
            Macro::OptFlatMap => self.conditional(at, &Ty::Bool, body, &Ty::optional(Ty::Open)),
        };
        if let [_, filter, _] = operands {
            self.conditional(at, &filter.ty, &result, &result);
        }
        result
    }
}
