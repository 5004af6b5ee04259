//! Variables, budgets and the layout of errors.

use serde_json::json;
use trireme_cel::{EvalError, ListKind, Output, ResultType, Type, compile};

use crate::fixture::{self, BUDGET};

#[test]
fn errors_show_their_line_and_column() {
    let error = fixture::compile("true && // comment\nself.x").unwrap_err();
    assert_eq!(error.to_string(), "ERROR: <input>:2:5: undefined field 'x'\n | self.x\n | ....^");
}

#[test]
fn a_program_knows_its_result_type_and_its_variables() {
    for (source, result, uses_old) in [
        ("self > oldSelf", ResultType::Bool, true),
        ("string(self)", ResultType::String, false),
        ("[1].all(oldSelf, oldSelf > 0)", ResultType::Bool, false),
        ("dyn(true)", ResultType::Other, false),
    ] {
        let program = compile(source, &[("self", Type::integer()), ("oldSelf", Type::integer())]).unwrap();
        assert_eq!((program.result_type(), program.uses("oldSelf")), (result, uses_old), "{source}");
    }
}

#[test]
fn an_optional_variable_may_be_missing() {
    let program =
        compile("self > oldSelf.orValue(0)", &[("self", Type::integer()), ("oldSelf", Type::integer().optional())]).unwrap();
    let (one, two) = (json!(1), json!(2));
    assert_eq!(program.evaluate(&[Some(&one), None], &mut 100), Ok(Output::Bool(true)));
    assert_eq!(program.evaluate(&[Some(&one), Some(&two)], &mut 100), Ok(Output::Bool(false)));
    assert!(matches!(program.evaluate(&[None, None], &mut 100), Err(EvalError::Failed(_))));
}

#[test]
fn evaluations_share_a_budget() {
    let program =
        compile("self.all(x, x > 0) || true", &[("self", Type::list(Type::integer(), ListKind::Atomic, None))]).unwrap();
    let (list, mut budget) = (json!(vec![1; 100]), 800);
    assert_eq!((program.evaluate(&[Some(&list)], &mut budget), budget), (Ok(Output::Bool(true)), 299));
    assert_eq!((program.evaluate(&[Some(&list)], &mut budget), budget), (Err(EvalError::BudgetExhausted), 0));
}

#[test]
fn large_sets_are_compared_within_the_limit() {
    let set = Type::list(Type::integer(), ListKind::Set, None);
    let program = compile("self == oldSelf", &[("self", set.clone()), ("oldSelf", set)]).unwrap();
    let (up, down) = ((0..100_000).collect(), (0..100_000).rev().collect());
    assert_eq!(program.evaluate(&[Some(&up), Some(&down)], &mut { BUDGET }), Ok(Output::Bool(true)));
}
