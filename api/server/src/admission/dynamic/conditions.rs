//! The `matchConditions` of a webhook or a policy.

use serde_json::Value;
use trireme_cel::{Output, Program};
use trireme_kinds::builtin::admission::expressions::{Compiler, Role};
use trireme_schema::json::Json;

use super::expression::{Evaluator, Expression, Failure};

/// Kubernetes' `RuntimeCELCostBudgetMatchConditions`.
const BUDGET: u64 = 2_500_000;

pub struct Conditions(Vec<Expression>);

impl Conditions {
    /// `owner` is a webhook, or the spec of a policy.
    pub fn compile(owner: &Value) -> Self {
        let compiler = Compiler::for_conditions(owner);
        let compile = |condition: &Value| Expression::compile(&compiler, &condition["expression"], Role::Condition);
        Self(owner["matchConditions"].items().iter().map(compile).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn programs(&self) -> impl Iterator<Item = &Result<Program, String>> {
        self.0.iter().map(|condition| &condition.program)
    }

    /// One false condition decides, whatever errors the others have.
    pub fn hold(&self, evaluator: &Evaluator<'_>) -> Result<bool, String> {
        if self.is_empty() {
            return Ok(true);
        }
        let mut series = evaluator.series(&[], BUDGET);
        let mut errors = Vec::new();
        for condition in &self.0 {
            match series.output(condition) {
                Ok(Output::Bool(false)) => return Ok(false),
                Ok(_) => {}
                Err(Failure::Expression(why)) if errors.contains(&why) => {}
                Err(Failure::Expression(why)) => errors.push(why),
                Err(budget) => return Err(budget.into_message()),
            }
        }
        match errors.len() {
            0 => Ok(true),
            1 => Err(errors.remove(0)),
            _ => Err(format!("[{}]", errors.join(", "))),
        }
    }
}
