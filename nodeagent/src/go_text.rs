//! Formats values as Go does, for texts that must be the kubelet's. No I/O.

use std::{fmt::Write, io};

use nix::errno::Errno;

/// A text in quotes, as `%q` prints it.
pub fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for character in text.chars() {
        let code = u32::from(character);
        // Writing to a String cannot fail.
        let _ = match character {
            '"' | '\\' => write!(quoted, "\\{character}"),
            '\x07'..='\r' => write!(quoted, "\\{}", char::from(b"abtnvfr"[code as usize - 7])),
            _ if character.is_ascii_control() => write!(quoted, "\\x{code:02x}"),
            _ if is_printable(character) => write!(quoted, "{character}"),
            _ if code <= 0xffff => write!(quoted, "\\u{code:04x}"),
            _ => write!(quoted, "\\U{code:08x}"),
        };
    }
    quoted + "\""
}

/// Rust and Go print the same classes of characters, but Rust escapes a combining mark at the start of a text.
fn is_printable(character: char) -> bool {
    character.is_ascii() || String::from_iter(['a', character]).escape_debug().count() == 2
}

/// An error of the system in lower case and without its number: `connection refused`.
pub fn system_error(error: &io::Error) -> String {
    error.raw_os_error().map_or_else(|| error.to_string(), |code| Errno::from_raw(code).desc().to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_quoted_as_in_go() {
        assert_eq!(quote("a\"b\\'\n\t\x07\0\x1b\x7f"), r#""a\"b\\'\n\t\a\x00\x1b\x7f""#);
        assert_eq!(quote("é e\u{301} 日\u{a0}\u{200b}"), "\"é e\u{301} 日\\u00a0\\u200b\"");
    }
}
