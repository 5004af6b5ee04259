//! The sets of indexes of an indexed job, written as `1,3-5`.

use std::ops::RangeInclusive;

use serde_json::Value;

pub type Indexes = Vec<RangeInclusive<i64>>;

pub fn is_indexed(spec: &Value) -> bool {
    spec["completionMode"] == "Indexed"
}

/// Reads indexes that rise and stay below `completions`.
pub fn parse(text: &str, completions: i64) -> Result<Indexes, String> {
    let mut previous = -1;
    let mut next = |digits: &str| match digits.parse() {
        Err(_) => Err(format!("cannot convert string to integer for index: {digits:?}")),
        Ok(index) if index >= completions => Err(format!("too large index: {digits:?}")),
        Ok(index) if index <= previous => Err(format!("non-increasing order, previous: {previous}, current: {index}")),
        Ok(index) => {
            previous = index;
            Ok(index)
        }
    };
    let range = |part: &str| match part.split_once('-') {
        None => next(part).map(|index| index..=index),
        Some((first, last)) if !last.contains('-') => Ok(next(first)?..=next(last)?),
        Some(_) => Err(format!(
            "the fragment {part:?} violates the requirement that an index interval can have at most two parts separated by '-'"
        )),
    };
    text.split(',').filter(|_| !text.is_empty()).map(range).collect()
}

pub fn first_common(some: &Indexes, others: &Indexes) -> Option<i64> {
    some.iter().find_map(|range| {
        let other = others.get(others.partition_point(|other| other.end() < range.start()))?;
        (other.start() <= range.end()).then(|| *other.start().max(range.start()))
    })
}
