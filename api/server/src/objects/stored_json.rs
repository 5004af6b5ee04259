//! Works on the JSON text of a stored object without parsing it. The store keeps an object without its resourceVersion, because
//! that is only known when the write is done.

use std::ops::Range;

use bytes::Bytes;
use trireme_storage::model::Revision;

/// Stored JSON with a resourceVersion. Bytes without metadata are returned unchanged; the server never writes such bytes.
pub fn with_revision(stored: &[u8], revision: Revision) -> Bytes {
    splice_revision(stored, revision).map_or_else(|| Bytes::copy_from_slice(stored), |(json, _)| json)
}

/// Adds `"resourceVersion":"N"` to the metadata of a JSON object. Returns the new bytes and the position of the digits.
pub fn splice_revision(stored: &[u8], revision: Revision) -> Option<(Bytes, Range<usize>)> {
    let at = metadata_start(stored)?;
    let rest = &stored[at..];
    let is_empty = rest.iter().find(|byte| !byte.is_ascii_whitespace()) == Some(&b'}');
    let digits = revision.to_string();
    let lead = b"\"resourceVersion\":\"";
    let mut json = Vec::with_capacity(stored.len() + lead.len() + digits.len() + 2);
    json.extend_from_slice(&stored[..at]);
    json.extend_from_slice(lead);
    let start = json.len();
    json.extend_from_slice(digits.as_bytes());
    let end = json.len();
    json.extend_from_slice(if is_empty { b"\"" } else { b"\"," });
    json.extend_from_slice(rest);
    Some((json.into(), start..end))
}

/// The offset after the opening brace of the top-level `metadata` object. The input must be valid JSON.
fn metadata_start(json: &[u8]) -> Option<usize> {
    let mut depth = 0_usize;
    let mut position = 0;
    while position < json.len() {
        match json[position] {
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.checked_sub(1)?,
            b'"' => {
                let end = string_end(json, position)?;
                if depth == 1 && &json[position..end] == b"\"metadata\"" {
                    let opening = skip_space(json, skip_colon(json, end));
                    if json.get(opening) == Some(&b'{') {
                        return Some(opening + 1);
                    }
                }
                position = end;
                continue;
            }
            _ => {}
        }
        position += 1;
    }
    None
}

/// The offset after the closing quote of the string that opens at `start`.
fn string_end(json: &[u8], start: usize) -> Option<usize> {
    let mut position = start + 1;
    loop {
        position += memchr::memchr2(b'\\', b'"', json.get(position..)?)?;
        if json[position] == b'"' {
            return Some(position + 1);
        }
        position += 2;
    }
}

/// The offset after the next colon, if only space comes before it.
fn skip_colon(json: &[u8], position: usize) -> usize {
    let position = skip_space(json, position);
    if json.get(position) == Some(&b':') { position + 1 } else { position }
}

fn skip_space(json: &[u8], mut position: usize) -> usize {
    while json.get(position).is_some_and(u8::is_ascii_whitespace) {
        position += 1;
    }
    position
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_revision_is_added_to_the_top_level_metadata() {
        let cases = [
            (r#"{"kind":"A","metadata":{"name":"a"}}"#, r#"{"kind":"A","metadata":{"resourceVersion":"7","name":"a"}}"#),
            (r#"{"metadata":{}}"#, r#"{"metadata":{"resourceVersion":"7"}}"#),
            (
                r#"{"data":{"metadata":{"x":"\"metadata\":{"}},"k":"metadata","metadata" : { "name":"a"}}"#,
                r#"{"data":{"metadata":{"x":"\"metadata\":{"}},"k":"metadata","metadata" : {"resourceVersion":"7", "name":"a"}}"#,
            ),
        ];
        for (stored, expected) in cases {
            let (json, digits) = splice_revision(stored.as_bytes(), Revision(7)).expect("it has metadata");
            assert_eq!(std::str::from_utf8(&json), Ok(expected));
            assert_eq!(&json[digits], b"7");
        }
        assert_eq!(splice_revision(b"{\"spec\":{\"metadata\":{}}}", Revision(7)), None);
        assert_eq!(splice_revision(b"[]", Revision(7)), None);
    }
}
