//! Regular expressions in Go's syntax, on top of the `regex` crate.
//!
//! The two dialects differ: in Go `\d`, `\w`, `\s` and `\b` are ASCII, a stray `{` is a literal, and so are `[`, `&&` and `--` in a
//! class. So a pattern is rewritten. That pass also finds its mistakes and its size without the expense of compiling it.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use regex::{Regex, RegexBuilder};
use regex_syntax::hir::{Class, Hir, HirKind};

use crate::{
    error::{Evaluated, failed},
    formats::quoting::control_character,
    meter::{Meter, WORK_PER_COST},
};

/// Go's limit, also for the product of nested counts.
const MAX_REPEAT: usize = 1000;
const MAX_GROUP_DEPTH: usize = 32;
/// A weight of 1 is about 50 bytes of a compiled pattern.
const MAX_WEIGHT: usize = 400_000;
const MAX_CACHED_WEIGHT: usize = 2_000_000;
/// What every compiled pattern weighs, with the memory that it uses for matching.
const BASE_WEIGHT: usize = 2000;
const NON_ASCII_WEIGHT: usize = 20;
/// Ignoring the case of a range visits each of its characters.
const WIDE_FOLD_WEIGHT: usize = 5000;
const MAX_COMPILED_BYTES: usize = 32 << 20;
const MAX_DFA_BYTES: usize = 128 << 10;

/// Compiled patterns and their total weight. Programs do not own them, because a few bytes of a rule can compile to megabytes.
static CACHE: Mutex<(BTreeMap<String, Arc<Compiled>>, usize)> = Mutex::new((BTreeMap::new(), 0));

/// Checks a pattern in Go's syntax without compiling it.
pub fn check_pattern(pattern: &str) -> Result<(), PatternError> {
    Pattern::parse(pattern).map(drop)
}

/// Searches a text outside of a rule. `pay` is called with the cost before the search starts, even for an invalid pattern.
/// Returns `None` if `pay` refuses the cost or the pattern is invalid.
pub fn matches_pattern(pattern: &str, text: &str, pay: impl FnOnce(u64) -> bool) -> Option<bool> {
    let meter = Meter::new(u64::MAX);
    let compiled = cached(pattern, &meter).ok();
    let search = text.len() as u64 * compiled.as_ref().map_or(0, |compiled| compiled.states as u64) / 2;
    let is_paid = pay(meter.spent() + (pattern.len() as u64 + search) / WORK_PER_COST);
    if !is_paid {
        return None;
    }
    Some(compiled?.regex.is_match(text))
}

pub(crate) struct Compiled {
    pub regex: Regex,
    /// In the worst case a search takes this many steps for each byte.
    pub states: usize,
}

/// Returns the compiled pattern from the cache, or compiles it and charges `meter` for that. The cache is not locked during the
/// compilation, so two threads may compile the same pattern. A full cache is emptied as a whole.
pub(crate) fn cached(source: &str, meter: &Meter) -> Evaluated<Arc<Compiled>> {
    if let Some(compiled) = CACHE.lock().0.get(source) {
        return Ok(compiled.clone());
    }
    meter.work(source.len() * 64)?;
    let pattern = Pattern::parse(source).map_err(failed)?;
    let weight = BASE_WEIGHT + pattern.size.weight + source.len();
    meter.work(weight * 128)?;
    let compiled = Arc::new(Compiled { regex: pattern.compile().map_err(failed)?, states: pattern.size.states });
    let mut cache = CACHE.lock();
    if cache.1 + weight > MAX_CACHED_WEIGHT {
        *cache = Default::default();
    }
    cache.0.insert(source.to_owned(), compiled.clone());
    cache.1 += weight;
    Ok(compiled)
}

/// A mistake in a pattern, with Go's message.
#[derive(Debug, thiserror::Error)]
#[error("error parsing regexp: {problem}: `{text}`")]
pub struct PatternError {
    pub problem: PatternProblem,
    /// The part of the pattern that is wrong.
    pub text: String,
}

