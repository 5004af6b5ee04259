//! Reads DER element by element. Every read names the tag that it expects, and fails for an encoding that only BER allows.
//!
//! The parsers of the ecosystem do not fit a verifier with Go's rules. x509-parser ignores many tags, and stops silently at a malformed
//! item of a list, which can drop a name constraint. x509-cert refuses certificates that Go makes, such as one that is valid from the year 1.

use jiff::{Timestamp, civil::DateTime, tz::Offset};

pub const BOOLEAN: u8 = 0x01;
pub const INTEGER: u8 = 0x02;
pub const BIT_STRING: u8 = 0x03;
pub const OCTET_STRING: u8 = 0x04;
pub const OID: u8 = 0x06;
pub const UTC_TIME: u8 = 0x17;
pub const GENERALIZED_TIME: u8 = 0x18;
pub const SEQUENCE: u8 = 0x30;
pub const SET: u8 = 0x31;
/// The whole encoding.
pub const NULL: &[u8] = &[0x05, 0x00];

/// The tag `[number]` of a value that contains no elements.
pub const fn primitive(number: u8) -> u8 {
    0x80 | number
}

/// The tag `[number]` of a value that contains elements.
pub const fn constructed(number: u8) -> u8 {
    0xa0 | number
}

/// The elements that have not been read yet.
#[derive(Clone, Copy, Default)]
pub struct Reader<'a>(&'a [u8]);

#[derive(Clone, Copy)]
pub struct Element<'a> {
    pub tag: u8,
    pub content: &'a [u8],
    /// With its tag and its length.
    pub encoded: &'a [u8],
}

impl<'a> Reader<'a> {
    pub fn new(der: &'a [u8]) -> Self {
        Self(der)
    }

    /// The content of a text that is one SEQUENCE and nothing else.
    pub fn of_sequence(der: &'a [u8]) -> Option<Self> {
        let mut outer = Self(der);
        let content = outer.enter(SEQUENCE)?;
        outer.is_empty().then_some(content)
    }

