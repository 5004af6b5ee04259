//! Go's JSON decoder replaces what is not Unicode with U+FFFD, whereas serde_json refuses the whole document. Programs send such text when
//! they cut a message in the middle of a character.

use std::borrow::Cow;

const ESCAPE_BYTES: usize = 6;
const HIGH_SURROGATES: std::ops::Range<u16> = 0xd800..0xdc00;
const LOW_SURROGATES: std::ops::Range<u16> = 0xdc00..0xe000;

/// Replaces each byte that is not UTF-8. `String::from_utf8_lossy` would replace the bytes of a cut character by a single one.
pub fn to_text(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|_| char::REPLACEMENT_CHARACTER));
    }
    text
}

/// Replaces each byte of JSON that is not UTF-8, and each escape of a surrogate without its partner.
pub fn repair(json: &[u8]) -> Cow<'_, [u8]> {
    let mut repaired = Cow::Borrowed(json);
    if str::from_utf8(json).is_err() {
        repaired = to_text(json).into_bytes().into();
    }
    let mut position = 0;
    while let Some(offset) = repaired.get(position..).and_then(|rest| rest.iter().position(|byte| *byte == b'\\')) {
        position += offset;
        let is_in =
            |range: std::ops::Range<u16>, at: usize| escaped_unit(&repaired, at).is_some_and(|unit| range.contains(&unit));
        if is_in(HIGH_SURROGATES, position) && is_in(LOW_SURROGATES, position + ESCAPE_BYTES) {
            position += ESCAPE_BYTES;
        } else if is_in(HIGH_SURROGATES, position) || is_in(LOW_SURROGATES, position) {
            repaired.to_mut()[position..position + ESCAPE_BYTES].copy_from_slice(br"\ufffd");
        }
        position += 2;
    }
    repaired
}

/// The number of an escape `\uXXXX` at this position.
fn escaped_unit(json: &[u8], position: usize) -> Option<u16> {
    let digits = json.get(position..position + ESCAPE_BYTES)?.strip_prefix(br"\u")?;
    u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}