/// The error codes of Go's `regexp/syntax`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternProblem {
    #[error("unexpected )")]
    UnexpectedParenthesis,
    #[error("missing closing )")]
    MissingParenthesis,
    #[error("missing closing ]")]
    MissingBracket,
    #[error("expression too large")]
    TooLarge,
    #[error("expression nests too deeply")]
    TooDeep,
    #[error("invalid repeat count")]
    RepeatCount,
    #[error("invalid nested repetition operator")]
    NestedRepetition,
    #[error("missing argument to repetition operator")]
    NothingToRepeat,
    #[error("invalid named capture")]
    NamedCapture,
    #[error("invalid or unsupported Perl syntax")]
    PerlSyntax,
    #[error("invalid character class range")]
    ClassRange,
    #[error("trailing backslash at end of expression")]
    TrailingBackslash,
    #[error("invalid escape sequence")]
    Escape,
}

fn invalid<T>(problem: PatternProblem, text: &str) -> Result<T, PatternError> {
    Err(PatternError { problem, text: text.to_owned() })
}

#[derive(Clone, Copy, Default)]
struct Size {
    states: usize,
    weight: usize,
    repeats: usize,
}

impl Size {
    fn atom(weight: usize) -> Size {
        Size { states: 1, weight, repeats: 1 }
    }
}

pub(crate) struct Pattern<'s> {
    source: &'s str,
    rest: &'s str,
    rewritten: String,
    size: Size,
    may_ignore_case: bool,
    fold_weight: usize,
}

/// Reads `*`, `+`, `?` or `{min,max}`. Returns the least count, the number of copies, and the remaining text.
fn quantifier(text: &str) -> Option<(usize, usize, &str)> {
    let (min, max, rest) = if let Some(rest) = text.strip_prefix(['*', '+', '?']) {
        (0, 1, rest)
    } else {
        let inner = text.strip_prefix('{')?;
        let (counts, rest) = inner.split_at(inner.find(|c: char| !c.is_ascii_digit() && c != ',')?);
        let (min, max) = counts.split_once(',').unwrap_or((counts, ""));
        (min.parse().ok()?, if max.is_empty() { min } else { max }.parse().ok()?, rest.strip_prefix('}')?)
    };
    Some((min, max, rest.strip_prefix('?').unwrap_or(rest)))
}

fn char_from_digits(digits: &str, radix: u32) -> Option<char> {
    u32::from_str_radix(digits, radix).ok().and_then(char::from_u32)
}

impl<'s> Pattern<'s> {
    pub fn parse(source: &'s str) -> Result<Self, PatternError> {
        let mut pattern = Pattern {
            source,
            rest: source,
            rewritten: String::new(),
            size: Size::default(),
            may_ignore_case: false,
            fold_weight: 0,
        };
        pattern.size = pattern.sequence(0)?;
        pattern.size.weight += pattern.fold_weight;
        if pattern.rest.is_empty() { Ok(pattern) } else { invalid(PatternProblem::UnexpectedParenthesis, source) }
    }

    fn compile(&self) -> Result<Regex, PatternError> {
        let built = RegexBuilder::new(&self.rewritten).size_limit(MAX_COMPILED_BYTES).dfa_size_limit(MAX_DFA_BYTES).build();
        built.or_else(|_| invalid(PatternProblem::TooLarge, self.source))
    }

    fn eat(&mut self, prefix: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(prefix) else { return false };
        self.rest = rest;
        true
    }

    /// Takes `prefix` if it is next, and writes it unchanged.
    fn keep(&mut self, prefix: &str) -> bool {
        let is_next = self.eat(prefix);
        if is_next {
            self.rewritten += prefix;
        }
        is_next
    }

    fn take(&mut self) -> Option<char> {
        self.rest.chars().next().inspect(|first| self.rest = &self.rest[first.len_utf8()..])
    }

