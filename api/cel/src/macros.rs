//! Recognises the calls that are macros. They stay single nodes: expanding `optMap` as cel-go does would double its receiver.

use std::ops::RangeInclusive;

use crate::{
    ast::{Expr, Macro, Node, Selection},
    error::Issue,
    overload::CallStyle,
};

const SIMPLE_NAME: &str = "argument must be a simple name";
const IDENTIFIER: &str = "argument is not an identifier";

/// Name, number of arguments, how many of them are variables, meaning, and the message for a variable that is no name.
const MACROS: &[(&str, RangeInclusive<usize>, usize, Macro, &str)] = &[
    ("all", 2..=2, 1, Macro::All, SIMPLE_NAME),
    ("all", 3..=3, 2, Macro::All, SIMPLE_NAME),
    ("exists", 2..=2, 1, Macro::Exists, SIMPLE_NAME),
    ("exists", 3..=3, 2, Macro::Exists, SIMPLE_NAME),
    ("exists_one", 2..=2, 1, Macro::ExistsOne, SIMPLE_NAME),
    ("exists_one", 3..=3, 2, Macro::ExistsOne, SIMPLE_NAME),
    ("existsOne", 3..=3, 2, Macro::ExistsOne, SIMPLE_NAME),
    ("map", 2..=3, 1, Macro::ToList, IDENTIFIER),
    ("filter", 2..=2, 1, Macro::ToList, IDENTIFIER),
    ("transformList", 3..=4, 2, Macro::ToList, SIMPLE_NAME),
    ("transformMap", 3..=4, 2, Macro::ToMap, SIMPLE_NAME),
    ("transformMapEntry", 3..=4, 2, Macro::ToEntries, SIMPLE_NAME),
    ("sortBy", 2..=2, 1, Macro::SortBy, IDENTIFIER),
    ("optMap", 2..=2, 1, Macro::OptMap, "optMap() variable name must be a simple identifier"),
    ("optFlatMap", 2..=2, 1, Macro::OptFlatMap, "optFlatMap() variable name must be a simple identifier"),
];

pub(crate) fn call_or_macro(at: usize, name: &str, style: CallStyle, mut operands: Vec<Expr>) -> Result<Expr, Issue> {
    if (name, style, operands.len()) == ("has", CallStyle::Function, 1) {
        let argument = operands.remove(0);
        return match *argument.node {
            Node::Select(Selection::Value, field) => {
                Ok(Expr::new(at, Node::Select(Selection::Presence, field), argument.operands))
            }
            _ => Err(Issue::new(argument.at, "invalid argument to has() macro")),
        };
    }
    let found = MACROS
        .iter()
        .find(|(known, arguments, ..)| style == CallStyle::Method && *known == name && arguments.contains(&(operands.len() - 1)));
    let Some(&(_, _, count, kind, problem)) = found else {
        return Ok(Expr::call(at, name, style, operands));
    };
    let mut variables = Vec::new();
    for argument in operands.drain(1..=count) {
        match *argument.node {
            Node::Name(name) if variables.contains(&name) => {
                return Err(Issue::new(argument.at, format!("duplicate variable name: {name}")));
            }
            Node::Name(name) => variables.push(name),
            _ => return Err(Issue::new(argument.at, problem)),
        }
    }
    if name == "filter" {
        operands.push(Expr::new(at, Node::Name(variables[0].clone()), Vec::new()));
    }
    Ok(Expr::new(at, Node::Macro(kind, variables), operands))
}
