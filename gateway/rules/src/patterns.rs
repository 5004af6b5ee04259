//! Regular expressions, and what can be said about a path that may be one.

use std::ops::Range;

use regex::bytes::{Regex, RegexBuilder};

use crate::error::RegexError;

/// The limits of one regular expression. Real routes need a tenth.
const REGEX_LIMIT_BYTES: usize = 256 * 1024;
const REGEX_CACHE_BYTES: usize = 64 * 1024;
/// Together they bound the time that an expression with look-around needs. The length is nginx's limit for a request line.
const BACKTRACKING_LIMIT_STEPS: usize = 20_000;
const BACKTRACKING_LIMIT_BYTES: usize = 8 * 1024;
const OPERATORS: &str = "\\.+*?()|[]{}^$";

/// The time that such an expression needs is linear in the text.
pub fn regex(pattern: &str) -> Result<Regex, RegexError> {
    let built = RegexBuilder::new(pattern).unicode(false).size_limit(REGEX_LIMIT_BYTES).dfa_size_limit(REGEX_CACHE_BYTES).build();
    built.map_err(RegexError)
}

/// The expression of a path. In an Ingress, it may use PCRE's look-around and backreferences.
pub enum PathRegex {
    Linear(Regex),
    Backtracking(fancy_regex::Regex),
}

/// It is unknown whether a path matches.
#[derive(Debug)]
pub struct TooComplex;

impl PathRegex {
    pub fn new(pattern: &str) -> Result<PathRegex, RegexError> {
        regex(pattern).map(PathRegex::Linear).or_else(|why| {
            let mut builder = fancy_regex::RegexBuilder::new(pattern);
            builder.bytes_mode(fancy_regex::BytesMode::Ascii).backtrack_limit(BACKTRACKING_LIMIT_STEPS);
            builder.delegate_size_limit(REGEX_LIMIT_BYTES).delegate_dfa_size_limit(REGEX_CACHE_BYTES);
            builder.build().map(PathRegex::Backtracking).map_err(|_| why)
        })
    }

    pub fn is_match(&self, text: &[u8]) -> Result<bool, TooComplex> {
        match self {
            PathRegex::Linear(regex) => Ok(regex.is_match(text)),
            PathRegex::Backtracking(_) if text.len() > BACKTRACKING_LIMIT_BYTES => Err(TooComplex),
            PathRegex::Backtracking(regex) => regex.is_match(text).map_err(|_| TooComplex),
        }
    }

    /// Where the groups `$0` to `$9` are. A group that has not matched is empty.
    pub fn groups(&self, text: &[u8]) -> Option<Vec<Range<usize>>> {
        Some(match self {
            PathRegex::Linear(regex) => {
                regex.captures(text)?.iter().take(10).map(|group| group.map_or(0..0, |group| group.range())).collect()
            }
            PathRegex::Backtracking(regex) => {
                regex.captures(text).ok()??.iter().take(10).map(|group| group.map_or(0..0, |group| group.range())).collect()
            }
        })
    }
}

/// A dot, a plus or a `$` alone is common in plain paths, such as `/index.html`, `/c++` and `/$metadata`.
pub fn looks_like_regex(path: &str) -> bool {
    path.contains(['\\', '*', '?', '(', '|', '[', '{', '^']) || path.contains(".+") || path.ends_with('$')
}

/// Whether the pattern has a `|` outside all groups and classes.
pub fn has_top_level_alternative(pattern: &str) -> bool {
    let mut depth = 0;
    let mut is_in_class = false;
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => drop(characters.next()),
            ']' => is_in_class = false,
            _ if is_in_class => {}
            '[' => is_in_class = true,
            '(' => depth += 1,
            ')' => depth -= 1,
            '|' if depth <= 0 => return true,
            _ => {}
        }
    }
    false
}

/// A valid expression that matches at least the paths that `pattern` matches: all that have its literal start, in any case.
pub fn enclosing_regex(pattern: &str) -> String {
    format!("(?i)^{}", regex::escape(literal_start(pattern)))
}

fn literal_start(pattern: &str) -> &str {
    /// A longer literal could exceed the size limit of an expression.
    const LIMIT_CHARACTERS: usize = 200;
    if has_top_level_alternative(pattern) {
        return "";
    }
    let pattern = pattern.strip_prefix('^').unwrap_or(pattern);
    let literal = pattern.chars().take(LIMIT_CHARACTERS).take_while(|character| !OPERATORS.contains(*character));
    let (start, rest) = pattern.split_at(literal.map(char::len_utf8).sum());
    let is_last_optional = rest.starts_with(['?', '*', '{']);
    if is_last_optional { start.strip_suffix(|_: char| true).unwrap_or_default() } else { start }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_match_has_the_literal_start() {
        for (pattern, start) in [
            ("/admin(/|$)(?!x)", "/admin"),
            ("^/admins?(?!x)", "/admin"),
            ("/bü{0,1}", "/b"),
            ("/a[|(]b", "/a"),
            ("/a\\(|/b", ""),
            ("/a(?!x)|/b", ""),
        ] {
            assert_eq!(literal_start(pattern), start, "{pattern}");
        }
    }
}
