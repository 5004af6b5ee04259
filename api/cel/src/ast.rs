//! The tree of an expression. The parser builds it; the checker resolves its names and fills in its types.

use crate::{
    overload::{CallStyle, Overload},
    types::Ty,
    value::{Shared, Value},
};

#[derive(Debug)]
pub(crate) struct Expr {
    /// The offset in bytes that errors point to.
    pub at: usize,
    /// The parser limits the height, so every later stage may recurse.
    pub height: usize,
    pub ty: Ty,
    pub node: Box<Node>,
    pub operands: Vec<Expr>,
}

#[derive(Debug)]
pub(crate) enum Node {
    Literal(Literal),
    /// The checker turns it into `Variable` or `TypeName`.
    Name(String),
    /// The position in a list of the declared variables, followed by the variables of the enclosing macros.
    Variable(usize),
    TypeName(&'static str),
    Select(Selection, String),
    /// Also operators. The receiver of a method is the first operand.
    Call {
        name: String,
        style: CallStyle,
        overloads: Vec<&'static Overload>,
    },
    /// `||` or `&&` over two or more operands, with the value that decides the result.
    Logic {
        decisive: bool,
    },
    Conditional,
    List,
    /// Keys and values alternate.
    Map,
    /// `?x` in a list or a map: left out if it has no value.
    IfPresent,
    /// `Name{field: value}`, with the same operands as a map. Only patches have such types.
    Message(String),
    /// With the names of its variables. The operands are the range, perhaps a filter, and the body.
    Macro(Macro, Vec<String>),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Literal {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(String),
    Bytes(Vec<u8>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Selection {
    /// `a.b`
    Value,
    /// `a.?b`
    Optional,
    /// `has(a.b)`
    Presence,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Macro {
    All,
    Exists,
    ExistsOne,
    /// `map`, `filter` and `transformList`.
    ToList,
    ToMap,
    ToEntries,
    SortBy,
    OptMap,
    OptFlatMap,
    /// `cel.bind`. The variable has the value of the first operand.
    Bind,
}

impl Macro {
    /// What Kubernetes charges for each item on top of the filter and the body. It expands macros into loops with an accumulator.
    pub fn step_cost(self) -> u64 {
        match self {
            Macro::All | Macro::ToMap | Macro::OptMap => 3,
            Macro::Exists => 4,
            Macro::ExistsOne | Macro::ToEntries | Macro::OptFlatMap => 2,
            Macro::ToList | Macro::SortBy => 12,
            Macro::Bind => 0,
        }
    }
}

impl Expr {
    pub fn new(at: usize, node: Node, operands: Vec<Expr>) -> Expr {
        let height = operands.iter().map(|operand| operand.height + 1).max().unwrap_or(0);
        Expr { at, height, ty: Ty::Error, node: Box::new(node), operands }
    }

    pub fn call(at: usize, name: &str, style: CallStyle, operands: Vec<Expr>) -> Expr {
        Expr::new(at, Node::Call { name: name.to_owned(), style, overloads: Vec::new() }, operands)
    }

    pub fn literal(&self) -> Option<&Literal> {
        if let Node::Literal(literal) = &*self.node { Some(literal) } else { None }
    }

    /// `a.b.c`, if the expression is such a name of at most `max_parts` parts.
    pub fn dotted_name(&self, max_parts: usize) -> Option<String> {
        match &*self.node {
            Node::Name(name) => Some(name.clone()),
            Node::Select(Selection::Value, field) if max_parts > 1 => {
                Some(self.operands[0].dotted_name(max_parts - 1)? + "." + field)
            }
            _ => None,
        }
    }
}

impl Literal {
    pub fn ty(&self) -> Ty {
        match self {
            Literal::Null => Ty::Null,
            Literal::Bool(_) => Ty::Bool,
            Literal::Int(_) => Ty::Int,
            Literal::Uint(_) => Ty::Uint,
            Literal::Double(_) => Ty::Double,
            Literal::String(_) => Ty::String,
            Literal::Bytes(_) => Ty::Bytes,
        }
    }

    pub fn value(&self) -> Value<'_> {
        match self {
            Literal::Null => Value::Null,
            Literal::Bool(value) => Value::Bool(*value),
            Literal::Int(value) => Value::Int(*value),
            Literal::Uint(value) => Value::Uint(*value),
            Literal::Double(value) => Value::Double(*value),
            Literal::String(text) => Value::borrowed(text),
            Literal::Bytes(bytes) => Value::Bytes(Shared::Borrowed(bytes)),
        }
    }
}
