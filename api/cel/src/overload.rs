//! One signature of a function: the types that it takes, what it costs, and the code behind it.

use std::sync::Arc;

use crate::{
    cost::{Cost, Operand},
    error::{Evaluated, no_overload},
    meter::Meter,
    types::{self, Ty},
    value::{List, Value},
};

pub(crate) type Implementation = for<'c, 'a> fn(&Call<'c, 'a>) -> Evaluated<Value<'a>>;

/// A row of a library. Its signature reads `string .split string int? -> list:string`:
/// the receiver if it is a method, the name, the parameters and the result. A last parameter with `?` may be left out.
/// `A` and `B` are type parameters. `{a,b}` repeats the row for each alternative, as in a shell, and so does `for $ in a,b`.
pub(crate) type Function = (&'static str, Cost, Implementation);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum CallStyle {
    Function,
    Method,
}

#[derive(Clone, Debug)]
pub(crate) struct Overload {
    pub name: String,
    pub style: CallStyle,
    pub cost: Cost,
    /// Including the receiver.
    parameters: Vec<Ty>,
    result: Ty,
    implementation: Implementation,
}

fn expand_braces(text: String) -> Vec<String> {
    match text.splitn(3, ['{', '}']).collect::<Vec<_>>()[..] {
        [head, choices, tail] => choices.split(',').flat_map(|choice| expand_braces([head, choice, tail].concat())).collect(),
        _ => vec![text],
    }
}

fn parse_type<'s>(words: &mut impl Iterator<Item = &'s str>) -> Ty {
    match words.next().expect("a signature names every part of a type") {
        "A" => Ty::Parameter(0),
        "B" => Ty::Parameter(1),
        "list" => Ty::list(parse_type(words)),
        "map" => Ty::map(parse_type(words), parse_type(words)),
        "optional" => Ty::optional(parse_type(words)),
        "type" => Ty::Type(Arc::new(parse_type(words))),
        word => {
            let opaque = types::OPAQUE.map(Ty::Opaque);
            let mut known = Ty::ORDERED.into_iter().chain(opaque).chain([Ty::Dyn]);
            known.find(|ty| ty.to_string().rsplit('.').next() == Some(word)).expect("a signature names only known types")
        }
    }
}

fn bind(parameter: &Ty, argument: &Ty, bound: &mut [Ty; 2]) -> Option<()> {
    match (parameter, parameter.parts()) {
        (Ty::Parameter(index), _) => bound[*index].join(argument).map(|joined| bound[*index] = joined),
        (_, []) => parameter.join(argument).map(drop),
        _ if argument.is_unknown() => Some(()),
        (_, parts) if parameter.name() == argument.name() => {
            for (part, argument_part) in parts.iter().zip(argument.parts()) {
                bind(part, argument_part, bound)?;
            }
            Some(())
        }
        _ => None,
    }
}

fn substitute(ty: &Ty, bound: &[Ty; 2]) -> Ty {
    if let Ty::Parameter(index) = ty { bound[*index].clone() } else { ty.with_parts(&|part| substitute(part, bound)) }
}

impl Overload {
    pub fn expand(&(signature, cost, implementation): &Function) -> Vec<Overload> {
        let (template, variants) = signature.split_once(" for $ in ").unwrap_or((signature, ""));
        let variants = variants.replace("ordered", "int,uint,double,bool,duration,timestamp,string,bytes");
        let mut overloads = Vec::new();
        for signature in variants.split(',').flat_map(|variant| expand_braces(template.replace('$', variant))) {
            let mut words: Vec<&str> = signature.split(' ').filter(|word| *word != "->").collect();
            let (style, name) = if words[1].starts_with('.') {
                (CallStyle::Method, &words.remove(1)[1..])
            } else {
                (CallStyle::Function, words.remove(0))
            };
            let mut parameters: Vec<Ty> =
                words.iter().map(|word| parse_type(&mut word.trim_end_matches('?').split(':'))).collect();
            let result = parameters.pop().expect("a signature has a result");
            let mut overload = Overload { name: name.to_owned(), style, cost, parameters, result, implementation };
            if signature.contains("? ->") {
                overloads.push(overload.clone());
                overload.parameters.pop();
            }
            overloads.push(overload);
        }
        overloads
    }

    /// The type of the result; `None` if the overload does not take such arguments.
    pub fn result_for(&self, arguments: &[&Ty]) -> Option<Ty> {
        if arguments.len() != self.parameters.len() {
            return None;
        }
        let mut bound = [Ty::Open, Ty::Open];
        for (parameter, argument) in self.parameters.iter().zip(arguments) {
            bind(parameter, argument, &mut bound)?;
        }
        Some(substitute(&self.result, &bound))
    }

    /// Whether the overload takes these values. Implementations check the items of lists themselves.
    pub fn takes(&self, arguments: &[Value]) -> bool {
        self.parameters
            .iter()
            .zip(arguments)
            .all(|(ty, value)| matches!(ty, Ty::Dyn | Ty::Parameter(_)) || ty.name() == value.type_name())
    }

    /// Charges for the call and makes it. An implementation counts only the work that exceeds a pass over its strings.
    pub fn call<'a>(&self, arguments: &[Value<'a>], meter: &Meter) -> Evaluated<Value<'a>> {
        let bytes = arguments.iter().map(Value::text_bytes).sum();
        match self.cost {
            Cost::Lookup | Cost::Compare | Cost::PassOverSecond(_) => meter.scan(bytes)?,
            _ => meter.work(bytes)?,
        }
        meter.cost(self.cost.at_run_time().of(arguments.iter().map(run_time_operand)).0)?;
        (self.implementation)(&Call { name: &self.name, arguments, meter })
    }
}

fn run_time_operand(value: &Value) -> Operand {
    let integer = if let Value::Int(value) = value { Some(*value) } else { None };
    Operand { size: value.size() as u64, integer, ..Operand::default() }
}

/// What an implementation gets. There are as many arguments as the signature says.
pub(crate) struct Call<'c, 'a> {
    pub name: &'c str,
    pub arguments: &'c [Value<'a>],
    pub meter: &'c Meter,
}

impl<'a> std::ops::Index<usize> for Call<'_, 'a> {
    type Output = Value<'a>;

    fn index(&self, position: usize) -> &Value<'a> {
        &self.arguments[position]
    }
}

impl<'a> Call<'_, 'a> {
    pub fn text(&self, position: usize) -> Evaluated<&str> {
        if let Some(Value::String(text)) = self.arguments.get(position) { Ok(text) } else { Err(no_overload()) }
    }

    pub fn int(&self, position: usize) -> Evaluated<i64> {
        if let Some(Value::Int(value)) = self.arguments.get(position) { Ok(*value) } else { Err(no_overload()) }
    }

    pub fn list(&self, position: usize) -> Evaluated<&List<'a>> {
        if let Value::List(list) = &self[position] { Ok(list) } else { Err(no_overload()) }
    }

    /// The items of the first argument.
    pub fn items(&self) -> Evaluated<impl DoubleEndedIterator<Item = Evaluated<Value<'a>>>> {
        Ok(self.list(0)?.items(self.meter))
    }

    /// A count that means "no limit" if it is negative or left out.
    pub fn limit(&self, position: usize) -> usize {
        self.int(position).ok().and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX)
    }
}
