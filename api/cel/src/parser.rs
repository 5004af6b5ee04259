//! CEL's grammar, by precedence climbing. Stops at the first mistake. Time and memory are linear in the length of the source.

use crate::{
    ast::{Expr, Literal, Node, Selection},
    error::Issue,
    lexer::{self, Token, TokenKind},
    macros,
    overload::CallStyle,
    types::is_reserved,
};

// Both are cel-go's limits.
const MAX_SOURCE_CHARS: usize = 100_000;
pub(crate) const MAX_DEPTH: usize = 250;

const OPERAND_STARTS: &str =
    "{'[', '{', '(', '.', '-', '!', 'true', 'false', 'null', NUM_FLOAT, NUM_INT, NUM_UINT, STRING, BYTES, IDENTIFIER}";

type Parsed = Result<Expr, Issue>;

pub(crate) fn parse(source: &str) -> Parsed {
    let size = source.chars().count();
    if size > MAX_SOURCE_CHARS {
        return Err(Issue {
            at: None,
            message: format!("expression code point size exceeds limit: size: {size}, limit {MAX_SOURCE_CHARS}"),
        });
    }
    let mut parser = Parser { tokens: &lexer::tokens(source)?, position: 0, depth: 0 };
    let expr = parser.expression()?;
    if parser.peek(0).kind == TokenKind::End { Ok(expr) } else { Err(parser.unexpected("<EOF>")) }
}

fn precedence(operator: &str) -> Option<u8> {
    match operator {
        "||" => Some(1),
        "&&" => Some(2),
        "==" | "!=" | "<" | "<=" | ">" | ">=" | "in" => Some(3),
        "+" | "-" => Some(4),
        "*" | "/" | "%" => Some(5),
        _ => None,
    }
}

fn too_deep() -> Issue {
    Issue { at: None, message: format!("expression recursion limit exceeded: {MAX_DEPTH}") }
}

fn limit_height(expr: Expr) -> Parsed {
    if expr.height > MAX_DEPTH { Err(too_deep()) } else { Ok(expr) }
}

fn combine(operator: &Token, mut left: Expr, right: Expr) -> Parsed {
    let decisive = operator.text == "||";
    limit_height(match operator.text {
        // One node for the whole chain, so that its length does not count as depth.
        "||" | "&&" if matches!(*left.node, Node::Logic { decisive: chained } if chained == decisive) => {
            left.height = left.height.max(right.height + 1);
            left.operands.push(right);
            left
        }
        "||" | "&&" => Expr::new(operator.at, Node::Logic { decisive }, vec![left, right]),
        "in" => Expr::call(operator.at, "@in", CallStyle::Function, vec![left, right]),
        symbol => Expr::call(operator.at, &format!("_{symbol}_"), CallStyle::Function, vec![left, right]),
    })
}

fn if_present(expr: Expr) -> Expr {
    Expr::new(expr.at, Node::IfPresent, vec![expr])
}

struct Parser<'s> {
    tokens: &'s [Token<'s>],
    position: usize,
    depth: usize,
}

impl<'s> Parser<'s> {
    fn peek(&self, ahead: usize) -> &'s Token<'s> {
        &self.tokens[(self.position + ahead).min(self.tokens.len() - 1)]
    }

    fn advance(&mut self) -> &'s Token<'s> {
        let token = self.peek(0);
        self.position += 1;
        token
    }

    /// Takes `symbol` if it is next, and returns its offset.
    fn eat(&mut self, symbol: &str) -> Option<usize> {
        if self.peek(0).text == symbol { Some(self.advance().at) } else { None }
    }

    fn expect(&mut self, symbol: &str) -> Result<usize, Issue> {
        self.eat(symbol).ok_or_else(|| self.unexpected(&format!("'{symbol}'")))
    }

    fn unexpected(&self, expected: &str) -> Issue {
        let Token { at, text, kind } = self.peek(0);
        let message = if *kind == TokenKind::End && matches!(expected, "')'" | "']'") {
            format!("missing {expected} at '{text}'")
        } else if self.peek(1).text == expected.trim_matches('\'') {
            format!("extraneous input '{text}' expecting {expected}")
        } else {
            format!("mismatched input '{text}' expecting {expected}")
        };
        Issue::new(*at, format!("Syntax error: {message}"))
    }

    fn expression(&mut self) -> Parsed {
        let condition = self.binary(0)?;
        match self.eat("?") {
            Some(at) => self.conditional(at, condition),
            None => Ok(condition),
        }
    }

    fn conditional(&mut self, at: usize, condition: Expr) -> Parsed {
        self.depth += 1;
        let then = self.binary(0)?;
        self.expect(":")?;
        let otherwise = self.expression()?;
        self.depth -= 1;
        limit_height(Expr::new(at, Node::Conditional, vec![condition, then, otherwise]))
    }

