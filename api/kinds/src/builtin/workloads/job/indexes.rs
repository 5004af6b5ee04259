//! The sets of indexes of an indexed job, written as `1,3-5`.

use std::ops::RangeInclusive;

use serde_json::Value;

pub type Indexes = Vec<RangeInclusive<i64>>;

/// Why a text is not a valid set of indexes.
#[derive(Debug, thiserror::Error)]
pub enum IndexError {
    #[error("cannot convert string to integer for index: {0:?}")]
    NotANumber(String),
    #[error("too large index: {0:?}")]
    TooLarge(String),
    #[error("non-increasing order, previous: {previous}, current: {index}")]
    NotIncreasing { previous: i64, index: i64 },
    #[error("the fragment {0:?} violates the requirement that an index interval can have at most two parts separated by '-'")]
    TooManyHyphens(String),
}

pub fn is_indexed(spec: &Value) -> bool {
    spec["completionMode"] == "Indexed"
}

/// Reads indexes that rise and stay below `completions`.
pub fn parse(text: &str, completions: i64) -> Result<Indexes, IndexError> {
    let mut ranges = Indexes::new();
    if text.is_empty() {
        return Ok(ranges);
    }
    let mut previous = -1;
    for part in text.split(',') {
        let range = match part.split_once('-') {
            None => {
                let index = parse_index(part, previous, completions)?;
                index..=index
            }
            Some((_, last)) if last.contains('-') => return Err(IndexError::TooManyHyphens(part.to_owned())),
            Some((first, last)) => {
                let first = parse_index(first, previous, completions)?;
                first..=parse_index(last, first, completions)?
            }
        };
        previous = *range.end();
        ranges.push(range);
    }
    Ok(ranges)
}

fn parse_index(digits: &str, previous: i64, completions: i64) -> Result<i64, IndexError> {
    match digits.parse() {
        Err(_) => Err(IndexError::NotANumber(digits.to_owned())),
        Ok(index) if index >= completions => Err(IndexError::TooLarge(digits.to_owned())),
        Ok(index) if index <= previous => Err(IndexError::NotIncreasing { previous, index }),
        Ok(index) => Ok(index),
    }
}

pub fn first_common(some: &Indexes, others: &Indexes) -> Option<i64> {
    some.iter().find_map(|range| {
        let other = others.get(others.partition_point(|other| other.end() < range.start()))?;
        (other.start() <= range.end()).then(|| *other.start().max(range.start()))
    })
}
