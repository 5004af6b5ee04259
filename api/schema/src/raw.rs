//! Finds the text of a value in JSON without building anything. serde_json's own `RawValue` is switched off; `Cargo.toml` says why.

use serde::de::IgnoredAny;
use serde_json::Deserializer;

/// Checks that a text is one JSON value. The other functions stop at the first error without reporting it.
pub fn check(json: &[u8]) -> serde_json::Result<()> {
    serde_json::from_slice::<IgnoredAny>(json).map(drop)
}

/// The items of a list; none for any other value.
pub fn items(json: &[u8]) -> impl Iterator<Item = &[u8]> {
    parts(json, b"[")
}

/// The first member of an object with this name.
pub fn member<'a>(json: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let mut parts = parts(json, b"{");
    let mut members = std::iter::from_fn(|| parts.next().zip(parts.next()));
    members.find(|(key, _)| key.get(1..key.len() - 1) == Some(name.as_bytes())).map(|(_, value)| value)
}

fn parts<'a>(json: &'a [u8], opening: &[u8]) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let mut rest = json.trim_ascii_start().strip_prefix(opening).unwrap_or_default();
    std::iter::from_fn(move || {
        let mut values = Deserializer::from_slice(rest).into_iter::<IgnoredAny>();
        values.next()?.ok()?;
        let (part, after) = rest.split_at(values.byte_offset());
        // A comma, a colon or the closing bracket.
        rest = after.trim_ascii_start().get(1..).unwrap_or_default();
        Some(part.trim_ascii_start())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_top_level_is_searched() {
        let json = br#" { "a": { "b": 1 }, "c": "b", "b" : [ 1, "],", {} ] }"#;
        assert_eq!(items(member(json, "b").unwrap()).collect::<Vec<_>>(), [&b"1"[..], b"\"],\"", b"{}"]);
        assert_eq!((member(json, "d"), items(b"null").count(), items(b"[]").count()), (None, 0, 0));
    }
}
