//! The worst cost of an expression, from the size limits of its variables, as Kubernetes estimates it.

use crate::{
    ast::{Expr, Literal, Macro, Node, Selection},
    cost::{Cost, NEW_LIST_COST, NEW_MAP_COST, Operand, UNKNOWN_SIZE},
    overload::Overload,
    types::{self, DYNAMIC, Shape, Ty, Type, is_reserved},
};

pub(crate) fn max_cost(root: &Expr, variables: &[Type]) -> u64 {
    let declared = variables.iter().map(|of| if let Shape::Optional(inner) = of.shape() { inner } else { of });
    let scope = declared.clone().map(|of| Estimate { origin: Origin::Declared(of), ..Estimate::default() }).collect();
    Estimator { first_variable: declared.into_iter().next().unwrap_or(&DYNAMIC), scope }.estimate(root).cost
}

/// Where a value comes from.
#[derive(Clone, Copy, Default)]
enum Origin<'t> {
    #[default]
    Computed,
    Declared(&'t Type),
    /// A part of a variable that the declaration says nothing about.
    Undeclared,
}

impl Origin<'_> {
    fn size(self) -> Option<u64> {
        if let Origin::Declared(of) = self { Some(of.max_size()) } else { None }
    }
}

#[derive(Clone, Copy, Default)]
struct Estimate<'t> {
    cost: u64,
    origin: Origin<'t>,
    size: Option<u64>,
    min_size: u64,
    /// The sizes of the keys and the values of a list or map that the expression builds.
    entries: Option<(u64, u64)>,
}

impl Estimate<'_> {
    fn max_size(&self) -> u64 {
        self.size.unwrap_or(UNKNOWN_SIZE)
    }

    fn entries_with(&self, other: &Self) -> Option<(u64, u64)> {
        self.entries.zip(other.entries).map(|(a, b)| (a.0.max(b.0), a.1.max(b.1)))
    }
}

fn total(estimates: &[Estimate], extra: u64) -> u64 {
    estimates.iter().fold(extra, |sum, estimate| sum.saturating_add(estimate.cost))
}

fn scalar_size(ty: &Ty) -> Option<u64> {
    match ty {
        Ty::Bool | Ty::Int | Ty::Uint | Ty::Double | Ty::Duration | Ty::Timestamp => Some(1),
        Ty::Optional(inner) => scalar_size(inner),
        _ => None,
    }
}

fn is_text(ty: &Ty) -> bool {
    matches!(ty, Ty::String | Ty::Bytes)
}

struct Estimator<'t> {
    first_variable: &'t Type,
    scope: Vec<Estimate<'t>>,
}

impl<'t> Estimator<'t> {
    /// The origin of a part of a value. Kubernetes takes any part of a computed value for `self`. Rules such as
    /// `self.split(',').all(x, x.matches(…))` fit the budget only because of that.
    fn part(&self, whole: Origin<'t>, find: impl FnOnce(&'t Type) -> Option<&'t Type>) -> Origin<'t> {
        match whole {
            Origin::Computed => Origin::Declared(self.first_variable),
            Origin::Declared(of) => find(of).map_or(Origin::Undeclared, Origin::Declared),
            Origin::Undeclared => Origin::Undeclared,
        }
    }

    fn estimate(&mut self, expr: &Expr) -> Estimate<'t> {
        let outer = self.scope.len();
        let mut operands = Vec::with_capacity(expr.operands.len());
        for operand in &expr.operands {
            operands.push(self.estimate(operand));
            if let ([range], Node::Macro(kind, variables)) = (&operands[..], &*expr.node) {
                self.declare(*kind, variables.len(), &operand.ty, range);
            }
        }
        self.scope.truncate(outer);
        let mut estimate = self.combine(expr, &operands);
        estimate.size = estimate.size.or(estimate.origin.size()).or(scalar_size(&expr.ty));
        estimate
    }

    fn declare(&mut self, kind: Macro, count: usize, ty: &Ty, range: &Estimate<'t>) {
        let variable = |origin: Origin<'t>, size| Estimate { origin, size: origin.size().or(size), ..Estimate::default() };
        let (key_size, value_size) = range.entries.unzip();
        // The keys of a declared map count as empty.
        let key = variable(self.part(range.origin, |of| matches!(of.shape(), Shape::Map(_)).then_some(&DYNAMIC)), key_size);
        let value = variable(self.part(range.origin, Type::element), value_size);
        match (kind, count, ty) {
            (Macro::OptMap | Macro::OptFlatMap, ..) => self.scope.push(Estimate::default()),
            (Macro::Bind, ..) => self.scope.push(Estimate { cost: 0, ..*range }),
            (_, 1, Ty::List(_)) => self.scope.push(value),
            (_, 1, _) => self.scope.push(key),
            _ => self.scope.extend([key, value]),
        }
    }

    fn combine(&self, expr: &Expr, operands: &[Estimate<'t>]) -> Estimate<'t> {
        let costing = |extra| Estimate { cost: total(operands, extra), ..Estimate::default() };
        let largest = |first, step| operands.iter().skip(first).step_by(step).map(Estimate::max_size).max().unwrap_or(0);
        let count = operands.len() as u64;
        match &*expr.node {
            Node::Literal(literal) => {
                let size = literal.value().size() as u64;
                Estimate { size: Some(size), min_size: size, ..costing(0) }
            }
            Node::Variable(slot) => Estimate { cost: 1, ..self.scope[*slot] },
            Node::TypeName(_) => Estimate { origin: Origin::Declared(self.first_variable), ..costing(1) },
            Node::Select(Selection::Value, name) => {
                // Kubernetes finds the size of `__namespace__`, but not the size of `namespace`.
                let origin =
                    self.part(operands[0].origin, |of| if is_reserved(name) { None } else { Some(of.fields()?.get(name)?.1) });
                Estimate { origin, ..costing(matches!(expr.operands[0].ty, Ty::Map(_) | Ty::Object(_)).into()) }
            }
            Node::Select(Selection::Optional, _) => costing(1),
            Node::Select(Selection::Presence, _) | Node::Logic { .. } | Node::Name(_) | Node::Message(_) => costing(0),
            Node::Call { name, .. } if name == "dyn" => {
                Estimate { cost: total(operands, 1), origin: Origin::Computed, ..operands[0] }
            }
            Node::Call { name, .. } if name == "_[_]" && !matches!(expr.operands[0].ty, Ty::Optional(_)) => Estimate {
                origin: self.part(operands[0].origin, Type::element),
                size: operands[0].entries.unzip().1,
                ..costing(1)
            },
            Node::Call { name, overloads, .. } => call(expr, name, overloads, operands),
            Node::Conditional => conditional(&operands[0], &operands[1], &operands[2]),
            Node::List => Estimate { size: Some(count), entries: Some((1, largest(0, 1))), ..costing(NEW_LIST_COST) },
            Node::Map => {
                Estimate { size: Some(count / 2), entries: Some((largest(0, 2), largest(1, 2))), ..costing(NEW_MAP_COST) }
            }
            Node::IfPresent => operands[0],
            Node::Macro(kind, _) => comprehension(expr, *kind, operands),
        }
    }
}

fn conditional<'t>(condition: &Estimate<'t>, then: &Estimate<'t>, otherwise: &Estimate<'t>) -> Estimate<'t> {
    Estimate {
        cost: condition.cost.saturating_add(then.cost.max(otherwise.cost)),
        origin: Origin::Computed,
        size: Some(then.max_size().max(otherwise.max_size())),
        min_size: then.min_size.min(otherwise.min_size),
        entries: then.entries_with(otherwise),
    }
}

