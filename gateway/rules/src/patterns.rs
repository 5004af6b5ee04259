//! What can be said about a path that may be a regular expression, without compiling it.

const OPERATORS: &str = "\\.+*?()|[]{}^$";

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
