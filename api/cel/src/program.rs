//! From source text to a program, and from a program to its result.

use serde_json::Value as Json;

use crate::{
    ast::{Expr, Node},
    checked::Program,
    checker::{self, Dialect},
    error::{CompileError, EvalError, report},
    estimate, evaluator, literals,
    meter::Meter,
    parser, patches,
    scope::{Input, Scope},
    types::{Ty, Type},
    value::{List, Value},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResultType {
    Bool,
    String,
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    Bool(bool),
    String(String),
    /// A list of nothing but strings.
    Strings(Vec<String>),
    Null,
    Other,
}

/// Parses and checks `source`, and estimates its cost. The first variable should be `self`: Kubernetes takes its size for some
/// values of unknown size.
pub fn compile(source: &str, variables: &[(&str, Type)]) -> Result<Program, CompileError> {
    compile_in(Dialect::Plain, source, variables)
}

/// As [`compile`], for an expression that may build `Object{…}` and `JSONPatch{…}`.
pub fn compile_patch(source: &str, variables: &[(&str, Type)]) -> Result<Program, CompileError> {
    compile_in(Dialect::Patches, source, variables)
}

pub(crate) fn compile_in(dialect: Dialect, source: &str, variables: &[(&str, Type)]) -> Result<Program, CompileError> {
    let mut root = parser::parse(source).map_err(|issue| report(source, vec![issue]))?;
    checker::check(&mut root, variables, dialect).map_err(|issues| report(source, issues))?;
    literals::check(&root).map_err(|issues| report(source, issues))?;
    literals::instantiate(&root).map_err(|error| CompileError::Instantiation(error.to_string()))?;
    let types: Vec<Type> = variables.iter().map(|(_, of)| of.clone()).collect();
    let used =
        variables.iter().enumerate().filter(|(slot, _)| reads(&root, *slot)).map(|(_, (name, _))| name.to_string()).collect();
    Ok(Program { max_cost: estimate::max_cost(&root, &types), root, types, used })
}

fn reads(expr: &Expr, slot: usize) -> bool {
    matches!(*expr.node, Node::Variable(read) if read == slot) || expr.operands.iter().any(|operand| reads(operand, slot))
}

fn selects(expr: &Expr, field: &str) -> bool {
    let is_of_first = || expr.operands.first().is_some_and(|of| matches!(*of.node, Node::Variable(0)));
    matches!(&*expr.node, Node::Select(_, name) if name == field && is_of_first())
        || expr.operands.iter().any(|operand| selects(operand, field))
}

fn strings(list: &List<'_>, meter: &Meter) -> Result<Output, EvalError> {
    let mut texts = Vec::new();
    for item in list.items(meter) {
        let Value::String(text) = item? else { return Ok(Output::Other) };
        meter.work(text.len())?;
        texts.push(text.to_string());
    }
    Ok(Output::Strings(texts))
}

impl Program {
    pub fn result_type(&self) -> ResultType {
        match self.root.ty {
            Ty::Bool => ResultType::Bool,
            Ty::String => ResultType::String,
            _ => ResultType::Other,
        }
    }

    /// As Kubernetes prints it: `bool`, `list(JSONPatch)`.
    pub fn result_name(&self) -> String {
        let ty = &self.root.ty;
        if ty.parts().is_empty() && !matches!(ty, Ty::Message(_)) { ty.name().to_owned() } else { ty.to_string() }
    }

    /// The type to declare for a [`ComputedField`](crate::ComputedField) with this program.
    pub fn computed_type(&self) -> Type {
        Type::computed(&self.root.ty)
    }

    /// Kubernetes' estimate of the worst cost of one evaluation.
    pub fn max_cost(&self) -> u64 {
        self.max_cost
    }

    pub fn uses(&self, variable: &str) -> bool {
        self.used.iter().any(|name| name == variable)
    }

    /// Whether the program names this field of its first variable.
    pub fn uses_field(&self, field: &str) -> bool {
        selects(&self.root, field)
    }

    /// Evaluates the program and takes its cost off `budget`. `values` are in the order of the variables. A missing value is
    /// `optional.none()` if its type is optional; otherwise reading it is an error.
    pub fn evaluate(&self, values: &[Option<&Json>], budget: &mut u64) -> Result<Output, EvalError> {
        let inputs = values.iter().map(|value| value.map_or(Input::Missing, Input::Json));
        self.evaluate_in(&Scope::new(inputs.collect()), budget)
    }

    /// As [`Program::evaluate`], for inputs of all kinds.
    pub fn evaluate_in<'a>(&'a self, scope: &Scope<'a>, budget: &mut u64) -> Result<Output, EvalError> {
        scope.metered(budget, |meter| match evaluator::evaluate(&self.root, &self.types, scope, meter)? {
            Value::Bool(value) => Ok(Output::Bool(value)),
            Value::String(text) => meter.work(text.len()).map(|()| Output::String(text.to_string())),
            Value::List(list) => strings(&list, meter),
            Value::Null => Ok(Output::Null),
            _ => Ok(Output::Other),
        })
    }

    /// As [`Program::evaluate_in`], with the whole result.
    pub fn evaluate_to_json<'a>(&'a self, scope: &Scope<'a>, budget: &mut u64) -> Result<Json, EvalError> {
        scope.metered(budget, |meter| patches::to_json(&evaluator::evaluate(&self.root, &self.types, scope, meter)?, None, meter))
    }
}
