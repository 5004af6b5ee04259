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
    programs: OnceLock<Result<Programs, String>>,
}

pub struct Programs {
    pub condition: Program,
    /// Whether the condition uses `oldSelf`.
    pub is_transition: bool,
    pub message: Option<Result<Program, String>>,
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
    pub fn programs(&self, self_type: &Type) -> &Result<Programs, String> {
        self.programs.get_or_init(|| {
            let old_type = if self.has_optional_old { self_type.clone().optional() } else { self_type.clone() };
            let variables = [("self", self_type.clone()), ("oldSelf", old_type)];
            let condition = match trireme_cel::compile(&self.source, &variables) {
                Ok(program) if program.result_type() == ResultType::Bool => Ok(program),
                Ok(_) => Err("cel expression must evaluate to a bool".to_owned()),
                Err(CompileError::Invalid(why)) => Err(format!("compilation failed: {why}")),
                Err(CompileError::Instantiation(why)) => Err(format!("program instantiation failed: {why}")),
            }?;
            let message =
                (!self.message_source.is_empty()).then(|| match trireme_cel::compile(&self.message_source, &variables) {
                    Ok(program) if program.result_type() == ResultType::String => Ok(program),
                    Ok(_) => Err("messageExpression must evaluate to a string".to_owned()),
                    Err(CompileError::Invalid(why)) => Err(format!("messageExpression compilation failed: {why}")),
                    Err(CompileError::Instantiation(why)) => Err(format!("messageExpression instantiation failed: {why}")),
                });
            Ok(Programs { is_transition: condition.uses("oldSelf"), condition, message })
        })
    }
}
