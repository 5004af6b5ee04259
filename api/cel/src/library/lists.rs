//! Functions on lists, and on lists as sets.

use std::cmp::Ordering;

use super::operators::calculate;
use crate::{
    comparison::{order, position},
    cost::Cost::{CopyList, EachItem, Fixed, Pairs, Range, Slice, Sort, SortTexts},
    error::{Evaluated, failed},
    meter::{ITEM_WORK, Meter},
    overload::{Call, Function},
    types::Ty,
    value::{
        List,
        Value::{self, Bool, Int},
    },
};

pub(super) const FUNCTIONS: &[Function] = &[
    ("list:$ .isSorted -> bool for $ in ordered", EachItem, is_sorted),
    ("list:$ .min -> $ for $ in ordered", EachItem, |c| extreme(c, Ordering::Less)),
    ("list:$ .max -> $ for $ in ordered", EachItem, |c| extreme(c, Ordering::Greater)),
    ("list:int .sum -> int", EachItem, |c| sum(c, Int(0))),
    ("list:uint .sum -> uint", EachItem, |c| sum(c, Value::Uint(0))),
    ("list:double .sum -> double", EachItem, |c| sum(c, Value::Double(0.0))),
    ("list:duration .sum -> duration", EachItem, |c| sum(c, Value::Duration(0))),
    ("list:A .indexOf A -> int", EachItem, |c| Ok(Int(position(c.items()?, &c[1], c.meter)?.map_or(-1, |found| found as i64)))),
    ("list:A .lastIndexOf A -> int", EachItem, |c| {
        Ok(Int(position(c.items()?.rev(), &c[1], c.meter)?.map_or(-1, |from_end| (c[0].size() - 1 - from_end) as i64)))
    }),
    ("list:A .first -> optional:A", Fixed(1), |c| Value::optional(c.items()?.next().transpose()?)),
    ("list:A .last -> optional:A", Fixed(1), |c| Value::optional(c.items()?.next_back().transpose()?)),
    ("list:optional:A .unwrapOpt -> list:A", Fixed(1), present_values),
    ("optional.unwrap list:optional:A -> list:A", Fixed(1), present_values),
    ("list:A .slice int int -> list:A", Slice, slice),
    ("list:A .reverse -> list:A", CopyList, |c| Value::list(c.items()?.rev(), c.meter)),
    ("list:list:A .flatten -> list:A", CopyList, flatten),
    ("list:dyn .flatten int -> list:dyn", CopyList, flatten),
    ("list:A .distinct -> list:A", Sort, distinct),
    ("list:$ .sort -> list:$ for $ in int,uint,double,bool,duration,timestamp", Sort, sort),
    ("list:$ .sort -> list:$ for $ in string,bytes", SortTexts, sort),
    ("lists.range int -> list:int", Range, |c| Value::list((0..c.int(0)?).map(|number| Ok(Int(number))), c.meter)),
    ("sets.contains list:A list:A -> bool", Pairs(1), |c| Ok(Bool(count_shared(c, 1, 0)? == c[1].size()))),
    ("sets.intersects list:A list:A -> bool", Pairs(1), |c| Ok(Bool(count_shared(c, 1, 0)? > 0))),
    ("sets.equivalent list:A list:A -> bool", Pairs(2), |c| {
        Ok(Bool(count_shared(c, 1, 0)? == c[1].size() && count_shared(c, 0, 1)? == c[0].size()))
    }),
];

/// How many items of one argument are in the other.
fn count_shared(call: &Call, of: usize, within: usize) -> Evaluated<usize> {
    let is_shared = |item| Ok(position(call.list(within)?.items(call.meter), &item, call.meter)?.is_some());
    call.list(of)?.items(call.meter).map(|item| item.and_then(is_shared).map(usize::from)).sum()
}

fn is_sorted<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    for (earlier, later) in call.items()?.zip(call.items()?.skip(1)) {
        if order(&earlier?, &later?, call.meter)?.is_gt() {
            return Ok(Bool(false));
        }
    }
    Ok(Bool(true))
}

fn extreme<'a>(call: &Call<'_, 'a>, wanted: Ordering) -> Evaluated<Value<'a>> {
    let mut items = call.items()?;
    let first = items.next().ok_or_else(|| failed(format!("{} called on empty list", call.name)))??;
    items.try_fold(first, |best, item| {
        item.and_then(|item| Ok(if order(&item, &best, call.meter)? == wanted { item } else { best }))
    })
}

fn sum<'a>(call: &Call<'_, 'a>, zero: Value<'a>) -> Evaluated<Value<'a>> {
    let mut items = call.items()?;
    let first = items.next().unwrap_or(Ok(zero))?;
    items.try_fold(first, |sum, item| calculate("_+_", &sum, &item?))
}

fn present_values<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    Value::list(call.items()?.filter_map(|item| item.and_then(|item| item.as_option()).transpose()), call.meter)
}

fn slice<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let list = call.list(0)?;
    let start = call.int(1)?;
    let end = call.int(2)?;
    let why = if start < 0 || end < 0 {
        "negative indexes not supported".into()
    } else if start > end {
        "start index must be less than or equal to end index".into()
    } else if end > list.len() as i64 {
        format!("list is length {}", list.len())
    } else {
        return Value::list((start..end).map(|index| list.item(index as usize, call.meter)), call.meter);
    };
    Err(failed(format!("cannot slice({start}, {end}), {why}")))
}

fn flatten<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    fn collect<'a>(list: &List<'a>, levels: u64, flat: &mut Vec<Value<'a>>, meter: &Meter) -> Evaluated<()> {
        for item in list.items(meter) {
            match item? {
                Value::List(inner) if levels > 0 => collect(&inner, levels - 1, flat, meter)?,
                item => {
                    meter.work(ITEM_WORK)?;
                    flat.push(item);
                }
            }
        }
        Ok(())
    }
    let levels = call.int(1).unwrap_or(1).try_into().map_err(|_| failed("level must be non-negative"))?;
    let mut flat = Vec::new();
    collect(call.list(0)?, levels, &mut flat, call.meter)?;
    Value::list(flat.into_iter().map(Ok), call.meter)
}

/// Quadratic, like its cost: the limit refuses lists of more than about 700 items.
fn distinct<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let mut kept = Vec::new();
    for item in call.items()? {
        let item = item?;
        if position(kept.iter().cloned().map(Ok), &item, call.meter)?.is_none() {
            kept.push(item);
        }
    }
    Value::list(kept.into_iter().map(Ok), call.meter)
}

fn sort<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    sort_by_keys(call.list(0)?, &call.items()?.collect::<Evaluated<Vec<_>>>()?, call.meter)
}

/// An insertion sort, because comparisons can fail. The cost limits the length as it does for `distinct`.
pub(crate) fn sort_by_keys<'a>(list: &List<'a>, keys: &[Value], meter: &Meter) -> Evaluated<Value<'a>> {
    if keys.first().is_some_and(|key| Ty::ORDERED.iter().all(|ty| ty.name() != key.type_name())) {
        return Err(failed("list elements must be comparable"));
    }
    if keys.iter().any(|key| key.type_name() != keys[0].type_name()) {
        return Err(failed("list elements must have the same type"));
    }
    let mut sorted: Vec<usize> = Vec::new();
    for (index, key) in keys.iter().enumerate() {
        // NaN stays where it is. If the meter has run out, building the result reports that.
        let position = sorted.partition_point(|earlier| order(&keys[*earlier], key, meter) != Ok(Ordering::Greater));
        sorted.insert(position, index);
    }
    Value::list(sorted.into_iter().map(|index| list.item(index, meter)), meter)
}
