//! The values of an evaluation's variables.

use std::cell::{Cell, RefCell};

use serde_json::Value as Json;

use crate::{
    access::{AccessCheck, Authorize},
    checked::Program,
    error::{EvalError, Evaluated, failed},
    meter::Meter,
    parser::MAX_DEPTH,
    value::Value,
};

/// The value of one declared variable.
pub enum Input<'a> {
    /// `optional.none()` if its type is optional; otherwise reading it is an error.
    Missing,
    Json(&'a Json),
    /// For [`Type::authorizer`](crate::Type::authorizer).
    Authorizer(Authorize<'a>),
    /// For [`Type::resource_check`](crate::Type::resource_check).
    ResourceCheck(Authorize<'a>, &'a AccessCheck),
    /// The fields of an object, each evaluated when it is first read.
    Computed(&'a [ComputedField]),
}

/// An entry of an admission policy's `variables`. Its program must declare the same variables, in the same order, as its readers.
#[derive(Debug)]
pub struct ComputedField {
    pub name: String,
    /// The program, or the message that says why it does not compile.
    pub program: Result<Program, String>,
}

/// Programs that are evaluated in one scope share the values of its computed fields.
pub struct Scope<'a> {
    pub(crate) inputs: Vec<Input<'a>>,
    /// By the position of the field.
    computed: RefCell<Vec<Option<Evaluated<Value<'a>>>>>,
    /// What is left for the fields that the running program computes.
    budget: Cell<u64>,
    /// The sum of the heights of the fields that are being computed. It limits the recursion.
    height: Cell<usize>,
}

impl<'a> Scope<'a> {
    /// `inputs` are in the order of the declared variables.
    pub fn new(inputs: Vec<Input<'a>>) -> Self {
        Scope { inputs, computed: RefCell::default(), budget: Cell::new(0), height: Cell::new(0) }
    }

    /// Runs `evaluate`, and subtracts its cost from `budget`, together with the cost of the fields that it computes.
    pub(crate) fn metered<T>(&self, budget: &mut u64, evaluate: impl FnOnce(&Meter) -> Evaluated<T>) -> Evaluated<T> {
        let meter = Meter::new(*budget);
        self.budget.set(*budget);
        let result = evaluate(&meter);
        let left = self.budget.get().checked_sub(meter.spent());
        *budget = left.unwrap_or(0);
        left.map_or(Err(EvalError::BudgetExhausted), |_| result)
    }

    /// Evaluates a field when it is first read, and remembers the result, even an error.
    /// Returns `None` if there is no such field.
    pub(crate) fn computed_field(
        &self,
        fields: &'a [ComputedField],
        name: &str,
        evaluate: impl FnOnce(&'a Program, &Meter) -> Evaluated<Value<'a>>,
    ) -> Evaluated<Option<Value<'a>>> {
        let Some(position) = fields.iter().position(|field| field.name == name) else { return Ok(None) };
        if let Some(Some(known)) = self.computed.borrow().get(position) {
            return known.clone().map(Some);
        }
        let result = self.compute(&fields[position], evaluate);
        let mut computed = self.computed.borrow_mut();
        computed.resize(fields.len(), None);
        computed[position].insert(result).clone().map(Some)
    }

    fn compute(
        &self,
        ComputedField { name, program }: &'a ComputedField,
        evaluate: impl FnOnce(&'a Program, &Meter) -> Evaluated<Value<'a>>,
    ) -> Evaluated<Value<'a>> {
        let program = program.as_ref().map_err(|why| failed(format!("composited variable {name:?} fails to compile: {why}")))?;
        let outer = self.height.get();
        if outer + program.root.height > MAX_DEPTH {
            return Err(failed(format!("variables refer to each other more than {MAX_DEPTH} levels deep")));
        }
        self.height.set(outer + program.root.height);
        let meter = Meter::new(self.budget.get());
        let result = evaluate(program, &meter);
        self.height.set(outer);
        let left = self.budget.get().checked_sub(meter.spent());
        self.budget.set(left.unwrap_or(0));
        match (left, result) {
            (None, _) | (_, Err(EvalError::BudgetExhausted)) => Err(EvalError::BudgetExhausted),
            (_, Err(error)) => Err(failed(format!("composited variable {name:?} fails to evaluate: {error}"))),
            (_, value) => value,
        }
    }
}
