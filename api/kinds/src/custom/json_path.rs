//! Kubernetes' dialect of JSONPath (`k8s.io/client-go/util/jsonpath`), as far as a single expression can use it.

use std::cmp::Ordering;

use serde_json::Value;
use trireme_schema::json::Json;

const PATH_LIMIT_BYTES: usize = 4096;
/// How many values one evaluation may look at. Unions and `..` multiply them.
const VISITS_LIMIT: usize = 100_000;

pub struct JsonPath(Vec<JsonPathSegment>);

enum JsonPathSegment {
    Field(String),
    /// `.*`
    Children,
    /// `..`
    Descendants,
    Index(isize),
    /// `[start:end:step]`, or `[*]`.
    Slice([Option<isize>; 3]),
    /// `[0,2]`
    Union(Vec<JsonPath>),
    /// `[?(@.type=="Ready")]`, or `[?(@.reason)]`.
    Filter(JsonPath, Option<Comparison>),
    Literal(Value),
}

struct Comparison {
    accepts: fn(Ordering) -> bool,
    right: JsonPath,
}

impl JsonPath {
    pub fn parse(text: &str) -> Option<Self> {
        let mut steps = Vec::new();
        let mut rest = Some(text).filter(|text| text.len() <= PATH_LIMIT_BYTES)?;
        loop {
            rest = rest.trim_start_matches([' ', '@', '$']);
            if rest.is_empty() {
                return Some(Self(steps));
            }
            let (step, after) = if let Some(after) = rest.strip_prefix("..") {
                (JsonPathSegment::Descendants, if after.starts_with(char::is_alphanumeric) { &rest[1..] } else { after })
            } else if let Some(after) = rest.strip_prefix('.') {
                parse_field(after)
            } else if let Some(after) = rest.strip_prefix("[?(") {
                parse_filter(after)?
            } else {
                let (inside, after) = rest.strip_prefix('[')?.split_once(']')?;
                (JsonPathSegment::Union(inside.split(',').map(parse_subscript).collect::<Option<_>>()?), after)
            };
            steps.push(step);
            rest = after;
        }
    }

    /// The result is `None` as well if the path does not fit the object, such as an index beyond the end of a list.
    pub fn first<'a>(&'a self, object: &'a Value) -> Option<&'a Value> {
        self.all(object, &mut 0)?.first().copied()
    }

    fn all<'a>(&'a self, start: &'a Value, visits: &mut usize) -> Option<Vec<&'a Value>> {
        self.0.iter().try_fold(vec![start], |values, step| {
            let mut next = Vec::new();
            for value in values {
                let found = step.apply(value, visits)?;
                *visits = Some(*visits + 1 + found.len()).filter(|visits| *visits <= VISITS_LIMIT)?;
                next.extend(found);
            }
            Some(next)
        })
    }
}

fn parse_field(text: &str) -> (JsonPathSegment, &str) {
    let end = text.match_indices([' ', '.', ',', '[', ']', '$', '@', '{', '}']).find(|(at, _)| !text[..*at].ends_with('\\'));
    let (name, rest) = text.split_at(end.map_or(text.len(), |(at, _)| at));
    (if name == "*" { JsonPathSegment::Children } else { JsonPathSegment::Field(name.replace('\\', "")) }, rest)
}

fn parse_subscript(text: &str) -> Option<JsonPath> {
    let text = text.trim();
    if let Some(name) = text.strip_prefix('\'') {
        return JsonPath::parse(&format!(".{}", name.strip_suffix('\'')?));
    }
    let mut bounds = [None; 3];
    for (position, bound) in text.split(':').enumerate().filter(|(_, bound)| !bound.is_empty() && text != "*") {
        *bounds.get_mut(position)? = Some(bound.parse().ok()?);
    }
    let step =
        if text.contains([':', '*']) { JsonPathSegment::Slice(bounds) } else { JsonPathSegment::Index(bounds[0].unwrap_or(0)) };
    Some(JsonPath(vec![step]))
}

