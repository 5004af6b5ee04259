//! Expressions that try to use up stack, memory or time.

use trireme_cel::{CompileError, EvalError, PatternProblem, check_pattern};

use crate::fixture::{BUDGET, compile, evaluate};

/// What comes before, in the middle of, and after each way to nest.
const NESTINGS: [(&str, &str, &str); 12] = [
    ("(", "1", ")"),
    ("[", "1", "]"),
    ("{1:", "1", "}"),
    ("dyn(", "1", ")"),
    ("!(", "true", ")"),
    ("false?1:", "1", ""),
    ("", "1", "+1"),
    ("", "dyn(1)", ".a"),
    ("[0][", "0", "]"),
    ("[1].all(x,", "true", ")"),
    ("", "self.?i", ".optMap(x,x)"),
    ("''.replace('',", "''", ")"),
];

#[test]
fn deep_nesting_leaves_stack_for_the_caller_or_is_refused() {
    let test = || {
        for (before, middle, after) in NESTINGS {
            let nested = |depth| before.repeat(depth) + middle + &after.repeat(depth);
            assert_ne!(evaluate(&compile(&nested(248)).unwrap(), BUDGET), Err(EvalError::CallLimit));
            assert!(compile(&nested(6000)).unwrap_err().to_string().contains("recursion limit"), "{}", nested(1));
        }
        let pattern = "(a|b".repeat(32) + &")*".repeat(32);
        let both = format!("{}''.matches('{pattern}'){}", "[1].all(x,".repeat(247), ")".repeat(247));
        assert!(evaluate(&compile(&both).unwrap(), BUDGET).is_ok());
        assert!(matches!(compile(&"!{1:".repeat(6000)), Err(CompileError::Invalid(_))));
    };
    std::thread::Builder::new().stack_size(3 << 19).spawn(test).unwrap().join().unwrap();
}

#[test]
fn long_sources_compile_or_get_a_short_error() {
    assert!(compile(&("1<2&&".repeat(19_000) + "true")).is_ok());
    assert!(compile(&format!("[1]{}", ".map(x,{x:x})".repeat(200))).is_ok());
    assert!(compile(&("x||".repeat(33_000) + "x")).unwrap_err().to_string().len() < 1000);
    assert!(compile(&" ".repeat(3 << 20)).unwrap_err().to_string().contains("size exceeds limit"));
}

#[test]
fn exploding_evaluations_are_stopped() {
    let doubled = |seed: &str, step: &str, times| format!("[{seed}]{}", format!(".map(x, {step})").repeat(times));
    let (text, tree) = (doubled("'a'", "x + x", 16), doubled("1", "[x, x]", 60));
    let sources = [
        doubled("'a'", "x + x", 60),
        doubled("[1]", "x + x", 60),
        doubled("'a'", "'%s%s'.format([x, x])", 60),
        format!("{tree}.all(x, x == x)"),
        format!("{tree}.flatten(99)"),
        format!("'%s'.format({tree})"),
        format!("{text}.map(x, x.replace('', x))"),
        format!("{text}.map(x, lists.range(1000).map(i, x).join())"),
        format!("{text}.map(x, x.matches('[ab]{{1000}}a{{1000}}a{{1000}}c'))"),
        format!("{text}.map(x, x.findAll('a*b|a'))"),
        format!("{text}.all(x, lists.range(9000).all(i, self.labels[x] == ''))"),
        format!("lists.range(9000).all(i, {}true)", "true&&".repeat(5000)),
        "lists.range(9000).exists(i, 'a'.matches(string(i) + '.{999}'))".into(),
        "lists.range(9223372036854775807)".into(),
        "lists.range(9000).distinct()".into(),
        "[1, 2].all(x, ".repeat(60) + "true" + &")".repeat(60),
    ];
    for source in sources {
        // A tenth of the limit of a call keeps the test short.
        assert_eq!(evaluate(&compile(&source).unwrap(), 100_000), Err(EvalError::BudgetExhausted), "{source}");
    }
    let absorbing = compile(&format!("{text}.all(x, x.replace('', x) == '') || true")).unwrap();
    assert_eq!(evaluate(&absorbing, BUDGET), Err(EvalError::CallLimit));
    let deep = compile(&doubled("1", "[[[[{1: optional.of(x)}]]]]", 200)).unwrap();
    assert_eq!(evaluate(&deep, BUDGET), Err(EvalError::Failed("value is nested too deeply".into())));
}

#[test]
fn huge_patterns_are_refused() {
    for part in ["(", "[", "[[:", "a", "{1", r"\pL{1000}", r"(?i)[\x00-\x{10FFFF}]", "(?i)"] {
        let expected = match part {
            "(" => PatternProblem::TooDeep,
            "[" => PatternProblem::MissingBracket,
            _ => PatternProblem::TooLarge,
        };
        assert_eq!(check_pattern(&part.repeat(400_001)).unwrap_err().problem, expected, "{part}");
    }
}
