//! The labels of metrics.

/// Names and values. The values must have no quotes, backslashes or line breaks.
pub type Labels<const COUNT: usize> = [(&'static str, String); COUNT];