fn parse_filter(text: &str) -> Option<(JsonPathSegment, &str)> {
    const OPERATOR: [char; 4] = ['!', '<', '>', '='];
    let (inside, rest) = text.split_once(")]")?;
    let (left, comparison) = inside.split_at(inside.find(OPERATOR).unwrap_or(inside.len()));
    let right = comparison.trim_start_matches(OPERATOR);
    let accepts = match comparison.strip_suffix(right)? {
        "" => return Some((JsonPathSegment::Filter(JsonPath::parse(left)?, None), rest)),
        "==" => Ordering::is_eq,
        "!=" => Ordering::is_ne,
        "<" => Ordering::is_lt,
        "<=" => Ordering::is_le,
        ">" => Ordering::is_gt,
        ">=" => Ordering::is_ge,
        _ => |_| false,
    };
    Some((JsonPathSegment::Filter(parse_operand(left)?, Some(Comparison { accepts, right: parse_operand(right)? })), rest))
}

fn parse_operand(text: &str) -> Option<JsonPath> {
    let literal = match text.trim().strip_prefix('\'') {
        Some(quoted) => Some(quoted.strip_suffix('\'')?.replace("\\'", "'").into()),
        None => serde_json::from_str(text).ok(),
    };
    literal.map(|value| JsonPath(vec![JsonPathSegment::Literal(value)])).or_else(|| JsonPath::parse(text))
}

fn children(value: &Value) -> impl Iterator<Item = &Value> {
    value.items().iter().chain(value.entries().map(|(_, entry)| entry))
}

fn add_descendants<'a>(value: &'a Value, found: &mut Vec<&'a Value>) {
    found.push(value);
    for child in children(value) {
        add_descendants(child, found);
    }
}

impl JsonPathSegment {
    fn apply<'a>(&'a self, value: &'a Value, visits: &mut usize) -> Option<Vec<&'a Value>> {
        let length = value.items().len();
        let position = |index: isize| usize::try_from(index).ok().or_else(|| length.checked_add_signed(index));
        let mut found = Vec::new();
        match self {
            Self::Literal(literal) => found.push(literal),
            _ if value.is_null() => {}
            Self::Field(name) => found.extend(value.get(name)),
            Self::Children => found.extend(children(value)),
            Self::Descendants => add_descendants(value, &mut found),
            Self::Index(index) => found.push(value.get(position(*index)?)?),
            Self::Slice([start, end, step]) => {
                let items = value.as_array()?.get(start.map_or(Some(0), position)?..end.map_or(Some(length), position)?)?;
                found.extend(items.iter().step_by(usize::try_from(step.unwrap_or(1)).ok().filter(|step| *step > 0)?));
            }
            Self::Union(paths) => {
                for path in paths {
                    found.extend(path.all(value, visits)?);
                }
            }
            Self::Filter(left, comparison) => {
                *visits += length;
                for item in value.as_array()? {
                    let is_kept = match (left.all(item, visits)?.first(), comparison) {
                        (Some(left), Some(comparison)) => comparison.holds(left, item, visits)?,
                        (left, _) => left.is_some(),
                    };
                    if is_kept {
                        found.push(item);
                    }
                }
            }
        }
        Some(found)
    }
}

impl Comparison {
    fn holds(&self, left: &Value, item: &Value, visits: &mut usize) -> Option<bool> {
        *visits += left.text().len() / 1024;
        let order = match (left, self.right.all(item, visits)?.first()) {
            (_, None) => return Some(false),
            (Value::String(left), Some(Value::String(right))) => left.cmp(right),
            (Value::Bool(left), Some(Value::Bool(right))) => left.cmp(right),
            (_, Some(right)) => left.as_f64()?.total_cmp(&right.as_f64()?),
        };
        Some((self.accepts)(order))
    }
}
