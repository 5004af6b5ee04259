//! One CEL rule of `x-kubernetes-validations`.

use std::sync::OnceLock;

use serde_json::Value;
use trireme_cel::{CompileError, Program, ResultType, Type};
use trireme_primitives::field::FieldErrorKind;
use trireme_schema::json::Json;

pub struct Rule {
    pub source: String,
    pub message: String,
    pub message_source: String,
    pub reason: FieldErrorKind,
    pub field_path: String,
    /// Whether a rule with `oldSelf` also runs without an old value.
    pub has_optional_old: bool,
    programs: OnceLock<Result<Programs, ConditionError>>,
}

pub struct Programs {
    pub condition: Program,
    /// Whether the condition uses `oldSelf`.
    pub is_transition: bool,
    pub message: Option<Result<Program, MessageError>>,
}

/// Why the `rule` expression cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConditionError {
    #[error("cel expression must evaluate to a bool")]
    NotBool,
    #[error("compilation failed: {0}")]
    Invalid(CompileError),
    #[error("program instantiation failed: {0}")]
    Instantiation(CompileError),
}

/// Why the `messageExpression` cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum MessageError {
    #[error("messageExpression must evaluate to a string")]
    NotString,
    #[error("messageExpression compilation failed: {0}")]
    Invalid(CompileError),
    #[error("messageExpression instantiation failed: {0}")]
    Instantiation(CompileError),
}

impl Rule {
    pub const REASONS: [FieldErrorKind; 4] =
        [FieldErrorKind::Duplicate, FieldErrorKind::Forbidden, FieldErrorKind::Invalid, FieldErrorKind::Required];

    pub(super) fn new(source: &Value) -> Self {
        Self {
            source: source["rule"].text().to_owned(),
            message: source["message"].text().trim().to_owned(),
            message_source: source["messageExpression"].text().to_owned(),
            reason: Self::REASONS.into_iter().find(|kind| source["reason"] == kind.reason()).unwrap_or(FieldErrorKind::Invalid),
            field_path: source["fieldPath"].text().to_owned(),
            has_optional_old: source["optionalOldSelf"].flag(),
            programs: OnceLock::new(),
        }
    }

    /// How errors refer to the rule.
    pub(super) fn name(&self) -> &str {
        if self.message.is_empty() { self.source.trim() } else { &self.message }
    }

    /// Compiles the rule at the first call. The programs take `self` and `oldSelf`.
    pub fn programs(&self, self_type: &Type) -> &Result<Programs, ConditionError> {
        self.programs.get_or_init(|| {
            let old_type = if self.has_optional_old { self_type.clone().optional() } else { self_type.clone() };
            let variables = [("self", self_type.clone()), ("oldSelf", old_type)];
            let condition = compile_condition(&self.source, &variables)?;
            let message =
                if self.message_source.is_empty() { None } else { Some(compile_message(&self.message_source, &variables)) };
            Ok(Programs { is_transition: condition.uses("oldSelf"), condition, message })
        })
    }
}

fn compile_condition(source: &str, variables: &[(&str, Type)]) -> Result<Program, ConditionError> {
    match trireme_cel::compile(source, variables) {
        Ok(program) if program.result_type() == ResultType::Bool => Ok(program),
        Ok(_) => Err(ConditionError::NotBool),
        Err(error @ CompileError::Invalid(_)) => Err(ConditionError::Invalid(error)),
        Err(error @ CompileError::Instantiation(_)) => Err(ConditionError::Instantiation(error)),
    }
}

fn compile_message(source: &str, variables: &[(&str, Type)]) -> Result<Program, MessageError> {
    match trireme_cel::compile(source, variables) {
        Ok(program) if program.result_type() == ResultType::String => Ok(program),
        Ok(_) => Err(MessageError::NotString),
        Err(error @ CompileError::Invalid(_)) => Err(MessageError::Invalid(error)),
        Err(error @ CompileError::Instantiation(_)) => Err(MessageError::Instantiation(error)),
    }
}
