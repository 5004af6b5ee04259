//! Evaluates a checked tree.

use crate::{
    access::AccessCheck,
    ast::{Expr, Macro, Node, Selection},
    cost::{Cost, Operand},
    error::{EvalError, Evaluated, failed, no_overload},
    library::{conversions, lists, operators},
    meter::{Meter, STEP_WORK},
    overload::Overload,
    scope::{Input, Scope},
    types::{AUTHORIZER, RESOURCE_CHECK, Shape, Type},
    value::{Entries, EntryIterator, Value},
};

type Computed<'a> = Evaluated<Value<'a>>;

pub(crate) fn evaluate<'a>(root: &'a Expr, types: &'a [Type], scope: &Scope<'a>, meter: &Meter) -> Computed<'a> {
    Evaluator { types, scope, locals: Vec::new(), meter }.evaluate(root)
}

/// The state of `||`, `&&`, `exists` or `all`. An error counts only if no other operand decides the result.
struct Junction {
    decisive: bool,
    result: Evaluated<bool>,
}

impl Junction {
    fn new(decisive: bool) -> Self {
        Junction { decisive, result: Ok(!decisive) }
    }

    /// Adds an operand, and returns whether the result is final. The first ordinary error is kept, because a later operand may
    /// still decide the result. An exceeded cost limit ends the evaluation at once.
    fn add(&mut self, operand: Computed, meter: &Meter) -> Evaluated<bool> {
        match operand.and_then(|value| value.as_bool()) {
            Ok(value) if value == self.decisive => self.result = Ok(value),
            Ok(_) => {}
            Err(error) => {
                let (EvalError::Failed(message) | EvalError::NoSuchOverload(message)) = &error else { return Err(error) };
                meter.work(message.len())?;
                if self.result.is_ok() {
                    self.result = Err(error);
                }
            }
        }
        Ok(self.result == Ok(self.decisive))
    }
}

