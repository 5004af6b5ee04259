//! The compiled expressions of policies and match conditions, and one run of them.

use std::{borrow::Cow, cell::Cell};

use serde_json::Value;
use trireme_cel::{AccessCheck, AccessDecision, ComputedField, EvalError, Input, Output, Program, Scope};
use trireme_kinds::builtin::admission::expressions::{Compiler, Role};
use trireme_schema::json::Json;

/// Kubernetes' `RuntimeCELCostBudget`.
pub const POLICY_BUDGET: u64 = 10_000_000;

pub struct Expression {
    pub source: String,
    /// An object from before expressions were checked may have one that does not compile.
    pub program: Result<Program, String>,
}

impl Expression {
    pub fn compile(compiler: &Compiler, source: &Value, role: Role) -> Self {
        Self { source: source.text().to_owned(), program: compiler.compile(source.text(), role) }
    }
}

/// The inputs that are only made if an expression reads them.
#[derive(Clone, Copy, Default)]
pub struct Needs {
    pub request: bool,
    pub namespace: bool,
}

impl Needs {
    pub fn of_programs<'a>(programs: impl Iterator<Item = &'a Program>) -> Self {
        let mut needs = Self::default();
        for program in programs {
            needs.request |= program.uses("request");
            needs.namespace |= program.uses("namespaceObject");
        }
        needs
    }
}

pub struct Inputs<'a> {
    pub object: Cow<'a, Value>,
    pub old: Cow<'a, Value>,
    pub params: Cow<'a, Value>,
    pub request: Value,
    pub namespace: Value,
    pub request_resource: AccessCheck,
}

/// Why an expression has no value.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum ExpressionError {
    /// Holds the message of the compiler.
    #[error("compilation error: {0}")]
    NotCompiled(String),
    #[error("expression '{expression}' resulted in error: {error}")]
    Evaluation { expression: String, error: EvalError },
    /// The following expressions cannot run either.
    #[error("{}", EvalError::BudgetExhausted)]
    BudgetExhausted,
}

pub struct Evaluator<'e> {
    pub inputs: &'e Inputs<'e>,
    pub authorize: &'e dyn Fn(&AccessCheck) -> AccessDecision,
    pub budget_limit: u64,
    pub has_run_out: Cell<bool>,
}

/// Expressions that share a budget, and the values of their variables.
pub struct Series<'s> {
    scope: Scope<'s>,
    budget: u64,
    has_run_out: &'s Cell<bool>,
}

impl Evaluator<'_> {
    pub fn series<'s>(&'s self, variables: &'s [ComputedField], budget: u64) -> Series<'s> {
        let Inputs { object, old, params, request, namespace, request_resource } = self.inputs;
        let mut inputs = Vec::from([&**object, &**old, &**params, request, namespace].map(Input::Json));
        inputs.push(Input::Authorizer(self.authorize));
        inputs.push(Input::ResourceCheck(self.authorize, request_resource));
        inputs.push(Input::Computed(variables));
        Series { scope: Scope::new(inputs), budget: budget.min(self.budget_limit), has_run_out: &self.has_run_out }
    }
}

impl<'s> Series<'s> {
    pub fn output(&mut self, expression: &'s Expression) -> Result<Output, ExpressionError> {
        self.run(expression, Program::evaluate_in)
    }

    pub fn json(&mut self, expression: &'s Expression) -> Result<Value, ExpressionError> {
        self.run(expression, Program::evaluate_to_json)
    }

    fn run<T>(
        &mut self,
        Expression { source, program }: &'s Expression,
        evaluate: impl FnOnce(&'s Program, &Scope<'s>, &mut u64) -> Result<T, EvalError>,
    ) -> Result<T, ExpressionError> {
        let program = program.as_ref().map_err(|why| ExpressionError::NotCompiled(why.clone()))?;
        evaluate(program, &self.scope, &mut self.budget).map_err(|error| {
            if error == EvalError::BudgetExhausted {
                self.has_run_out.set(true);
                return ExpressionError::BudgetExhausted;
            }
            ExpressionError::Evaluation { expression: source.clone(), error }
        })
    }
}