    /// Reads operators that bind more tightly than `above`. Every recursion of the parser passes through here.
    fn binary(&mut self, above: u8) -> Parsed {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(too_deep());
        }
        let mut left = if matches!(self.peek(0).text, "!" | "-") { self.unary() } else { self.member() }?;
        while let Some(level) = precedence(self.peek(0).text).filter(|level| *level > above) {
            left = combine(self.advance(), left, self.binary(level)?)?;
        }
        self.depth -= 1;
        Ok(left)
    }

    fn unary(&mut self) -> Parsed {
        if self.is_at_negative_number() {
            return self.member();
        }
        let Token { at, text, .. } = self.peek(0);
        let count = std::iter::from_fn(|| self.eat(text)).count();
        let operand = self.member()?;
        limit_height(if count.is_multiple_of(2) {
            operand
        } else {
            Expr::call(*at, &format!("{text}_"), CallStyle::Function, vec![operand])
        })
    }

    fn is_at_negative_number(&self) -> bool {
        self.peek(0).text == "-" && matches!(self.peek(1).kind, TokenKind::Int | TokenKind::Literal(Literal::Double(_)))
    }

    fn member(&mut self) -> Parsed {
        let mut parsed = self.primary();
        loop {
            let expr = parsed.and_then(limit_height)?;
            let suffix = match self.peek(0).text {
                "." => Self::selection,
                "[" => Self::index,
                "{" => Self::message,
                _ => return Ok(expr),
            };
            parsed = suffix(self, expr);
        }
    }

    fn name(&mut self) -> Result<&'s str, Issue> {
        let token = self.advance();
        let shown = match token.kind {
            TokenKind::Name => return Ok(token.text),
            TokenKind::End => "",
            _ => token.text,
        };
        Err(Issue::new(token.at, format!("Syntax error: no viable alternative at input '.{shown}'")))
    }

    fn selection(&mut self, operand: Expr) -> Parsed {
        let at = self.advance().at;
        let selection = self.eat("?").map_or(Selection::Value, |_| Selection::Optional);
        let name = self.name()?;
        if selection == Selection::Value && self.peek(0).text == "(" {
            return self.call(name, CallStyle::Method, vec![operand]);
        }
        Ok(Expr::new(at, Node::Select(selection, name.to_owned()), vec![operand]))
    }

    fn call(&mut self, name: &str, style: CallStyle, mut operands: Vec<Expr>) -> Parsed {
        let at = self.advance().at;
        let mut has_more = self.peek(0).text != ")";
        while has_more {
            operands.push(self.expression()?);
            has_more = self.eat(",").is_some();
        }
        self.expect(")")?;
        macros::call_or_macro(at, name, style, operands)
    }

    fn index(&mut self, operand: Expr) -> Parsed {
        let at = self.advance().at;
        let name = self.eat("?").map_or("_[_]", |_| "_[?_]");
        let index = self.expression()?;
        self.expect("]")?;
        Ok(Expr::call(at, name, CallStyle::Function, vec![operand, index]))
    }

    fn message(&mut self, name: Expr) -> Parsed {
        let name = name.dotted_name(MAX_DEPTH).ok_or_else(|| self.unexpected("<EOF>"))?;
        self.aggregate(Node::Message(name), "}")
    }

    /// A literal with the name. Errors point to the colon after it.
    fn field_name(&mut self) -> Parsed {
        let name = self.name()?.to_owned();
        Ok(Expr::new(self.peek(0).at, Node::Literal(Literal::String(name)), Vec::new()))
    }

    /// Reads a list, a map or the fields of a message.
    fn aggregate(&mut self, node: Node, closer: &str) -> Parsed {
        let at = self.advance().at;
        let mut operands = Vec::new();
        while self.peek(0).text != closer {
            let wrap = if self.eat("?").is_some() { if_present } else { std::convert::identity };
            match node {
                Node::Map => operands.push(self.expression()?),
                Node::Message(_) => operands.push(self.field_name()?),
                _ => {}
            }
            if closer == "}" {
                self.expect(":")?;
            }
            operands.push(wrap(self.expression()?));
            if self.eat(",").is_none() {
                break;
            }
        }
        self.eat(closer).ok_or_else(|| self.unexpected(&format!("{{'{closer}', ','}}")))?;
        Ok(Expr::new(at, node, operands))
    }

    fn primary(&mut self) -> Parsed {
        match self.peek(0) {
            Token { text: "(", .. } => {
                self.advance();
                self.expression().and_then(|inner| self.expect(")").map(|_| inner))
            }
            Token { text: "[", .. } => self.aggregate(Node::List, "]"),
            Token { text: "{", .. } => self.aggregate(Node::Map, "}"),
            Token { text: ".", .. } | Token { kind: TokenKind::Name, .. } => self.name_or_call(),
            _ => self.literal(),
        }
    }

    fn name_or_call(&mut self) -> Parsed {
        self.eat(".");
        let at = self.peek(0).at;
        match self.name()? {
            name if is_reserved(name) => Err(Issue::new(at, format!("reserved identifier: {name}"))),
            name if self.peek(0).text == "(" => self.call(name, CallStyle::Function, Vec::new()),
            name => Ok(Expr::new(at, Node::Name(name.to_owned()), Vec::new())),
        }
    }

    fn literal(&mut self) -> Parsed {
        let at = self.peek(0).at;
        let sign: i8 = if self.is_at_negative_number() { -1 } else { 1 };
        self.eat("-");
        let literal = match &self.peek(0).kind {
            TokenKind::Int => {
                let value =
                    lexer::unsigned(self.peek(0).text).and_then(|value| (i128::from(value) * i128::from(sign)).try_into().ok());
                Literal::Int(value.ok_or_else(|| Issue::new(at, "invalid int literal"))?)
            }
            TokenKind::Literal(Literal::Double(value)) => Literal::Double(value * f64::from(sign)),
            TokenKind::Literal(literal) if self.peek(0).at == at => literal.clone(),
            _ => return Err(self.unexpected(OPERAND_STARTS)),
        };
        self.advance();
        Ok(Expr::new(at, Node::Literal(literal), Vec::new()))
    }
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn the_parser_ignores_names_and_types() {
        for source in ["Object{spec: Object.spec{?replicas: a.?b}}", "cel.bind(a, device.attributes['x'], a.y)", "1 + 'a'"] {
            assert!(parse(source).is_ok(), "{source}");
        }
        for source in ["", "1 +", "has(a)", "Object{1: 2}"] {
            let expected = if source == "has(a)" { "invalid argument to has() macro" } else { "Syntax error" };
            assert!(parse(source).is_err_and(|issue| issue.message.starts_with(expected)), "{source}");
        }
    }
}
