//! The subject of a certificate or of a request, as text.

use std::fmt;

use crate::reader::{Element, Reader, SEQUENCE, SET};

const COMMON_NAME: &str = "2.5.4.3";
const ORGANIZATION: &str = "2.5.4.10";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    /// The object identifier and the value of each, in their order.
    pub attributes: Vec<(String, String)>,
}

impl Subject {
    /// Reads an encoded Name.
    pub(crate) fn read(der: &[u8]) -> Option<Self> {
        let read_attribute = |set: &mut Reader<'_>| {
            let mut attribute = set.enter(SEQUENCE)?;
            Some((attribute.oid()?, decode(attribute.any()?)?))
        };
        let sets = Reader::of_sequence(der)?.each(|sets| sets.enter(SET)?.each(read_attribute))?;
        Some(Self { attributes: sets.concat() })
    }

    pub fn values<'a>(&'a self, identifier: &'a str) -> impl Iterator<Item = &'a str> {
        self.attributes.iter().filter(move |(known, _)| known == identifier).map(|(_, value)| value.as_str())
    }

    /// Empty if there is none. Of several, the last one counts.
    pub fn common_name(&self) -> &str {
        self.values(COMMON_NAME).last().unwrap_or_default()
    }

    pub fn organizations(&self) -> impl Iterator<Item = &str> {
        self.values(ORGANIZATION)
    }
}

/// Such as `CN=node-1, O=system:nodes`.
impl fmt::Display for Subject {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, (identifier, value)) in self.attributes.iter().enumerate() {
            let name = match identifier.as_str() {
                COMMON_NAME => "CN",
                ORGANIZATION => "O",
                "2.5.4.6" => "C",
                "2.5.4.7" => "L",
                "2.5.4.8" => "ST",
                "2.5.4.11" => "OU",
                "0.9.2342.19200300.100.1.25" => "DC",
                "1.2.840.113549.1.9.1" => "Email",
                other => other,
            };
            write!(formatter, "{}{name}={value}", if position == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}

fn decode(value: Element<'_>) -> Option<String> {
    const UTF8: u8 = 12;
    const NUMERIC: u8 = 18;
    const PRINTABLE: u8 = 19;
    const TELETEX: u8 = 20;
    const IA5: u8 = 22;
    const BMP: u8 = 30;
    let is_allowed: fn(&u8) -> bool = match value.tag {
        UTF8 => |_| true,
        IA5 => u8::is_ascii,
        // `*` and `&` are not printable, but CAs have used them.
        PRINTABLE => |byte| byte.is_ascii_alphanumeric() || b" '()+,-./:=?*&".contains(byte),
        NUMERIC => |byte| byte.is_ascii_digit() || *byte == b' ',
        // In practice, this type holds Latin-1.
        TELETEX => return Some(value.content.iter().copied().map(char::from).collect()),
        BMP => return decode_ucs2(value.content),
        _ => return None,
    };
    if value.content.iter().all(is_allowed) { String::from_utf8(value.content.to_vec()).ok() } else { None }
}

fn decode_ucs2(bytes: &[u8]) -> Option<String> {
    let (units, []) = bytes.as_chunks::<2>() else { return None };
    let units = units.strip_suffix(&[[0, 0]]).unwrap_or(units);
    units.iter().map(ucs2_character).collect()
}

fn ucs2_character(unit: &[u8; 2]) -> Option<char> {
    match u16::from_be_bytes(*unit) {
        0xfdd0..=0xfdef | 0xfffe | 0xffff => None,
        number => char::from_u32(number.into()),
    }
}