fn operand((expr, estimate): (&Expr, &Estimate)) -> Operand {
    let items = if let Origin::Declared(of) = estimate.origin { of.element() } else { None };
    Operand {
        size: estimate.max_size(),
        min_size: estimate.min_size,
        text_item_size: expr.ty.parts().first().filter(|ty| is_text(ty)).map(|_| items.map_or(UNKNOWN_SIZE, Type::max_size)),
        integer: if let Some(Literal::Int(value)) = expr.literal() { Some(*value) } else { None },
    }
}

fn call<'t>(expr: &Expr, name: &str, overloads: &[&Overload], operands: &[Estimate<'t>]) -> Estimate<'t> {
    let mut result = Estimate::default();
    for overload in overloads {
        let rule = match (name, overload.cost, expr.operands.first().map(|first| &first.ty)) {
            ("_==_", _, Some(ty @ Ty::Opaque(opaque))) if *ty == expr.operands[1].ty => match *opaque {
                types::FORMAT => Cost::Fixed(7),
                types::URL if operands[1].size.is_some() => Cost::PassOverSecond(0),
                _ => Cost::Fixed(1),
            },
            (_, Cost::EachItem, Some(Ty::Dyn)) => Cost::Passes(1),
            (_, rule, _) => rule,
        };
        let (cost, size) = rule.of(expr.operands.iter().zip(operands).map(operand));
        result.cost = result.cost.max(total(operands, cost));
        result.size = scalar_size(&expr.ty).or(result.size.max(size));
        match rule {
            Cost::Append => result.entries = operands[0].entries_with(&operands[1]),
            Cost::Concatenate => result.min_size = operands[0].min_size.saturating_add(operands[1].min_size),
            Cost::Rewrite(_) | Cost::Replace | Cost::Quote => result.min_size = operands[0].min_size,
            _ => {}
        }
    }
    result
}

fn comprehension<'t>(expr: &Expr, kind: Macro, operands: &[Estimate<'t>]) -> Estimate<'t> {
    let range = operands[0];
    let body = operands[operands.len() - 1];
    let count = range.max_size();
    let step = total(&operands[1..], kind.step_cost());
    let looping = |extra, size| Estimate {
        cost: total(&[range], count.saturating_mul(step)).saturating_add(extra),
        size,
        ..Estimate::default()
    };
    match kind {
        Macro::All | Macro::Exists => looping(1, None),
        Macro::ExistsOne => looping(2, None),
        Macro::ToList => Estimate { entries: Some((1, body.max_size())), ..looping(NEW_LIST_COST + 1, Some(count)) },
        Macro::ToMap | Macro::ToEntries => looping(NEW_MAP_COST + 1, Some(count)),
        Macro::SortBy => {
            let rule = if scalar_size(&expr.operands[1].ty).is_some() { Cost::Sort } else { Cost::SortTexts };
            let (sorting, size) = rule.of(std::iter::once(Operand { size: count, ..Operand::default() }));
            looping(sorting.saturating_add(2 * NEW_LIST_COST + 3), size)
        }
        Macro::Bind => Estimate { cost: total(operands, 0), ..body },
        // cel-go evaluates the receiver twice.
        Macro::OptMap | Macro::OptFlatMap => {
            Estimate { cost: total(&[range, range], step.saturating_add(NEW_LIST_COST)), ..Estimate::default() }
        }
    }
}
