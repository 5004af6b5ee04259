//! Splits source text into tokens.

use crate::{ast::Literal, error::Issue, formats::quoting::control_character};

#[derive(Debug, PartialEq)]
pub(crate) enum TokenKind {
    Name,
    Symbol,
    /// The parser reads the digits, because their range depends on a sign before them.
    Int,
    Literal(Literal),
    End,
}

pub(crate) struct Token<'s> {
    pub at: usize,
    pub text: &'s str,
    pub kind: TokenKind,
}

/// Why the source does not continue with a token.
#[derive(Debug, thiserror::Error)]
enum TokenError {
    #[error("Syntax error: token recognition error at: '{0}'")]
    Unrecognized(String),
    #[error("invalid double literal")]
    InvalidDouble,
    #[error("invalid uint literal")]
    InvalidUint,
}

/// A token's length in bytes and its kind, or what is wrong with it.
type Scanned = Result<(usize, TokenKind), TokenError>;

/// The last token is always `End`.
pub(crate) fn tokens(source: &str) -> Result<Vec<Token<'_>>, Issue> {
    let mut tokens = Vec::new();
    let mut rest = source;
    loop {
        rest = rest.trim_ascii_start();
        let at = source.len() - rest.len();
        if rest.starts_with("//") {
            rest = rest.trim_start_matches(|c| c != '\n');
        } else if rest.is_empty() {
            tokens.push(Token { at, text: "<EOF>", kind: TokenKind::End });
            return Ok(tokens);
        } else {
            let (length, kind) = token(rest).map_err(|error| Issue::new(at, error.to_string()))?;
            tokens.push(Token { at, text: &rest[..length], kind });
            rest = &rest[length..];
        }
    }
}

fn token(text: &str) -> Scanned {
    if text.strip_prefix('.').unwrap_or(text).starts_with(|c: char| c.is_ascii_digit()) {
        return number(text);
    }
    let (word, after) = text.split_at(text.bytes().take_while(|b| b.is_ascii_alphanumeric() || *b == b'_').count());
    if after.starts_with(['\'', '"']) && ["", "r", "b", "br"].iter().any(|prefix| word.eq_ignore_ascii_case(prefix)) {
        return quoted(text, word);
    }
    let kind = match word {
        "" => return symbol(text),
        "in" => TokenKind::Symbol,
        "null" => TokenKind::Literal(Literal::Null),
        "true" | "false" => TokenKind::Literal(Literal::Bool(word == "true")),
        _ => TokenKind::Name,
    };
    Ok((word.len(), kind))
}

fn symbol(text: &str) -> Scanned {
    if ["==", "!=", "<=", ">=", "&&", "||"].iter().any(|symbol| text.starts_with(symbol)) {
        Ok((2, TokenKind::Symbol))
    } else if text.starts_with(|c| "()[]{}.,:?!<>+-*/%".contains(c)) {
        Ok((1, TokenKind::Symbol))
    } else {
        let length = if text.starts_with(['=', '&', '|']) { 2 } else { 1 };
        Err(TokenError::Unrecognized(text.chars().take(length).collect()))
    }
}

pub(crate) fn unsigned(digits: &str) -> Option<u64> {
    digits.strip_prefix("0x").map_or_else(|| digits.parse(), |hex| u64::from_str_radix(hex, 16)).ok()
}

/// If `text` has one of the prefixes at `from`, followed by at least one digit, returns the offset at which the digits end.
fn digits_after(text: &str, from: usize, prefixes: &[&str], radix: u32) -> Option<usize> {
    let rest = prefixes.iter().find_map(|prefix| text[from..].strip_prefix(prefix))?;
    let after = rest.trim_start_matches(|c: char| c.is_digit(radix));
    (after.len() < rest.len()).then_some(text.len() - after.len())
}

fn number(text: &str) -> Scanned {
    let whole = digits_after(text, 0, &["0x"], 16).or_else(|| digits_after(text, 0, &[""], 10)).unwrap_or(0);
    let fraction = digits_after(text, whole, &["."], 10).unwrap_or(whole);
    let end = digits_after(text, fraction, &["e+", "e-", "e", "E+", "E-", "E"], 10).unwrap_or(fraction);
    if end > whole {
        let value = text[..end].parse().ok().filter(|value: &f64| value.is_finite()).ok_or(TokenError::InvalidDouble)?;
        Ok((end, TokenKind::Literal(Literal::Double(value))))
    } else if text[end..].starts_with(['u', 'U']) {
        Ok((end + 1, TokenKind::Literal(Literal::Uint(unsigned(&text[..end]).ok_or(TokenError::InvalidUint)?))))
    } else {
        Ok((end, TokenKind::Int))
    }
}

fn quoted(text: &str, prefix: &str) -> Scanned {
    let is_raw = prefix.contains(['r', 'R']);
    let is_bytes = prefix.contains(['b', 'B']);
    let body = &text[prefix.len()..];
    let (quote, body) = body.split_at(if body.starts_with("'''") || body.starts_with("\"\"\"") { 3 } else { 1 });
    let mut chars = body.chars();
    let mut content = Vec::new();
    while !chars.as_str().starts_with(quote) {
        let is_one_byte = is_bytes && !is_raw && chars.as_str().starts_with('\\');
        let character = match chars.next() {
            Some('\n' | '\r') if quote.len() == 1 => None,
            Some('\r') if chars.as_str().starts_with('\n') => continue,
            Some('\r') => Some('\n'),
            Some('\\') if is_one_byte && chars.as_str().starts_with(['u', 'U']) => None,
            Some('\\') if !is_raw => escaped(&mut chars),
            other => other,
        };
        match character {
            Some(character) if is_one_byte => content.push(character as u8),
            Some(character) => content.extend(character.encode_utf8(&mut [0; 4]).bytes()),
            None => return Err(TokenError::Unrecognized(text[..text.len() - chars.as_str().len()].to_owned())),
        }
    }
    let literal =
        if is_bytes { Literal::Bytes(content) } else { Literal::String(String::from_utf8_lossy(&content).into_owned()) };
    Ok((text.len() - chars.as_str().len() + quote.len(), TokenKind::Literal(literal)))
}

/// Reads what follows a backslash.
fn escaped(chars: &mut std::str::Chars) -> Option<char> {
    let (start, digits, radix) = match chars.next()? {
        'x' | 'X' => (0, 2, 16),
        'u' => (0, 4, 16),
        'U' => (0, 8, 16),
        first @ '0'..='3' => (first.to_digit(8)?, 2, 8),
        plain @ ('\\' | '\'' | '"' | '`' | '?') => return Some(plain),
        letter => return control_character(letter),
    };
    char::from_u32((0..digits).try_fold(start, |code, _| Some(code * radix + chars.next()?.to_digit(radix)?))?)
}