    pub fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    pub fn rest(self) -> &'a [u8] {
        self.0
    }

    pub fn next_is(self, tag: u8) -> bool {
        self.0.first() == Some(&tag)
    }

    pub fn any(&mut self) -> Option<Element<'a>> {
        const LONG_TAG: u8 = 0x1f;
        let (length, after_length) = match *self.0 {
            [tag, ..] if tag & LONG_TAG == LONG_TAG => return None,
            [_, short @ 0..=0x7f, ref rest @ ..] => (usize::from(short), rest),
            [_, 0x81, long @ 0x80..=0xff, ref rest @ ..] => (usize::from(long), rest),
            [_, 0x82, high @ 1..=0xff, low, ref rest @ ..] => (usize::from(u16::from_be_bytes([high, low])), rest),
            [_, 0x83, high @ 1..=0xff, middle, low, ref rest @ ..] => (u32::from_be_bytes([0, high, middle, low]) as usize, rest),
            _ => return None,
        };
        let (content, rest) = after_length.split_at_checked(length)?;
        let element = Element { tag: self.0[0], content, encoded: &self.0[..self.0.len() - rest.len()] };
        self.0 = rest;
        Some(element)
    }

    pub fn read(&mut self, tag: u8) -> Option<Element<'a>> {
        self.any().filter(|element| element.tag == tag)
    }

    /// Reads an element, and returns a reader of its content.
    pub fn enter(&mut self, tag: u8) -> Option<Self> {
        self.read(tag).map(|element| Self(element.content))
    }

    /// As [`Self::enter`]. The reader is empty if the next element has another tag.
    pub fn enter_optional(&mut self, tag: u8) -> Option<Self> {
        if self.next_is(tag) { self.enter(tag) } else { Some(Self::default()) }
    }

    /// Calls `read_item` until no element is left.
    pub fn each<T>(mut self, mut read_item: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = Vec::new();
        while !self.is_empty() {
            items.push(read_item(&mut self)?);
        }
        Some(items)
    }

    /// A BOOLEAN that is false if it is left out.
    pub fn flag(&mut self) -> Option<bool> {
        if !self.next_is(BOOLEAN) {
            return Some(false);
        }
        match self.any()?.content {
            [0x00] => Some(false),
            [0xff] => Some(true),
            _ => None,
        }
    }

    /// The big-endian content of an integer that is not negative.
    pub fn unsigned(&mut self, tag: u8) -> Option<&'a [u8]> {
        let content = self.read(tag)?.content;
        if matches!(content, [] | [0x80..=0xff, ..] | [0x00, 0x00..=0x7f, ..]) { None } else { Some(content) }
    }

    pub fn number(&mut self, tag: u8) -> Option<u32> {
        self.unsigned(tag)?.iter().try_fold(0_u32, |number, byte| Some(number.checked_mul(256)? + u32::from(*byte)))
    }

    /// `Some(None)` if the next element has another tag.
    pub fn optional_number(&mut self, tag: u8) -> Option<Option<u32>> {
        if self.next_is(tag) { self.number(tag).map(Some) } else { Some(None) }
    }

    /// The bytes of a BIT STRING. Its unused bits are zero.
    pub fn bits(&mut self) -> Option<&'a [u8]> {
        let (unused_bits, bytes) = self.read(BIT_STRING)?.content.split_first()?;
        let zeros = bytes.last().map_or(0, |last| last.trailing_zeros().min(7));
        (u32::from(*unused_bits) <= zeros).then_some(bytes)
    }

    /// A BIT STRING without unused bits.
    pub fn whole_bytes(&mut self) -> Option<&'a [u8]> {
        self.read(BIT_STRING)?.content.strip_prefix(&[0])
    }

    /// An object identifier such as `2.5.4.3`, whose numbers have at most 31 bits.
    pub fn oid(&mut self) -> Option<String> {
        self.oid_up_to(i32::MAX as u128)
    }

    /// An object identifier that may contain a UUID.
    pub fn long_oid(&mut self) -> Option<String> {
        self.oid_up_to(u128::MAX)
    }

    fn oid_up_to(&mut self, limit: u128) -> Option<String> {
        let content = self.read(OID).filter(|oid| oid.content.last().is_some_and(|byte| *byte < 0x80))?.content;
        let mut numbers = Vec::new();
        for digits in content.split_inclusive(|byte| *byte < 0x80) {
            let number =
                digits.iter().try_fold(0_u128, |number, digit| Some(number.checked_mul(128)? + u128::from(digit & 0x7f)));
            let number = number.filter(|number| *number <= limit && digits[0] != 0x80)?;
            if numbers.is_empty() {
                // The first two numbers are encoded as one.
                let first = (number / 40).min(2);
                numbers.extend([first, number - first * 40]);
            } else {
                numbers.push(number);
            }
        }
        Some(numbers.iter().map(u128::to_string).collect::<Vec<_>>().join("."))
    }

    /// A time in UTC with seconds, as RFC 5280 demands.
    pub fn time(&mut self) -> Option<Timestamp> {
        let element = self.any()?;
        let digits = element.content.strip_suffix(b"Z").filter(|digits| digits.iter().all(u8::is_ascii_digit))?;
        let century = match (element.tag, digits) {
            (UTC_TIME, [b'0'..=b'4', ..]) => "20",
            (UTC_TIME, _) => "19",
            (GENERALIZED_TIME, _) => "",
            _ => return None,
        };
        let text = format!("{century}{}", str::from_utf8(digits).ok()?);
        let is_leap_second = text.ends_with("60");
        if text.len() != 14 || is_leap_second {
            return None;
        }
        let time = DateTime::strptime("%Y%m%d%H%M%S", &text).ok()?;
        // Certificates that never expire end with the year 9999, a day after the last timestamp of jiff.
        Some(Offset::UTC.to_timestamp(time).unwrap_or(Timestamp::MAX))
    }

    /// An AlgorithmIdentifier: its object identifier, and its encoded parameters, which may be empty.
    pub fn algorithm(&mut self) -> Option<(String, &'a [u8])> {
        let mut algorithm = self.enter(SEQUENCE)?;
        let identifier = algorithm.oid()?;
        let parameters = if algorithm.is_empty() { &[] } else { algorithm.any()?.encoded };
        Some((identifier, parameters))
    }
}
