//! Equality and order of values, and the lists that Kubernetes treats as sets or maps.

use std::{cmp::Ordering, collections::HashMap};

use crate::{
    error::{Evaluated, failed, no_overload},
    meter::{ENTRY_WORK, ITEM_WORK, Meter, STEP_WORK},
    types::ListKind,
    value::{Key, List, Map, Value},
};

fn as_double(value: &Value) -> Option<f64> {
    if let Value::Double(value) = value { Some(*value) } else { value.as_whole_number().map(|number| number as f64) }
}

/// `None` for values that have no order between them.
fn partial_order(a: &Value, b: &Value, meter: &Meter) -> Evaluated<Option<Ordering>> {
    meter.scan(a.text_bytes().min(b.text_bytes()))?;
    Ok(match (a, b) {
        (Value::String(a), Value::String(b)) => Some(str::cmp(a, b)),
        (Value::Bytes(a), Value::Bytes(b)) => Some(<[u8]>::cmp(a, b)),
        (Value::Bool(a), Value::Bool(b)) => Some(a.cmp(b)),
        (Value::Int(a), Value::Int(b)) | (Value::Duration(a), Value::Duration(b)) => Some(a.cmp(b)),
        (Value::Timestamp(a), Value::Timestamp(b)) => Some(a.utc.cmp(&b.utc)),
        (Value::Quantity(a), Value::Quantity(b)) => Some(a.cmp(b)),
        (Value::Semver(x), Value::Semver(y)) => meter.work(a.text_bytes() + b.text_bytes()).map(|()| Some(x.precedence(y)))?,
        (Value::Double(_), _) | (_, Value::Double(_)) => as_double(a).zip(as_double(b)).and_then(|(a, b)| a.partial_cmp(&b)),
        _ => a.as_whole_number().zip(b.as_whole_number()).map(|(a, b)| a.cmp(&b)),
    })
}

pub(crate) fn order(a: &Value, b: &Value, meter: &Meter) -> Evaluated<Ordering> {
    partial_order(a, b, meter)?
        .ok_or_else(|| as_double(a).and(as_double(b)).map_or_else(no_overload, |_| failed("NaN values cannot be ordered")))
}

pub(crate) fn equal<'a>(a: &Value<'a>, b: &Value<'a>, meter: &Meter) -> Evaluated<bool> {
    match (a, b) {
        (Value::List(a), Value::List(b)) if a.len() == b.len() => equal_lists(a, b, meter),
        (Value::Map(a), Value::Map(b)) if a.len() == b.len() => equal_maps(a, b, meter),
        (Value::Optional(Some(a)), Value::Optional(Some(b))) => {
            meter.work(STEP_WORK).and_then(|()| equal(&a.content, &b.content, meter))
        }
        (Value::Null, Value::Null) | (Value::Optional(None), Value::Optional(None)) => Ok(true),
        (Value::Type(a), Value::Type(b)) | (Value::Format(a), Value::Format(b)) => Ok(a == b),
        (Value::Url(a), Value::Url(b)) => meter.scan(a.text.len()).map(|()| a.text == b.text),
        (Value::Ip(a), Value::Ip(b)) => Ok(a == b),
        (Value::Cidr(a, a_bits), Value::Cidr(b, b_bits)) => Ok((a, a_bits) == (b, b_bits)),
        _ => partial_order(a, b, meter).map(|order| order == Some(Ordering::Equal)),
    }
}

fn equal_maps<'a>(a: &Map<'a>, b: &Map<'a>, meter: &Meter) -> Evaluated<bool> {
    for entry in a.entries(meter) {
        let (key, value) = entry?;
        match b.get_stored(&key, meter)? {
            Some(other) if equal(&value, &other, meter)? => {}
            _ => return Ok(false),
        }
    }
    Ok(true)
}

/// As in Kubernetes, the left list decides whether order matters.
fn equal_lists<'a>(a: &List<'a>, b: &List<'a>, meter: &Meter) -> Evaluated<bool> {
    let mut index = None;
    for position in 0..a.len() {
        let item = b.item(position, meter)?;
        if index.is_none() && equal(&a.item(position, meter)?, &item, meter)? {
            continue;
        }
        let index = match &index {
            Some(index) => index,
            None if *a.kind() == ListKind::Atomic => return Ok(false),
            None => index.insert(ItemIndex::new(a, meter)?),
        };
        match index.find(&item, meter)? {
            Some(found) if equal(&index.items[found], &item, meter)? => {}
            _ => return Ok(false),
        }
    }
    Ok(true)
}

/// `a + b`. A set gets only the items that it lacks. In a map, an item replaces the one with its key.
pub(crate) fn concatenate<'a>(a: &List<'a>, b: &List<'a>, meter: &Meter) -> Evaluated<Value<'a>> {
    if *a.kind() == ListKind::Atomic {
        return Value::list(a.items(meter).chain(b.items(meter)), meter);
    }
    let mut index = ItemIndex::new(a, meter)?;
    for item in b.items(meter) {
        let item = item?;
        match index.find(&item, meter)? {
            Some(found) => index.items[found] = item,
            None => index.push(item, meter)?,
        }
    }
    Value::list_of_kind(index.items.into_iter().map(Ok), a.kind(), meter)
}

/// The position of the first of `items` that equals `wanted`.
pub(crate) fn position<'a>(
    items: impl Iterator<Item = Evaluated<Value<'a>>>,
    wanted: &Value<'a>,
    meter: &Meter,
) -> Evaluated<Option<usize>> {
    for (position, item) in items.enumerate() {
        if equal(&item?, wanted, meter)? {
            return Ok(Some(position));
        }
    }
    Ok(None)
}

/// The items of a set or a map, by their keys.
struct ItemIndex<'a> {
    kind: &'a ListKind,
    items: Vec<Value<'a>>,
    positions: HashMap<Vec<Option<Key>>, usize>,
}

impl<'a> ItemIndex<'a> {
    fn new(list: &List<'a>, meter: &Meter) -> Evaluated<Self> {
        let mut index = ItemIndex { kind: list.kind(), items: Vec::new(), positions: HashMap::new() };
        for item in list.items(meter) {
            index.push(item?, meter)?;
        }
        Ok(index)
    }

    /// `None` for a list or a map in a set.
    fn key(&self, item: &Value<'a>, meter: &Meter) -> Evaluated<Option<Vec<Option<Key>>>> {
        let (ListKind::Map(names), Value::Map(object)) = (self.kind, item) else {
            return Ok(item.key(meter)?.map(|key| vec![Some(key)]));
        };
        meter.work(names.len() * ITEM_WORK)?;
        let parts = names.iter().map(|name| object.get_stored(&Value::borrowed(name), meter)?.unwrap_or(Value::Null).key(meter));
        parts.collect::<Evaluated<_>>().map(Some)
    }

    fn push(&mut self, item: Value<'a>, meter: &Meter) -> Evaluated<()> {
        meter.work(ENTRY_WORK)?;
        self.positions.extend(self.key(&item, meter)?.map(|key| (key, self.items.len())));
        self.items.push(item);
        Ok(())
    }

    fn find(&self, item: &Value<'a>, meter: &Meter) -> Evaluated<Option<usize>> {
        match self.key(item, meter)? {
            Some(key) => Ok(self.positions.get(&key).copied()),
            None => position(self.items.iter().map(|item| meter.work(STEP_WORK).map(|()| item.clone())), item, meter),
        }
    }
}
