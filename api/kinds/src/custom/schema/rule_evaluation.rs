//! Runs the CEL rules of a schema on an object, within one cost budget.

use std::{
    cell::LazyCell,
    fmt::Display,
    ops::ControlFlow::{self, Break, Continue},
};

use serde_json::Value;
use trireme_cel::{EvalError, Output};
use trireme_primitives::field::{FieldError, FieldErrorKind};

use super::{
    model::{INTEGER_OR_STRING, Schema},
    rule::{Programs, Rule},
    values::{ROOT_PATH, joined_path},
};
use crate::validation::Field;

/// For all rules on one object.
const COST_BUDGET: u64 = 10_000_000;
const MESSAGE_LIMIT_BYTES: usize = 5 * 1024;
/// How many rules that fail on unchanged values become warnings.
const WARNINGS_LIMIT: usize = 20;
const OUT_OF_BUDGET: &str = "failed due to running out of cost budget, no further validation rules will be run";
const CALL_TOO_COSTLY: &str = "no further validation rules will be run due to call cost exceeds limit";

pub struct Evaluation {
    budget: u64,
    /// Whether a rule may fail on a value that has not changed.
    ratchets: bool,
    warnings: Vec<String>,
}

/// A value that rules run on.
#[derive(Clone, Copy)]
struct Subject<'a> {
    schema: &'a Schema,
    new: &'a Field<'a>,
    old: Option<&'a Value>,
    /// For a value without an old one, this is about the nearest parent that has one.
    is_unchanged: &'a dyn Fn() -> bool,
}

impl Schema {
    /// Call this last. Rules rely on the types and sizes in the schema, and do not run if those are violated.
    pub fn validate_rules(&self, new: &Field, old: Option<&Value>) {
        use FieldErrorKind::{NotSupported, Required, TooLong, TooMany, TypeInvalid};
        if self.contains_rules && new.has_error_of(&[NotSupported, Required, TooLong, TooMany, TypeInvalid]) {
            let why = "some validation rules were not checked because the object was invalid; correct the existing errors to \
                       complete validation";
            return new.report(|_| FieldError::invalid(ROOT_PATH, Value::Null, why));
        }
        let mut evaluation = Evaluation { ratchets: true, ..Evaluation::strict() };
        evaluation.run(self, new, old);
        for warning in evaluation.warnings.iter() {
            new.warn(warning);
        }
    }
}

impl Subject<'_> {
    /// Reports that a rule could not be evaluated.
    fn fail(&self, why: impl Display) {
        let type_name = if self.schema.type_name == INTEGER_OR_STRING { "" } else { self.schema.type_name };
        self.new.report(|path| FieldError::invalid(joined_path(&path, ""), type_name, why.to_string()));
    }

    /// The same, and ends the evaluation.
    fn abort<T>(&self, why: impl Display) -> ControlFlow<(), T> {
        self.fail(why);
        Break(())
    }

    fn violation(&self, rule: &Rule, message: Option<String>) -> FieldError {
        let below = self.schema.resolve(&rule.field_path).map(|(path, _)| path).unwrap_or_default();
        let detail = match message {
            _ if rule.reason == FieldErrorKind::Duplicate => String::new(),
            Some(message) => message,
            None if rule.message.is_empty() => format!("failed rule: {}", rule.name()),
            None => rule.message.clone(),
        };
        let is_shown = matches!(rule.reason, FieldErrorKind::Invalid | FieldErrorKind::Duplicate)
            && !matches!(self.schema.type_name, "object" | "array");
        let value = is_shown.then(|| self.new.value().clone());
        FieldError { kind: rule.reason, path: joined_path(&self.new.path(), &below), value, detail }
    }
}

impl Evaluation {
    /// Rules must also hold for values that have not changed.
    pub fn strict() -> Self {
        Self { budget: COST_BUDGET, ratchets: false, warnings: Vec::new() }
    }

    pub fn run(&mut self, schema: &Schema, new: &Field, old: Option<&Value>) {
        // The reason for a break is reported already.
        let _ = self.value(Subject { schema, new, old, is_unchanged: &|| false });
    }

