//! The escapes with one letter, which string literals and regular expressions share.

const CONTROLS: [(char, char); 7] =
    [('a', '\x07'), ('b', '\x08'), ('f', '\x0c'), ('n', '\n'), ('r', '\r'), ('t', '\t'), ('v', '\x0b')];

/// What `letter` means after a backslash.
pub(crate) fn control_character(letter: char) -> Option<char> {
    CONTROLS.iter().find(|(known, _)| *known == letter).map(|(_, control)| *control)
}

/// `text` as a string literal.
pub(crate) fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for character in text.chars() {
        match CONTROLS.iter().find(|(_, control)| *control == character) {
            Some((letter, _)) => quoted.extend(['\\', *letter]),
            None if matches!(character, '"' | '\\') => quoted.extend(['\\', character]),
            None => quoted.push(character),
        }
    }
    quoted + "\""
}
