//! What a call costs in Kubernetes, given the sizes of its arguments. The estimate passes the largest possible sizes, the evaluator
//! the real ones. The rules come from cel-go's `checker/cost.go` and Kubernetes' `cel/library/cost.go`, including the odd ones:
//! a higher estimate would refuse CRDs that Kubernetes accepts.

pub(crate) const NEW_LIST_COST: u64 = 10;
pub(crate) const NEW_MAP_COST: u64 = 30;
pub(crate) const UNKNOWN_SIZE: u64 = u64::MAX;

#[derive(Clone, Copy, Default)]
pub(crate) struct Operand {
    /// The most characters, bytes, items or entries.
    pub size: u64,
    pub min_size: u64,
    /// The size of an item, if this is a list of strings or bytes.
    pub text_item_size: Option<u64>,
    /// The value, if this is a known integer.
    pub integer: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Cost {
    Fixed(u64),
    /// Costs 1, and reads strings no slower than memory is compared.
    Lookup,
    /// A number of passes over the first argument.
    Passes(u8),
    /// One pass. The result is at most this many times as long.
    Rewrite(u64),
    Quote,
    /// A fixed cost and a pass over the second argument.
    PassOverSecond(u64),
    Compare,
    Concatenate,
    Append,
    Contains,
    Regex,
    Replace,
    Split,
    Join,
    Validate,
    InList,
    EachItem,
    /// Each item of one list against each of another, this many times.
    Pairs(u64),
    Slice,
    Range,
    /// A copy of a list for each level that the second argument names, or one.
    CopyList,
    /// Each item against every other.
    Sort,
    SortTexts,
}

/// In floating point, to round as Kubernetes does.
fn scaled(size: u64, factor: f64) -> u64 {
    (size as f64 * factor).ceil() as u64
}

fn pass(size: u64) -> u64 {
    scaled(size, 0.1)
}

fn new_list(size: u64, factor: f64) -> (u64, Option<u64>) {
    (scaled(size, factor).saturating_add(1 + NEW_LIST_COST), Some(size))
}

fn replaced_size(text: u64, min_old: u64, new: u64) -> u64 {
    match min_old {
        0 => text.saturating_add(1).saturating_mul(new).saturating_add(text),
        _ if new <= min_old => text,
        _ => text.div_ceil(min_old).saturating_mul(new),
    }
}

impl Cost {
    /// The cost of a call, and the largest size of its result if that is known.
    pub fn of(self, mut operands: impl Iterator<Item = Operand>) -> (u64, Option<u64>) {
        let first = operands.next().unwrap_or_default();
        let second = operands.next();
        let third = operands.next().unwrap_or_default();
        let a = first.size;
        let b = second.map_or(0, |second| second.size);
        let count = |operand: Operand, unknown| operand.integer.map_or(unknown, |value| value.max(0) as u64);
        match self {
            Cost::Fixed(cost) => (cost, None),
            Cost::Lookup => (1, None),
            Cost::Passes(passes) => (scaled(a, 0.1 * f64::from(passes)), None),
            Cost::Rewrite(growth) => (pass(a), Some(a.wrapping_mul(growth))),
            Cost::Quote => (pass(a), Some(a.wrapping_mul(2).wrapping_add(2))),
            Cost::PassOverSecond(fixed) => (fixed + pass(b), None),
            Cost::Compare => (pass(a.min(b)), None),
            Cost::Concatenate => (pass(a.saturating_add(b)), Some(a.saturating_add(b))),
            Cost::Append => (1, Some(a.saturating_add(b))),
            Cost::Contains => (pass(a).saturating_mul(pass(b)), None),
            Cost::Regex => (pass(a.saturating_add(1)).saturating_mul(scaled(b, 0.25)), Some(a)),
            Cost::Replace => (scaled(a, 0.2), Some(replaced_size(a, second.unwrap_or_default().min_size, third.size))),
            Cost::Split => (scaled(a, 0.2), Some(third.integer.map_or(a, |limit| limit as u64))),
            Cost::Join => {
                let size =
                    a.saturating_mul(first.text_item_size.unwrap_or(0)).saturating_add(b.saturating_mul(a.saturating_sub(1)));
                (pass(size), Some(size))
            }
            Cost::Validate => (pass(b).saturating_mul(32), None),
            Cost::InList => (b, None),
            Cost::EachItem => (a.saturating_mul(1 + first.text_item_size.map_or(0, pass)), None),
            Cost::Pairs(times) => (a.saturating_mul(b).saturating_mul(times).saturating_add(1), None),
            Cost::Slice => new_list(count(third, a).wrapping_sub(count(second.unwrap_or_default(), 0)), 1.0),
            Cost::Range => new_list(count(first, UNKNOWN_SIZE), 1.0),
            Cost::CopyList => new_list(a, second.map_or(1, |levels| count(levels, UNKNOWN_SIZE)) as f64),
            Cost::SortTexts => new_list(a.saturating_mul(a), 2.1),
            Cost::Sort => new_list(a.saturating_mul(a), 2.0),
        }
    }

    /// The rule for real sizes. Where Kubernetes may charge less than it estimates, this is the lower bound.
    pub fn at_run_time(self) -> Cost {
        match self {
            Cost::EachItem | Cost::Slice => Cost::Fixed(1),
            Cost::Validate => Cost::PassOverSecond(0),
            same => same,
        }
    }
}
