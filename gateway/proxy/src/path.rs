//! The path of a request, in the form in which it is matched.
//!
//! Backends read `/a/../admin`, `//admin` and `/%61dmin` as `/admin`. The gateway must do the same, or such a request would pass
//! the restrictions of the route for `/admin` through the route for `/`.

use std::{borrow::Cow, ops::Range};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode_byte};
use trireme_gateway_rules::patterns::{PathRegex, TooComplex};

/// What must be encoded in a text that becomes the value of a parameter.
pub const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

#[derive(Debug, PartialEq, Eq)]
pub struct Path<'a> {
    /// What the backend gets: the client's path without `.` and `..`.
    pub sent: Cow<'a, str>,
    /// See [`key`].
    pub key: Cow<'a, str>,
}

impl Path<'_> {
    /// `None` if backends could read it in different ways.
    pub fn parse(path: &str) -> Option<Path<'_>> {
        if !path.starts_with('/') {
            return None;
        }
        if path.bytes().all(is_plain) && !path.contains("/.") && !path.contains("//") {
            return Some(Path { sent: path.into(), key: path.into() });
        }
        let sent = without_dot_segments(path);
        let key = key(&sent);
        (!has_dot_segment(&key)).then(|| Path { sent: sent.into(), key: key.into() })
    }

    /// The groups of an expression that [`is_match`], each as the client has encoded it.
    pub fn groups(&self, regex: &PathRegex) -> Vec<String> {
        let Some(ranges) = decoded_ranges(regex, &self.key) else { return Vec::new() };
        let spelling = Spelling::new(&self.sent);
        ranges.into_iter().map(|range| spelling.of_range(range).to_owned()).collect()
    }
}

/// nginx matches the decoded path, so `/büro` must match. An expression may also name a character by its escape, as in `/a%20b`.
/// With look-around, only the decoded path counts: otherwise `/(?!büro)` would match `/b%C3%BCro`.
pub fn is_match(regex: &PathRegex, key: &str) -> Result<bool, TooComplex> {
    if matches!(regex, PathRegex::Backtracking(_)) {
        return regex.is_match(&Cow::from(percent_decode_str(key)));
    }
    Ok(regex.is_match(key.as_bytes())? || (key.contains('%') && regex.is_match(&Cow::from(percent_decode_str(key)))?))
}

/// Where the groups `$0` to `$9` are in the decoded key. A group that has not matched is empty.
fn decoded_ranges(regex: &PathRegex, key: &str) -> Option<Vec<Range<usize>>> {
    let in_key = if matches!(regex, PathRegex::Linear(_)) { regex.groups(key.as_bytes()) } else { None };
    let Some(in_key) = in_key else { return regex.groups(&Cow::from(percent_decode_str(key))) };
    Some(in_key.into_iter().map(|range| decoded_offset(key, range.start)..decoded_offset(key, range.end)).collect())
}

/// Converts an offset in a key into one in the decoded key. Each `%` of a key starts an escape, whose two digits do not count.
fn decoded_offset(key: &str, end: usize) -> usize {
    (0..end).filter(|offset| !key.as_bytes()[offset.saturating_sub(2)..*offset].contains(&b'%')).count()
}

/// A path with the client's escapes, and with repeated slashes as one unless they are escaped.
struct Spelling {
    text: String,
    /// Where each byte of the decoded key starts in the text.
    starts: Vec<usize>,
}

