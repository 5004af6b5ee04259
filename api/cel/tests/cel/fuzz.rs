//! Generated expressions and patterns never cause a panic, and evaluation agrees with the checker.

use proptest::{
    prelude::*,
    sample::{Index, select},
};
use regex::Regex;
use trireme_cel::{Output, ResultType, check_pattern, matches_pattern};

use crate::fixture::{compile, evaluate, rows};

const EXTREMES: &str = "0 -1 2 9223372036854775807 -9223372036854775808 18446744073709551615u 1e308 0.0/0.0 '' 'é€' b'\\xff' null [] {} \
    [[]] self self.set self.ports[0] self.?absent timestamp('9999-12-31T23:59:59Z') duration('-2562047h47m16.854775808s') quantity('9e99')";

fn known() -> impl Strategy<Value = &'static str> {
    select(rows().map(|row| row[0]).collect::<Vec<_>>())
}

fn run(source: &str) {
    let Ok(program) = compile(source) else { return };
    if let Ok(output) = evaluate(&program, 20_000) {
        // A dynamic part can have any type at run time.
        let is_static = !["dyn", "num", "pct"].iter().any(|word| source.contains(word));
        assert!(!is_static || program.result_type() != ResultType::Bool || matches!(output, Output::Bool(_)));
    }
}

/// A known expression with another one in place of an operand, which `dyn` may hide from the checker.
fn grafted() -> impl Strategy<Value = String> {
    let operand = Regex::new(r"self\.[a-z]+|'[^']*'|[0-9]+").unwrap();
    let graft = prop_oneof![known(), select(EXTREMES.split(' ').collect::<Vec<_>>())];
    (known(), any::<Index>(), select(vec!["", "dyn"]), graft).prop_map(move |(host, place, wrapper, graft)| {
        let places: Vec<_> = operand.find_iter(host).map(|found| found.range()).chain(std::iter::once(0..host.len())).collect();
        let place = place.get(&places);
        format!("{}{wrapper}({graft}){}", &host[..place.start], &host[place.end..])
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn damaged_expressions(source in known(), place: Index, removed in 0..3usize, inserted in "[ -~é€\n]{0,3}") {
        let place = place.index(source.len());
        run(&source.chars().take(place).chain(inserted.chars()).chain(source.chars().skip(place + removed)).collect::<String>());
    }

    #[test]
    fn expressions_with_other_operands(source in grafted()) {
        run(&source);
    }

    /// "Too large" is what a small pattern gets if its rewritten form is malformed.
    #[test]
    fn patterns_are_rewritten_correctly(pattern in r"([\[\](){}|*+?^$.,:&~\\aé12-]|\\[dWbQEx]|\(\?[is-]?|\{1\}){0,8}") {
        let is_consistent = match check_pattern(&pattern) {
            Ok(()) => matches_pattern(&pattern, "", |_| true).is_some(),
            Err(error) => error.problem != trireme_cel::PatternProblem::TooLarge,
        };
        prop_assert!(is_consistent, "{}", pattern);
    }
}
