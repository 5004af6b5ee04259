//! The `matchConditions` of a webhook or a policy.

use serde_json::Value;
use trireme_cel::{Output, Program};
use trireme_kinds::builtin::admission::expressions::{Compiler, Role};
use trireme_schema::json::Json;

use super::expression::{Evaluator, Expression, ExpressionError};

/// Kubernetes' `RuntimeCELCostBudgetMatchConditions`.
const BUDGET: u64 = 2_500_000;

/// Why it is unknown whether the conditions hold.
#[derive(Debug, thiserror::Error)]
pub enum ConditionsError {
    #[error(transparent)]
    One(ExpressionError),
    #[error("[{}]", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))]
    Several(Vec<ExpressionError>),
}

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

    /// The conditions that have compiled.
    pub fn programs(&self) -> impl Iterator<Item = &Program> {
        self.0.iter().flat_map(|condition| &condition.program)
    }

    /// One false condition decides, whatever errors the others have.
    pub fn hold(&self, evaluator: &Evaluator<'_>) -> Result<bool, ConditionsError> {
        if self.is_empty() {
            return Ok(true);
        }
        let mut series = evaluator.series(&[], BUDGET);
        let mut errors = Vec::new();
        for condition in &self.0 {
            match series.output(condition) {
                Ok(Output::Bool(false)) => return Ok(false),
                Ok(_) => {}
                Err(error @ ExpressionError::BudgetExhausted) => return Err(ConditionsError::One(error)),
                Err(error) if errors.contains(&error) => {}
                Err(error) => errors.push(error),
            }
        }
        match errors.len() {
            0 => Ok(true),
            1 => Err(ConditionsError::One(errors.remove(0))),
            _ => Err(ConditionsError::Several(errors)),
        }
    }
}