impl Spelling {
    fn new(sent: &str) -> Spelling {
        let mut spelling = Spelling { text: String::with_capacity(sent.len()), starts: Vec::with_capacity(sent.len()) };
        let mut rest = sent.as_bytes();
        let mut previous = None;
        for byte in percent_decode_str(sent) {
            let is_escaped = matches!(rest, [b'%', high, low, ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit());
            rest = &rest[if is_escaped { 3 } else { 1 }..];
            if byte != b'/' || previous != Some(b'/') {
                spelling.starts.push(spelling.text.len());
            }
            if is_escaped || !is_plain(byte) {
                spelling.text += percent_encode_byte(byte);
            } else if byte != b'/' || !spelling.text.ends_with('/') {
                spelling.text.push(char::from(byte));
            }
            previous = Some(byte);
        }
        spelling
    }

    fn of_range(&self, decoded: Range<usize>) -> &str {
        let start_of = |index: usize| self.starts.get(index).copied().unwrap_or(self.text.len());
        &self.text[start_of(decoded.start)..start_of(decoded.end)]
    }
}

fn is_plain(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"/-._~!$&'()*+,;=:@".contains(&byte)
}

/// How the servers read a key that drop what follows `;` in a segment, or take a backslash for a slash. `None` if that is the
/// same.
pub fn loose_key(strict: &str) -> Option<String> {
    if !strict.contains([';', '%']) {
        return None;
    }
    let with_slashes = strict.replace("%5C", "/");
    let names: Vec<&str> = with_slashes.split('/').filter_map(|segment| segment.split(';').next()).collect();
    Some(key(&names.join("/"))).filter(|loose| loose != strict)
}

fn without_dot_segments(path: &str) -> String {
    let mut kept: Vec<&str> = Vec::new();
    let mut ends_with_dots = false;
    for segment in path.split('/').skip(1) {
        let dots = if segment.len() <= "%2e%2e".len() { key(segment) } else { String::new() };
        ends_with_dots = dots == "." || dots == "..";
        if dots == ".." {
            kept.pop();
        } else if dots != "." {
            kept.push(segment);
        }
    }
    if ends_with_dots {
        kept.push("");
    }
    format!("/{}", kept.join("/"))
}

/// Also in the forms that only some servers know: behind a backslash, or with a parameter, as in `..;x`.
pub fn has_dot_segment(key: &str) -> bool {
    let segments = key.split(['/', '\\']).flat_map(|segment| segment.split("%5C"));
    segments.filter_map(|segment| segment.split(';').next()).any(|name| name == "." || name == "..")
}

/// One spelling of a path. Slashes and the other characters that a path may have as they are get decoded, all others encoded, and
/// several slashes become one.
pub fn key(path: &str) -> String {
    let mut key = String::with_capacity(path.len());
    for byte in percent_decode_str(path) {
        if !is_plain(byte) {
            key += percent_encode_byte(byte);
        } else if byte != b'/' || !key.ends_with('/') {
            key.push(char::from(byte));
        }
    }
    key
}

fn strip_slash(text: &str) -> Option<&str> {
    ["/", "%2F", "%2f"].into_iter().find_map(|slash| text.strip_prefix(slash))
}

/// What follows the segments of `prefix` in `sent`, which has matched it.
pub fn after_prefix<'a>(sent: &'a str, prefix: &str) -> &'a str {
    let mut rest = sent;
    for _ in prefix.split('/').filter(|segment| !segment.is_empty()) {
        while let Some(after) = strip_slash(rest) {
            rest = after;
        }
        let end = rest.char_indices().map(|(position, _)| position).find(|position| strip_slash(&rest[*position..]).is_some());
        rest = &rest[end.unwrap_or(rest.len())..];
    }
    rest
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use proptest::prelude::*;

    use super::*;

    static TWO_PARTS: LazyLock<PathRegex> = LazyLock::new(|| PathRegex::new("^(.?.?.?)(.*)").unwrap());

    #[test]
    fn spellings_of_one_path_have_one_key() {
        for (path, sent, key) in [
            ("/a/b", "/a/b", "/a/b"),
            ("/büro/a|b", "/büro/a|b", "/b%C3%BCro/a%7Cb"),
            ("/x/../admin", "/admin", "/admin"),
            ("/x/%2e%2E/admin/.", "/admin/", "/admin/"),
            ("/../..", "/", "/"),
            ("//admin//x", "//admin//x", "/admin/x"),
            ("/%61dmin%2fx%3f", "/%61dmin%2fx%3f", "/admin/x%3F"),
            ("/.well-known/100%", "/.well-known/100%", "/.well-known/100%25"),
        ] {
            assert_eq!(Path::parse(path), Some(Path { sent: sent.into(), key: key.into() }), "{path}");
        }
        for ambiguous in ["/a/..%2Fb", "/a/..;/b", "/a/..\\b", "/a%5c..%5cb", "*", ""] {
            assert_eq!(Path::parse(ambiguous), None, "{ambiguous}");
        }
    }

    #[test]
    fn the_rest_of_a_path_keeps_its_spelling() {
        assert_eq!(after_prefix("//%61pi/v1/a%2Fb//c", "/api/v1"), "/a%2Fb//c");
        assert_eq!(after_prefix("/api", "/api/"), "");
        assert_eq!(after_prefix("/api", "/"), "/api");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5000))]

        #[test]
        fn a_path_that_is_sent_matches_the_same_routes_again(path in r"/(/|\.|a|;|ä|%|%2[eEfF5]|%5[cC]|%61|\\){0,12}") {
            let Some(parsed) = Path::parse(&path) else { return Ok(()) };
            prop_assert_eq!(&Path::parse(&parsed.sent).unwrap().key, &parsed.key);
            prop_assert_eq!(&key(&parsed.sent), &parsed.key);
            let decoded = percent_decode_str(&parsed.sent).decode_utf8_lossy();
            prop_assert!(!decoded.split(['/', '\\']).any(|segment| segment == ".."), "{}", decoded);
            let groups = parsed.groups(&TWO_PARTS);
            prop_assert_eq!(&key(&groups[1..].concat()), &parsed.key);
            let first = parsed.key.split('/').nth(1).unwrap();
            let rest = after_prefix(&parsed.sent, first);
            prop_assert_eq!(key(&format!("/{first}{rest}")), parsed.key.clone());
        }
    }
}
