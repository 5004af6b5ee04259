//! Results, errors and cost estimates agree with a real API server.

use trireme_cel::Output;

use crate::fixture::{BUDGET, compile, evaluate, rows};

/// The cost and the outcome, as the table writes them.
fn outcome(source: &str) -> (String, String) {
    let cost = match compile(source) {
        Ok(program) if program.max_cost() > BUDGET => return ("-".into(), "too expensive".into()),
        Ok(program) => program.max_cost(),
        Err(error) => {
            let text = error.to_string().replace("ERROR: <input>:", "");
            let messages: Vec<&str> = text.lines().filter(|line| !line.starts_with(" | ")).collect();
            return ("-".into(), format!("invalid: {}", messages.join(" | ")));
        }
    };
    let outcome = match evaluate(&compile(&format!("'%s'.format([[{source}]])")).unwrap(), BUDGET) {
        Ok(Output::String(list)) => list[1..list.len() - 1].to_owned(),
        Ok(other) => panic!("{source} gave {other:?}"),
        Err(error) => format!("error: {error}"),
    };
    (cost.to_string(), outcome)
}

/// The server reveals an estimate only as a factor with six decimals.
fn is_same_cost(ours: &str, theirs: &str) -> bool {
    match (ours.parse::<u64>(), theirs.parse()) {
        (Ok(ours), Ok(theirs)) => ours.abs_diff(theirs) <= theirs / 1_000_000,
        _ => ours == theirs,
    }
}

#[test]
fn expressions_have_the_outcome_and_the_cost_that_they_have_in_kubernetes() {
    assert!(rows().count() > 600);
    let differences: Vec<String> = rows()
        .map(|row| (outcome(row[0]), row))
        .filter(|((cost, outcome), row)| !is_same_cost(cost, row[1]) || outcome != row[row.len() - 1])
        .map(|((cost, outcome), row)| format!("{}\n    but got\t{cost}\t{outcome}", row.join("\t")))
        .collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