    fn take_while(&mut self, most: usize, wanted: impl Fn(&u8) -> bool) -> &'s str {
        let (taken, rest) = self.rest.split_at(self.rest.bytes().take(most).take_while(wanted).count());
        self.rest = rest;
        taken
    }

    fn since(&self, start: &'s str) -> &'s str {
        &start[..start.len() - self.rest.len()]
    }

    fn write(&mut self, literal: char) -> usize {
        regex_syntax::escape_into(literal.encode_utf8(&mut [0; 4]), &mut self.rewritten);
        literal.len_utf8()
    }

    fn check_weight(&self, weight: usize) -> Result<(), PatternError> {
        if weight + self.fold_weight > MAX_WEIGHT { invalid(PatternProblem::TooLarge, self.source) } else { Ok(()) }
    }

    fn sequence(&mut self, depth: usize) -> Result<Size, PatternError> {
        let mut total = Size::atom(1);
        while !self.rest.is_empty() && !self.rest.starts_with(')') {
            let size = match self.atom(depth)? {
                Some(atom) => self.repeated(atom)?,
                None => Size::atom(1),
            };
            total = Size {
                states: total.states + size.states,
                weight: total.weight + size.weight,
                repeats: total.repeats.max(size.repeats),
            };
            self.check_weight(total.weight)?;
        }
        Ok(total)
    }

    fn repeated(&mut self, atom: Size) -> Result<Size, PatternError> {
        let start = self.rest;
        let Some((min, copies, rest)) = quantifier(start) else { return Ok(atom) };
        self.rest = rest;
        if min > copies || copies.saturating_mul(atom.repeats) > MAX_REPEAT {
            return invalid(PatternProblem::RepeatCount, self.since(start));
        }
        if let Some((.., rest)) = quantifier(rest) {
            self.rest = rest;
            return invalid(PatternProblem::NestedRepetition, self.since(start));
        }
        self.rewritten += self.since(start);
        let copies = copies.max(1);
        Ok(Size { states: atom.states * copies, weight: atom.weight * copies, repeats: atom.repeats * copies })
    }

    /// `None` for what cannot be repeated.
    fn atom(&mut self, depth: usize) -> Result<Option<Size>, PatternError> {
        let start = self.rest;
        let weight = if let Some((.., rest)) = quantifier(start) {
            self.rest = rest;
            return invalid(PatternProblem::NothingToRepeat, self.since(start));
        } else if self.keep("|") {
            return Ok(None);
        } else if self.eat("(") {
            return self.group(start, depth + 1);
        } else if self.eat(r"\Q") {
            let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
            self.rest = rest;
            regex_syntax::escape_into(quoted, &mut self.rewritten);
            return Ok((!quoted.is_empty()).then_some(Size { states: quoted.len(), ..Size::atom(quoted.len()) }));
        } else if self.keep("[") {
            self.class(start)?
        } else if self.keep(".") {
            NON_ASCII_WEIGHT
        } else if ["^", "$", r"\A", r"\z"].iter().any(|anchor| self.keep(anchor)) {
            1
        } else if self.eat(r"\b") || self.eat(r"\B") {
            self.rewritten += &format!("(?-u:{})", self.since(start));
            1
        } else if let Some(weight) = self.named_class()? {
            weight
        } else {
            self.literal().map(|literal| self.write(literal))?
        };
        Ok(Some(Size::atom(weight)))
    }

    /// Nothing reads captures, so every group is written without.
    fn group(&mut self, start: &'s str, depth: usize) -> Result<Option<Size>, PatternError> {
        if depth > MAX_GROUP_DEPTH {
            return invalid(PatternProblem::TooDeep, self.source);
        }
        let mut flags = "";
        if self.eat("?P<") || self.eat("?<") {
            if self.take_while(usize::MAX, |b| b.is_ascii_alphanumeric() || *b == b'_').is_empty() || !self.eat(">") {
                return invalid(PatternProblem::NamedCapture, start.split_inclusive('>').next().unwrap_or(start));
            }
        } else if self.eat("?") {
            flags = self.take_while(5, |b| b"imsU-".contains(b));
            self.may_ignore_case |= flags.contains('i');
            let is_valid = !flags.ends_with('-') && flags.chars().all(|flag| flags.matches(flag).count() == 1);
            match self.take() {
                Some(':') if is_valid => {}
                Some(')') if is_valid => {
                    self.rewritten += if flags.is_empty() { "" } else { self.since(start) };
                    return Ok(None);
                }
                _ => return invalid(PatternProblem::PerlSyntax, self.since(start)),
            }
        }
        self.rewritten += &format!("(?{flags}:");
        let size = self.sequence(depth)?;
        if self.keep(")") { Ok(Some(size)) } else { invalid(PatternProblem::MissingParenthesis, self.source) }
    }

    fn class(&mut self, start: &'s str) -> Result<usize, PatternError> {
        let mut weight = if self.keep("^") { NON_ASCII_WEIGHT } else { 0 };
        loop {
            if self.rest.is_empty() {
                return invalid(PatternProblem::MissingBracket, start);
            }
            let item = match self.posix_class()? {
                Some(item) => item,
                None => self.named_class()?.map_or_else(|| self.range(), Ok)?,
            };
            if self.may_ignore_case && item >= NON_ASCII_WEIGHT {
                self.fold_weight += WIDE_FOLD_WEIGHT;
            }
            weight += item;
            self.check_weight(weight)?;
            if self.keep("]") {
                return Ok(weight);
            }
        }
    }

    fn range(&mut self) -> Result<usize, PatternError> {
        let start = self.rest;
        let low = self.literal()?;
        let weight = self.write(low);
        if self.rest.starts_with("-]") || self.rest.len() < 2 || !self.keep("-") {
            return Ok(weight);
        }
        match self.literal()? {
            high if high < low => invalid(PatternProblem::ClassRange, self.since(start)),
            high => Ok(if self.write(high) > 1 { NON_ASCII_WEIGHT } else { 1 }),
        }
    }

    fn posix_class(&mut self) -> Result<Option<usize>, PatternError> {
        let start = self.rest;
        if !self.eat("[:") {
            return Ok(None);
        }
        let name = self.take_while(16, |b| b.is_ascii_alphabetic() || *b == b'^');
        if !self.eat(":]") {
            self.rest = start;
            return Ok(None);
        }
        if regex_syntax::ast::ClassAsciiKind::from_name(name.strip_prefix('^').unwrap_or(name)).is_none() {
            return invalid(PatternProblem::ClassRange, self.since(start));
        }
        self.rewritten += self.since(start);
        Ok(Some(if name.starts_with('^') { NON_ASCII_WEIGHT } else { 2 }))
    }

    fn named_class(&mut self) -> Result<Option<usize>, PatternError> {
        for (name, opposite, members) in [(r"\d", r"\D", "0-9"), (r"\w", r"\W", "0-9A-Za-z_"), (r"\s", r"\S", r"\t\n\f\r ")] {
            for (name, negation, weight) in [(name, "", 2), (opposite, "^", NON_ASCII_WEIGHT)] {
                if self.eat(name) {
                    self.rewritten += &format!("[{negation}{members}]");
                    return Ok(Some(weight));
                }
            }
        }
        let start = self.rest;
        if !self.eat(r"\p") && !self.eat(r"\P") {
            return Ok(None);
        }
        let has_braces = self.eat("{");
        let letter = if start.starts_with(r"\P") == (has_braces && self.eat("^")) { 'p' } else { 'P' };
        let name = self.take_while(if has_braces { 64 } else { 1 }, |b| b.is_ascii_alphabetic() || *b == b'_');
        let class = format!(r"\{letter}{{{name}}}");
        let ranges = match (!has_braces || self.eat("}"), regex_syntax::parse(&class).map(Hir::into_kind)) {
            (true, Ok(HirKind::Class(Class::Unicode(members)))) => members.ranges().len(),
            (true, Ok(_)) => 1,
            _ => return invalid(PatternProblem::ClassRange, self.since(start)),
        };
        self.rewritten += &class;
        self.fold_weight += if self.may_ignore_case { WIDE_FOLD_WEIGHT } else { 0 };
        Ok(Some(NON_ASCII_WEIGHT + ranges))
    }

    fn literal(&mut self) -> Result<char, PatternError> {
        let start = self.rest;
        let literal = if !self.eat("\\") {
            self.take()
        } else if self.rest.is_empty() {
            return invalid(PatternProblem::TrailingBackslash, "");
        } else if self.eat("x{") {
            match char_from_digits(self.take_while(8, u8::is_ascii_hexdigit), 16) {
                Some(literal) if self.eat("}") => Some(literal),
                _ => None,
            }
        } else if self.eat("x") {
            let digits = self.take_while(2, u8::is_ascii_hexdigit);
            if digits.len() == 2 { char_from_digits(digits, 16) } else { None }
        } else {
            match self.take_while(3, |b| (b'0'..=b'7').contains(b)) {
                "" => self
                    .take()
                    .filter(|c| c.is_ascii() && *c != 'b')
                    .and_then(|c| if c.is_alphanumeric() { control_character(c) } else { Some(c) }),
                // A single digit would be a back reference.
                octal if octal.len() == 1 && octal != "0" => None,
                octal => char_from_digits(octal, 8),
            }
        };
        literal.map_or_else(|| invalid(PatternProblem::Escape, self.since(start)), Ok)
    }
}
