//! Values at run time. JSON is borrowed and read only where an expression looks. Every value is cheap to clone.

use std::{collections::BTreeMap, net::IpAddr, ops::Deref, rc::Rc};

use serde_json::Value as Json;
use trireme_primitives::quantity::Quantity;

use crate::{
    access::{AccessCheck, AccessDecision, AccessStep, Authorize},
    error::{Evaluated, failed, no_overload},
    formats::{
        self,
        semver::Semver,
        time::{self, Time},
        url::Url,
    },
    meter::{ENTRY_WORK, ITEM_WORK, Meter, STEP_WORK},
    types::{self, DYNAMIC, ListKind, Reading, Shape, Ty, Type},
};

/// Macros can nest values far deeper than the source is nested, and comparing or dropping a value recurses.
const MAX_BUILT_DEPTH: usize = 64;

#[derive(Clone)]
pub(crate) enum Value<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(Shared<'a, str>),
    Bytes(Shared<'a, [u8]>),
    /// In nanoseconds.
    Duration(i64),
    Timestamp(Time),
    List(List<'a>),
    Map(Map<'a>),
    Optional(Option<Rc<Built<Value<'a>>>>),
    Type(&'static str),
    Url(Rc<Url>),
    Quantity(Rc<Quantity>),
    Semver(Rc<Semver>),
    Ip(IpAddr),
    /// The address as written, and the length of the prefix.
    Cidr(IpAddr, u8),
    Format(&'static str),
    Access(Rc<AccessStep<'a>>),
}

pub(crate) enum Shared<'a, T: ?Sized> {
    Borrowed(&'a T),
    Counted(Rc<T>),
}

impl<T: ?Sized> Clone for Shared<'_, T> {
    fn clone(&self) -> Self {
        match self {
            Shared::Borrowed(content) => Shared::Borrowed(content),
            Shared::Counted(content) => Shared::Counted(content.clone()),
        }
    }
}

impl<T: ?Sized> Deref for Shared<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        match self {
            Shared::Borrowed(content) => content,
            Shared::Counted(content) => content,
        }
    }
}

/// A container that the expression made.
pub(crate) struct Built<T> {
    pub content: T,
    depth: usize,
}

fn depth_around<'v, 'a: 'v>(values: impl IntoIterator<Item = &'v Value<'a>>) -> Evaluated<usize> {
    let depths = values.into_iter().map(|value| match value {
        Value::List(List::Built(built, _)) => built.depth,
        Value::Map(Map::Built(built)) => built.depth,
        Value::Optional(Some(built)) => built.depth,
        _ => 0,
    });
    Some(depths.max().unwrap_or(0) + 1)
        .filter(|depth| *depth <= MAX_BUILT_DEPTH)
        .ok_or_else(|| failed("value is nested too deeply"))
}

impl<'a> Value<'a> {
    pub fn access(type_name: &'static str, authorize: Authorize<'a>, check: AccessCheck) -> Self {
        Value::Access(Rc::new(AccessStep { type_name, authorize, check, decision: AccessDecision::default() }))
    }

    pub fn borrowed(text: &'a str) -> Self {
        Value::String(Shared::Borrowed(text))
    }

    pub fn string(text: impl Into<Rc<str>>) -> Self {
        Value::String(Shared::Counted(text.into()))
    }

    pub fn bytes(bytes: impl Into<Rc<[u8]>>) -> Self {
        Value::Bytes(Shared::Counted(bytes.into()))
    }

    pub fn optional(value: Option<Self>) -> Evaluated<Self> {
        let depth = depth_around(&value)?;
        Ok(Value::Optional(value.map(|content| Rc::new(Built { content, depth }))))
    }

    /// Collects a list, and stops as soon as the meter runs out.
    pub fn list(items: impl IntoIterator<Item = Evaluated<Self>>, meter: &Meter) -> Evaluated<Self> {
        Value::list_of_kind(items, &ListKind::Atomic, meter)
    }

    pub fn list_of_kind(items: impl IntoIterator<Item = Evaluated<Self>>, kind: &'a ListKind, meter: &Meter) -> Evaluated<Self> {
        meter.work(2 * ITEM_WORK)?;
        let content: Box<[Self]> = items.into_iter().map(|item| meter.work(ITEM_WORK).and(item)).collect::<Evaluated<_>>()?;
        Ok(Value::List(List::Built(Rc::new(Built { depth: depth_around(&content)?, content }), kind)))
    }

    /// A list of new strings.
    pub fn strings<T: AsRef<str>>(texts: impl IntoIterator<Item = T>, meter: &Meter) -> Evaluated<Self> {
        Value::list(
            texts.into_iter().map(|text| meter.work(STEP_WORK + text.as_ref().len()).map(|()| Value::string(text.as_ref()))),
            meter,
        )
    }

    pub fn from_json(json: &'a Json, of: &'a Type, meter: &Meter) -> Evaluated<Self> {
        meter.work(STEP_WORK)?;
        Ok(match (json, of.shape()) {
            (Json::Null, _) => Value::Null,
            (Json::Bool(value), _) => Value::Bool(*value),
            (Json::Number(number), shape) => match (number.as_i64(), number.as_f64().unwrap_or(f64::NAN), shape) {
                (_, value, Shape::Scalar(Ty::Double)) => Value::Double(value),
                (Some(value), ..) => Value::Int(value),
                (None, _, Shape::Scalar(Ty::Int)) => return Err(failed("invalid data, expected int, got float64")),
                (None, value, _) => Value::Double(value),
            },
            (Json::String(text), Shape::Scalar(ty @ (Ty::Bytes | Ty::Duration | Ty::Timestamp))) => {
                meter.work(text.len())?;
                let (value, expected) = match ty {
                    Ty::Bytes => (formats::decode_base64(text).map(Value::bytes), "byte formatted string"),
                    Ty::Duration => (time::parse_schema_duration(text).map(Value::Duration), "duration"),
                    _ => (Time::parse_from_schema(text).map(Value::Timestamp), "date-time formatted string"),
                };
                value.ok_or_else(|| failed(format!("Invalid {expected} {text}")))?
            }
            (Json::String(text), _) if of.reading() == Reading::Quantity => {
                Value::Quantity(Rc::new(Quantity::parse(text).map_err(failed)?))
            }
            (Json::Object(_), _) if of.reading() == Reading::Attribute => {
                Value::Semver(Rc::new(Semver::parse(json["version"].as_str().unwrap_or_default()).map_err(failed)?))
            }
            (Json::String(text), _) => Value::borrowed(text),
            (Json::Array(items), _) => Value::List(List::Json(items, of)),
            (Json::Object(entries), _) => Value::Map(Map::Json(entries, of)),
        })
    }

    pub fn type_name(&self) -> &'static str {
        match self {
            Value::Null => Ty::Null.name(),
            Value::Bool(_) => "bool",
            Value::Int(_) => "int",
            Value::Uint(_) => "uint",
            Value::Double(_) => "double",
            Value::String(_) => "string",
            Value::Bytes(_) => "bytes",
            Value::Duration(_) => Ty::Duration.name(),
            Value::Timestamp(_) => Ty::Timestamp.name(),
            Value::List(_) => "list",
            Value::Map(_) => "map",
            Value::Optional(_) => "optional_type",
            Value::Type(_) => "type",
            Value::Url(_) => types::URL,
            Value::Quantity(_) => types::QUANTITY,
            Value::Semver(_) => types::SEMVER,
            Value::Ip(_) => types::IP,
            Value::Cidr(..) => types::CIDR,
            Value::Format(_) => types::FORMAT,
            Value::Access(step) => step.type_name,
        }
    }

    /// Characters, bytes, items or entries; 1 for other values.
    pub fn size(&self) -> usize {
        match self {
            Value::String(text) => text.chars().count(),
            Value::Bytes(bytes) => bytes.len(),
            Value::List(list) => list.len(),
            Value::Map(map) => map.len(),
            _ => 1,
        }
    }

    /// The bytes of text in the value itself, not in its items.
    pub fn text_bytes(&self) -> usize {
        match self {
            Value::String(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            Value::Url(url) => url.text.len(),
            Value::Semver(version) => version.prerelease.len(),
            Value::Access(step) => step.text_bytes(),
            _ => 0,
        }
    }

    pub fn as_bool(&self) -> Evaluated<bool> {
        if let Value::Bool(value) = self { Ok(*value) } else { Err(no_overload()) }
    }

    pub fn as_option(&self) -> Evaluated<Option<Self>> {
        if let Value::Optional(inner) = self { Ok(inner.as_ref().map(|built| built.content.clone())) } else { Err(no_overload()) }
    }

    /// A number of any type, if it has no fraction.
    pub fn as_whole_number(&self) -> Option<i128> {
        match *self {
            Value::Int(value) => Some(value.into()),
            Value::Uint(value) => Some(value.into()),
            Value::Double(value) if value.fract() == 0.0 && value.abs() < 1e30 => Some(value as i128),
            _ => None,
        }
    }

    /// The value as a key of a map; `None` if it is no scalar. Equal numbers of different types are the same key.
    pub fn key(&self, meter: &Meter) -> Evaluated<Option<Key>> {
        meter.work(self.text_bytes())?;
        Ok(Some(match (self, self.as_whole_number()) {
            (_, Some(number)) => Key::Whole(number),
            (Value::Null, _) => Key::Null,
            (Value::Bool(value), _) => Key::Bool(*value),
            (Value::Double(value), _) => Key::Fraction(value.to_bits()),
            (Value::String(text), _) => Key::String(text.to_string()),
            (Value::Bytes(bytes), _) => Key::Bytes(bytes.to_vec()),
            (Value::Duration(nanos), _) => Key::Duration(*nanos),
            (Value::Timestamp(time), _) => Key::Timestamp(time.unix_nanos()),
            _ => return Ok(None),
        }))
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Key {
    Null,
    Bool(bool),
    Whole(i128),
    Fraction(u64),
    String(String),
    Bytes(Vec<u8>),
    Duration(i64),
    Timestamp(i128),
}

#[derive(Clone)]
pub(crate) enum List<'a> {
    Json(&'a Vec<Json>, &'a Type),
    Built(Rc<Built<Box<[Value<'a>]>>>, &'a ListKind),
}

impl<'a> List<'a> {
    pub fn len(&self) -> usize {
        match self {
            List::Json(items, _) => items.len(),
            List::Built(built, _) => built.content.len(),
        }
    }

    pub fn kind(&self) -> &'a ListKind {
        match self {
            List::Json(_, of) => {
                if let Shape::List(_, kind) = of.shape() {
                    kind
                } else {
                    &ListKind::Atomic
                }
            }
            List::Built(_, kind) => kind,
        }
    }

    /// `index` must be less than the length.
    pub fn item(&self, index: usize, meter: &Meter) -> Evaluated<Value<'a>> {
        match self {
            List::Json(items, of) => Value::from_json(&items[index], of.element().unwrap_or(&DYNAMIC), meter),
            List::Built(built, _) => meter.work(STEP_WORK).map(|()| built.content[index].clone()),
        }
    }

    pub fn items(&self, meter: &Meter) -> impl DoubleEndedIterator<Item = Evaluated<Value<'a>>> {
        (0..self.len()).map(move |index| self.item(index, meter))
    }
}

pub(crate) type Entry<'a> = (Value<'a>, Value<'a>);
pub(crate) type EntryIterator<'i, 'a> = Box<dyn Iterator<Item = Evaluated<Entry<'a>>> + 'i>;

/// The entries of a map that the expression makes.
#[derive(Default)]
pub(crate) struct Entries<'a> {
    by_key: BTreeMap<Key, Entry<'a>>,
    /// Set for the fields of `Name{…}`.
    type_name: Option<&'a str>,
}

impl<'a> Entries<'a> {
    pub fn of_message(type_name: &'a str) -> Self {
        Entries { by_key: BTreeMap::new(), type_name: Some(type_name) }
    }

    /// Returns the entry that had this key before.
    pub fn insert(&mut self, key: Value<'a>, value: Value<'a>, meter: &Meter) -> Evaluated<Option<Entry<'a>>> {
        // The first entry allocates a whole node of the tree.
        meter.work(if self.by_key.is_empty() { 7 * ENTRY_WORK } else { ENTRY_WORK })?;
        let index = key.key(meter)?.ok_or_else(|| failed(format!("unsupported key type: {}", key.type_name())))?;
        Ok(self.by_key.insert(index, (key, value)))
    }

    pub fn finish(self) -> Evaluated<Value<'a>> {
        let depth = depth_around(self.by_key.values().map(|(_, value)| value))?;
        Ok(Value::Map(Map::Built(Rc::new(Built { content: self, depth }))))
    }
}

