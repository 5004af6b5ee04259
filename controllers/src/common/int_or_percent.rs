//! Fields such as `maxUnavailable`, which are a number of pods or a percentage.

use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

#[derive(Clone, Copy)]
pub enum Rounding {
    Up,
    Down,
}

/// A number, or a percentage of `total`. Invalid values count as zero.
pub fn scaled(value: &IntOrString, total: i32, rounding: Rounding) -> i32 {
    match value {
        IntOrString::Int(number) => (*number).max(0),
        IntOrString::String(text) => {
            let percent: i64 = text.strip_suffix('%').and_then(|number| number.parse().ok()).unwrap_or(0);
            let hundredfold = percent.max(0).saturating_mul(i64::from(total.max(0)));
            let rounded = match rounding {
                Rounding::Up => hundredfold.saturating_add(99) / 100,
                Rounding::Down => hundredfold / 100,
            };
            i32::try_from(rounded).unwrap_or(i32::MAX)
        }
    }
}
