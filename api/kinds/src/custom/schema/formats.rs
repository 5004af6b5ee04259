//! The formats of strings that Kubernetes checks (`k8s.io/kube-openapi/pkg/validation/strfmt`).

use std::net::Ipv6Addr;

use trireme_cel::formats::{is_base64, is_date, is_date_time, is_duration, is_uri, is_uuid};
use trireme_primitives::names;

pub type FormatCheck = fn(&str) -> bool;

pub fn is_known_format(type_name: &str, format: &str) -> bool {
    match type_name {
        "integer" => matches!(format, "int32" | "int64"),
        "number" => matches!(format, "float" | "double"),
        "array" | "boolean" | "object" => false,
        _ => string_format(format).is_some(),
    }
}

/// `None` for an unknown format, which allows every string. Dashes in the name do not count.
pub fn string_format(name: &str) -> Option<FormatCheck> {
    Some(match name.replace('-', "").as_str() {
        "bsonobjectid" => |text| is_hex(text, &[24]),
        "byte" => is_base64,
        "cidr" => is_cidr,
        "creditcard" => is_card_number,
        "date" => is_date,
        "datetime" => is_date_time,
        "duration" => is_duration,
        "email" => is_email,
        "hexcolor" => |text| is_hex(text.strip_prefix('#').unwrap_or(text), &[3, 6]),
        "hostname" => is_hostname,
        "ipv4" => |text| is_ipv4(text) || is_ipv6(text) && text.contains('.'),
        "ipv6" => is_ipv6,
        "isbn" => |text| is_isbn10(text) || is_isbn13(text),
        "isbn10" => is_isbn10,
        "isbn13" => is_isbn13,
        "k8slongname" => |text| names::is_dns1123_subdomain(text).is_empty(),
        "k8sshortname" => |text| names::is_dns1123_label(text).is_empty(),
        "mac" => is_mac,
        "password" => |_| true,
        "rgbcolor" => is_rgb_color,
        "ssn" => |text| text.split(['-', ' ']).map(|part| decimal(part).map(|_| part.len())).eq([3, 2, 4].map(Some)),
        "uri" => is_uri,
        "uuid" => is_uuid,
        "uuid3" => |text| is_uuid_of_version(text, b'3'),
        "uuid4" => |text| is_uuid_of_version(text, b'4'),
        "uuid5" => |text| is_uuid_of_version(text, b'5'),
        _ => return None,
    })
}

fn is_hex(text: &str, lengths: &[usize]) -> bool {
    lengths.contains(&text.len()) && text.bytes().all(|digit| digit.is_ascii_hexdigit())
}

fn decimal(text: &str) -> Option<u32> {
    if text.starts_with('+') { None } else { text.parse().ok() }
}

/// Leading zeros are allowed.
fn is_ipv4(text: &str) -> bool {
    text.split('.').map(|part| decimal(part).is_some_and(|number| number < 256)).eq([true; 4])
}

fn is_ipv6(text: &str) -> bool {
    text.parse::<Ipv6Addr>().is_ok()
}

fn is_cidr(text: &str) -> bool {
    let (address, length) = text.split_once('/').unwrap_or_default();
    decimal(length).is_some_and(|length| length <= 32 && is_ipv4(address) || length <= 128 && is_ipv6(address))
}

fn is_mac(text: &str) -> bool {
    const DIGITS: &[usize] = &[12, 16, 40];
    is_hex(text, DIGITS)
        || [(':', 2), ('-', 2), ('.', 4)].into_iter().any(|(separator, width)| {
            text.split(separator).all(|part| is_hex(part, &[width])) && DIGITS.contains(&(text.split(separator).count() * width))
        })
}

fn is_hostname(text: &str) -> bool {
    let has_valid_end = match text.rsplit_once('.') {
        Some((_, top)) => top.len() >= 2 && top.chars().all(char::is_alphabetic),
        // In a name without dots, Kubernetes accepts a dash only as the second character.
        None => !text.chars().skip(2).any(|letter| letter == '-'),
    };
    text.len() <= 255 && text.split('.').all(is_hostname_label) && !text.contains("-.") && has_valid_end
}

fn is_hostname_label(label: &str) -> bool {
    (1..=63).contains(&label.len()) && label.chars().all(is_hostname_letter) && !label.starts_with('-')
}

fn is_hostname_letter(letter: char) -> bool {
    letter.is_alphanumeric() || "-$+<=>^`|~".contains(letter)
}

/// `user@host` or `Name <user@host>` (RFC 5322).
fn is_email(text: &str) -> bool {
    let text = text.trim();
    let address = text.strip_suffix('>').and_then(|text| text.rsplit_once('<')).map_or(text, |(_, address)| address);
    address.rsplit_once('@').is_some_and(|(user, host)| is_email_part(user, '"', '"') && is_email_part(host, '[', ']'))
}

fn is_email_part(part: &str, open: char, close: char) -> bool {
    part.split('.').all(is_email_atom) || part.len() > 2 && part.starts_with(open) && part.ends_with(close)
}

fn is_email_atom(atom: &str) -> bool {
    !atom.is_empty() && atom.chars().all(|letter| letter > ' ' && !"()<>[]:;@\\,\"".contains(letter))
}

fn is_rgb_color(text: &str) -> bool {
    let channels =
        text.strip_prefix("rgb(").and_then(|rest| rest.strip_suffix(')')).unwrap_or_default().split(',').map(str::trim);
    channels.map(|channel| channel.parse::<u8>().is_ok_and(|number| number.to_string() == channel)).eq([true; 3])
}

fn is_uuid_of_version(text: &str, version: u8) -> bool {
    let digit = |position| text.bytes().filter(|digit| *digit != b'-').nth(position).unwrap_or_default();
    is_uuid(text) && digit(12) == version && (version == b'3' || b"89abAB".contains(&digit(16)))
}

/// The weighted sum of the digits of an ISBN with this length.
fn isbn_sum(text: &str, length: usize, weight: fn(u32) -> u32) -> Option<u32> {
    let digits = Some(text.replace(['-', ' '], "")).filter(|digits| digits.len() == length)?;
    let value = |digit: char, position| if (digit, position, length) == ('X', 9, 10) { Some(10) } else { digit.to_digit(10) };
    digits.chars().zip(0..).map(|(digit, position)| Some(value(digit, position)? * weight(position))).sum()
}

fn is_isbn10(text: &str) -> bool {
    isbn_sum(text, 10, |position| position + 1).is_some_and(|sum| sum % 11 == 0)
}

fn is_isbn13(text: &str) -> bool {
    isbn_sum(text, 13, |position| position % 2 * 2 + 1).is_some_and(|sum| sum % 10 == 0)
}

/// A known issuer, and Luhn's checksum.
fn is_card_number(text: &str) -> bool {
    let digits: String = text.chars().filter(char::is_ascii_digit).collect();
    let issuers = match digits.len() {
        13 => "4",
        14 => "300 301 302 303 304 305 36 38",
        15 => "34 37 1800 2131",
        16 => "35 4 51 52 53 54 55 6011 65",
        _ => return false,
    };
    let weighted = digits.bytes().rev().zip([1, 2].into_iter().cycle()).map(|(digit, weight)| (digit - b'0') * weight);
    issuers.split(' ').any(|issuer| digits.starts_with(issuer))
        && weighted.map(|value| value / 10 + value % 10).sum::<u8>() % 10 == 0
}