/// What a macro has gathered so far.
enum Accumulator<'a> {
    Junction(Junction),
    Count(usize),
    Items(Vec<Value<'a>>),
    Values(Entries<'a>),
    Entries(Entries<'a>),
    SortKeys(Vec<Value<'a>>),
}

fn insert_new<'a>(entries: &mut Entries<'a>, key: Value<'a>, value: Value<'a>, meter: &Meter) -> Evaluated<()> {
    match entries.insert(key, value, meter)? {
        Some((key, _)) => Err(failed(format!("insert failed: key {} already exists", conversions::to_text(&key)?))),
        None => Ok(()),
    }
}

impl<'a> Accumulator<'a> {
    fn new(kind: Macro) -> Self {
        match kind {
            Macro::All | Macro::Exists => Accumulator::Junction(Junction::new(kind == Macro::Exists)),
            Macro::ExistsOne => Accumulator::Count(0),
            Macro::ToMap => Accumulator::Values(Entries::default()),
            Macro::ToEntries => Accumulator::Entries(Entries::default()),
            Macro::SortBy => Accumulator::SortKeys(Vec::new()),
            Macro::ToList | Macro::OptMap | Macro::OptFlatMap | Macro::Bind => Accumulator::Items(Vec::new()),
        }
    }

    /// Returns whether the result is final.
    fn add(&mut self, key: Value<'a>, body: Computed<'a>, meter: &Meter) -> Evaluated<bool> {
        match self {
            Accumulator::Junction(junction) => return junction.add(body, meter),
            Accumulator::Count(count) => *count += usize::from(body?.as_bool()?),
            Accumulator::Items(items) | Accumulator::SortKeys(items) => items.push(body?),
            Accumulator::Values(entries) => insert_new(entries, key, body?, meter)?,
            Accumulator::Entries(entries) => {
                let Value::Map(added) = body? else { return Err(no_overload()) };
                for entry in added.entries(meter) {
                    let (key, value) = entry?;
                    insert_new(entries, key, value, meter)?;
                }
            }
        }
        Ok(false)
    }

    fn finish(self, range: &Value<'a>, meter: &Meter) -> Computed<'a> {
        match (self, range) {
            (Accumulator::Junction(junction), _) => junction.result.map(Value::Bool),
            (Accumulator::Count(count), _) => Ok(Value::Bool(count == 1)),
            (Accumulator::Items(items), _) => Value::list(items.into_iter().map(Ok), meter),
            (Accumulator::Values(entries) | Accumulator::Entries(entries), _) => entries.finish(),
            (Accumulator::SortKeys(keys), Value::List(list)) => {
                meter.cost(Cost::Sort.of(std::iter::once(Operand { size: keys.len() as u64, ..Operand::default() })).0)?;
                lists::sort_by_keys(list, &keys, meter)
            }
            (Accumulator::SortKeys(_), _) => Err(no_overload()),
        }
    }
}

fn entries_of<'i, 'a>(range: &'i Value<'a>, meter: &'i Meter) -> Evaluated<EntryIterator<'i, 'a>> {
    match range {
        Value::List(list) => Ok(Box::new((0..).zip(list.items(meter)).map(|(index, item)| Ok((Value::Int(index), item?))))),
        Value::Map(map) => Ok(map.entries(meter)),
        other => Err(failed(format!("got '{}', expected iterable type", other.type_name()))),
    }
}

/// cel-go names the arguments only where a function has separate code for each of its overloads.
fn mismatch(name: &str, arguments: &[Value]) -> EvalError {
    if name.contains(['_', '@']) || matches!(name, "matches" | "contains" | "startsWith" | "endsWith") {
        return no_overload();
    }
    if name == "size" {
        return EvalError::NoSuchOverload(format!("no such overload: {name}"));
    }
    let types: Vec<&str> = arguments.iter().map(Value::type_name).collect();
    EvalError::NoSuchOverload(format!("no such overload: {name}({})", types.join(", ")))
}

struct Evaluator<'e, 'a> {
    types: &'a [Type],
    scope: &'e Scope<'a>,
    /// The variables of the enclosing macros.
    locals: Vec<Value<'a>>,
    meter: &'e Meter,
}

impl<'a> Evaluator<'_, 'a> {
    fn evaluate(&mut self, expr: &'a Expr) -> Computed<'a> {
        self.meter.work(STEP_WORK)?;
        let operands = &expr.operands[..];
        match &*expr.node {
            Node::Literal(literal) => Ok(literal.value()),
            Node::Variable(slot) => self.variable(*slot),
            Node::TypeName(name) => Ok(Value::Type(name)),
            Node::Select(selection, field) => self.select(*selection, &operands[0], field),
            Node::Call { name, overloads, .. } => self.call(name, overloads, operands),
            Node::Logic { decisive } => self.logic(Junction::new(*decisive), operands),
            Node::Conditional => {
                self.condition(&operands[0]).and_then(|holds| self.evaluate(&operands[if holds { 1 } else { 2 }]))
            }
            Node::List => self.list(operands),
            Node::Map => self.map(Entries::default(), operands),
            Node::Message(name) => self.map(Entries::of_message(name), operands),
            Node::IfPresent => self.evaluate(&operands[0]),
            Node::Macro(kind @ (Macro::OptMap | Macro::OptFlatMap), _) => self.map_optional(*kind, operands),
            Node::Macro(Macro::Bind, _) => self.bind(operands),
            Node::Macro(kind, variables) => self.comprehension(*kind, variables.len(), operands),
            // The checker refuses it.
            Node::Name(_) => Err(no_overload()),
        }
    }

    fn condition(&mut self, expr: &'a Expr) -> Evaluated<bool> {
        self.evaluate(expr)?.as_bool()
    }

    fn variable(&self, slot: usize) -> Computed<'a> {
        self.meter.cost(1)?;
        let Some(of) = self.types.get(slot) else {
            return Ok(self.locals[slot - self.types.len()].clone());
        };
        match (self.scope.inputs.get(slot).unwrap_or(&Input::Missing), of.shape()) {
            (Input::Json(json), Shape::Optional(of)) => Value::optional(Some(Value::from_json(json, of, self.meter)?)),
            (Input::Json(json), _) => Value::from_json(json, of, self.meter),
            (Input::Missing, Shape::Optional(_)) => Value::optional(None),
            (Input::Missing, _) => Err(failed("no such attribute(s)")),
            (Input::Authorizer(authorize), _) => Ok(Value::access(AUTHORIZER, *authorize, AccessCheck::default())),
            (Input::ResourceCheck(authorize, check), _) => Ok(Value::access(RESOURCE_CHECK, *authorize, (*check).clone())),
            (Input::Computed(_), _) => Err(failed("variables can only be read one by one")),
        }
    }

    fn select(&mut self, selection: Selection, operand: &'a Expr, field: &'a str) -> Computed<'a> {
        if let Node::Variable(slot) = *operand.node
            && slot < self.types.len()
            && let Some(Input::Computed(fields)) = self.scope.inputs.get(slot)
        {
            self.meter.cost(2)?;
            let found = self
                .scope
                .computed_field(fields, field, |program, meter| evaluate(&program.root, &program.types, self.scope, meter))?;
            return match selection {
                Selection::Value => found.ok_or_else(|| failed(format!("no such key: {field}"))),
                Selection::Optional => Value::optional(found),
                Selection::Presence => Ok(Value::Bool(found.is_some())),
            };
        }
        let container = self.evaluate(operand)?;
        let key = Value::borrowed(field);
        self.meter.cost((selection != Selection::Presence).into())?;
        match selection {
            Selection::Value => operators::index(&container, &key, self.meter),
            Selection::Optional => operators::find(&container, &key, self.meter).and_then(Value::optional),
            Selection::Presence => operators::find(&container, &key, self.meter).map(|found| Value::Bool(found.is_some())),
        }
    }

    fn call(&mut self, name: &str, overloads: &[&Overload], operands: &'a [Expr]) -> Computed<'a> {
        let mut arguments = Vec::with_capacity(operands.len());
        for operand in operands {
            // The alternative to an optional is evaluated only if it is needed.
            match (&arguments[..], name) {
                ([present @ Value::Optional(Some(_))], "or") => return Ok(present.clone()),
                ([Value::Optional(Some(present))], "orValue") => return Ok(present.content.clone()),
                _ => arguments.push(self.evaluate(operand)?),
            }
        }
        match overloads.iter().find(|overload| overload.takes(&arguments)) {
            Some(overload) => overload.call(&arguments, self.meter),
            None => Err(mismatch(name, &arguments)),
        }
    }

    fn logic(&mut self, mut junction: Junction, operands: &'a [Expr]) -> Computed<'a> {
        for operand in operands {
            if junction.add(self.evaluate(operand), self.meter)? {
                break;
            }
        }
        junction.result.map(Value::Bool)
    }

    fn item(&mut self, expr: &'a Expr) -> Evaluated<Option<Value<'a>>> {
        let value = self.evaluate(expr)?;
        if matches!(*expr.node, Node::IfPresent) { value.as_option() } else { Ok(Some(value)) }
    }

    fn list(&mut self, operands: &'a [Expr]) -> Computed<'a> {
        let mut items = Vec::new();
        for operand in operands {
            items.extend(self.item(operand)?);
        }
        Value::list(items.into_iter().map(Ok), self.meter)
    }

    fn map(&mut self, mut entries: Entries<'a>, operands: &'a [Expr]) -> Computed<'a> {
        for [key, value] in operands.as_chunks().0 {
            if let (key, Some(value)) = (self.evaluate(key)?, self.item(value)?) {
                entries.insert(key, value, self.meter)?;
            }
        }
        entries.finish()
    }

    fn map_optional(&mut self, kind: Macro, operands: &'a [Expr]) -> Computed<'a> {
        let Some(value) = self.evaluate(&operands[0])?.as_option()? else { return Value::optional(None) };
        self.meter.cost(kind.step_cost())?;
        self.locals.push(value);
        let result = self.evaluate(&operands[1]);
        self.locals.pop();
        if kind == Macro::OptMap { Value::optional(Some(result?)) } else { result }
    }

    fn bind(&mut self, operands: &'a [Expr]) -> Computed<'a> {
        let value = self.evaluate(&operands[0])?;
        self.locals.push(value);
        let result = self.evaluate(&operands[1]);
        self.locals.pop();
        result
    }

    fn comprehension(&mut self, kind: Macro, variables: usize, operands: &'a [Expr]) -> Computed<'a> {
        let range = self.evaluate(&operands[0])?;
        let outer = self.locals.len();
        let mut accumulator = Accumulator::new(kind);
        for entry in entries_of(&range, self.meter)? {
            let (key, value) = entry?;
            match (variables, &range) {
                (1, Value::List(_)) => self.locals.push(value),
                (1, _) => self.locals.push(key.clone()),
                _ => self.locals.extend([key.clone(), value]),
            }
            let body = self.step(kind, operands).transpose();
            self.locals.truncate(outer);
            if let Some(body) = body
                && accumulator.add(key, body, self.meter)?
            {
                break;
            }
        }
        accumulator.finish(&range, self.meter)
    }

    /// The value of a macro's body; `None` if the filter leaves this item out.
    fn step(&mut self, kind: Macro, operands: &'a [Expr]) -> Evaluated<Option<Value<'a>>> {
        if operands.len() == 3 && !self.condition(&operands[1])? {
            return Ok(None);
        }
        // Kubernetes charges `exists_one` only for the items that match.
        if kind != Macro::ExistsOne {
            self.meter.cost(kind.step_cost())?;
        }
        self.evaluate(&operands[operands.len() - 1]).map(Some)
    }
}