/// A map or an object.
#[derive(Clone)]
pub(crate) enum Map<'a> {
    Json(&'a serde_json::Map<String, Json>, &'a Type),
    Built(Rc<Built<Entries<'a>>>),
}

fn entry_type<'a>(of: &'a Type, name: &str) -> &'a Type {
    of.element().or_else(|| of.fields()?.by_json_name.get(name)).unwrap_or(&DYNAMIC)
}

impl<'a> Map<'a> {
    pub fn len(&self) -> usize {
        match self {
            Map::Json(entries, _) => entries.len(),
            Map::Built(built) => built.content.by_key.len(),
        }
    }

    pub fn type_name(&self) -> Option<&'a str> {
        if let Map::Built(built) = self { built.content.type_name } else { None }
    }

    /// Looks a key up as expressions do: objects take escaped names, and hide fields that are null or undeclared.
    pub fn get(&self, key: &Value, meter: &Meter) -> Evaluated<Option<Value<'a>>> {
        if let (Map::Json(entries, of), Value::String(name)) = (self, key)
            && let Some(fields) = of.fields()
        {
            meter.work(name.len())?;
            let found = fields.get(name).and_then(|(name, of)| Some((entries.get(name).filter(|json| !json.is_null())?, of)));
            return found.map(|(json, of)| Value::from_json(json, of, meter)).transpose();
        }
        self.get_stored(key, meter)
    }

    /// What indexing gives for a key that the map lacks.
    pub fn default_entry(&self) -> Evaluated<Option<Value<'a>>> {
        match self {
            Map::Json(_, of) if of.reading() == Reading::Domains => Entries::default().finish().map(Some),
            _ => Ok(None),
        }
    }

    /// Looks up a key that `entries` gave.
    pub fn get_stored(&self, key: &Value, meter: &Meter) -> Evaluated<Option<Value<'a>>> {
        match (self, key) {
            (Map::Json(entries, of), Value::String(name)) => {
                meter.work(name.len())?;
                entries.get(&**name).map(|json| Value::from_json(json, entry_type(of, name), meter)).transpose()
            }
            (Map::Json(..), _) => Ok(None),
            (Map::Built(built), _) => {
                Ok(key.key(meter)?.and_then(|key| built.content.by_key.get(&key)).map(|(_, value)| value.clone()))
            }
        }
    }

    pub fn entries<'i>(&'i self, meter: &'i Meter) -> EntryIterator<'i, 'a> {
        match *self {
            Map::Json(entries, of) => Box::new(entries.iter().map(move |(name, json)| {
                meter.scan(name.len())?;
                Ok((Value::borrowed(name), Value::from_json(json, entry_type(of, name), meter)?))
            })),
            Map::Built(ref built) => {
                Box::new(built.content.by_key.values().map(|entry| meter.work(STEP_WORK).map(|()| entry.clone())))
            }
        }
    }
}