    fn value(&mut self, subject: Subject) -> ControlFlow<()> {
        let Subject { schema, new, old, is_unchanged: is_parent_unchanged } = subject;
        if !schema.contains_rules || new.is_null() {
            return Continue(());
        }
        let compared = LazyCell::new(|| if old.is_some() { schema.is_unchanged(new, old) } else { is_parent_unchanged() });
        let subject = Subject { old: old.filter(|old| !old.is_null()), is_unchanged: &|| *compared, ..subject };
        for rule in &schema.rules {
            self.rule(rule, subject)?;
        }
        for (name, schema, field) in schema.fields(new) {
            self.value(Subject { schema, new: &field, old: old.and_then(|old| old.get(name)), ..subject })?;
        }
        if let Some(items) = schema.items.as_ref().filter(|items| items.contains_rules) {
            for (item, (_, old)) in new.each().zip(schema.correlated_items(new, old)) {
                self.value(Subject { schema: items, new: &item, old, ..subject })?;
            }
        }
        Continue(())
    }

    fn rule(&mut self, rule: &Rule, subject: Subject) -> ControlFlow<()> {
        let budget_before = self.budget;
        if budget_before == 0 {
            return subject.abort(format_args!("validation {OUT_OF_BUDGET}"));
        }
        match subject.schema.cel_type().map(|self_type| rule.programs(self_type)) {
            Some(Ok(programs)) if programs.is_transition && subject.old.is_none() && !rule.has_optional_old => {}
            Some(Ok(programs)) => self.condition(rule, programs, subject)?,
            Some(Err(why)) => subject.fail(format_args!("rule compile error: {why}")),
            None => {}
        }
        // Constant and skipped rules have no cost in CEL, but they take time.
        self.budget = self.budget.min(budget_before - 1);
        Continue(())
    }

    fn condition(&mut self, rule: &Rule, programs: &Programs, subject: Subject) -> ControlFlow<()> {
        match programs.condition.evaluate(&[Some(subject.new), subject.old], &mut self.budget) {
            Ok(Output::Bool(true)) => {}
            Ok(_) => {
                let message = self.message(rule, programs, subject)?;
                if !self.ratchets || programs.is_transition || !(subject.is_unchanged)() {
                    subject.new.report(|_| subject.violation(rule, message));
                } else if self.warnings.len() < WARNINGS_LIMIT {
                    self.warnings.push(subject.violation(rule, message).to_string());
                }
            }
            Err(EvalError::BudgetExhausted) => subject.abort(format_args!("validation {OUT_OF_BUDGET}"))?,
            Err(error @ EvalError::CallLimit) => {
                subject.abort(format_args!("'{error}': {CALL_TOO_COSTLY} for rule: {}", rule.name()))?
            }
            Err(error @ EvalError::NoSuchOverload(_)) => {
                let why = "call arguments did not match a supported operator, function or macro signature";
                subject.fail(format_args!("'{error}': {why} for rule: {}", rule.name()));
            }
            Err(error) => subject.fail(format_args!("{error} evaluating rule: {}", rule.name())),
        }
        Continue(())
    }

    /// The result of `messageExpression`, if it is one line of text.
    fn message(&mut self, rule: &Rule, programs: &Programs, subject: Subject) -> ControlFlow<(), Option<String>> {
        let Some(Ok(program)) = &programs.message else { return Continue(None) };
        let is_usable = |text: &str| (1..=MESSAGE_LIMIT_BYTES).contains(&text.len()) && !text.contains('\n');
        match program.evaluate(&[Some(subject.new), subject.old], &mut self.budget) {
            Ok(Output::String(text)) if is_usable(text.trim()) => Continue(Some(text.trim().to_owned())),
            Err(EvalError::BudgetExhausted) => subject.abort(format_args!("messageExpression evaluation {OUT_OF_BUDGET}")),
            Err(EvalError::CallLimit) => {
                subject.abort(format_args!("{CALL_TOO_COSTLY} for messageExpression: {:?}", rule.message_source))
            }
            _ => Continue(None),
        }
    }
}
