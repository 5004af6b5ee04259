//! The keys of the benchmark.

use bytes::Bytes;

/// All keys of the benchmark start with this.
pub const PREFIX: &str = "trireme-bench/";

/// A numbered key in a directory below [`PREFIX`].
pub fn key(dir: &str, number: u64) -> Bytes {
    Bytes::from(format!("{PREFIX}{dir}/{number:012}"))
}

/// The end of the range of all keys that start with `prefix`, which ends with a slash.
pub fn prefix_end(prefix: &str) -> Bytes {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end.into()
}
