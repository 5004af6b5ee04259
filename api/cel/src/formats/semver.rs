//! Semantic versions (semver.org), with the messages of Kubernetes.

use std::cmp::Ordering;

use super::quoting::quote;

/// Without the build metadata, which no comparison looks at.
pub struct Semver {
    pub numbers: [u64; 3],
    pub prerelease: String,
}

/// Why a text is not a semantic version. `part` names a part of the version, such as `Major number`.
#[derive(Debug, thiserror::Error)]
pub enum SemverError {
    #[error("Version string empty")]
    Empty,
    #[error("No Major.Minor.Patch elements found")]
    TooFewNumbers,
    #[error("short version cannot contain PreRelease/Build meta data")]
    ShortWithSuffix,
    #[error("Invalid character(s) found in {} {}", .part.to_lowercase(), quote(.text))]
    InvalidCharacters { part: &'static str, text: String },
    #[error("{part} must not contain leading zeroes {}", quote(.text))]
    LeadingZeros { part: &'static str, text: String },
    #[error("strconv.ParseUint: parsing \"\": invalid syntax")]
    EmptyNumber,
    #[error("strconv.ParseUint: parsing {}: value out of range", quote(.0))]
    NumberOutOfRange(String),
    #[error("{part} is empty")]
    EmptyIdentifier { part: &'static str },
}

fn is_number(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_digit())
}

fn number(text: &str, part: &'static str) -> Result<u64, SemverError> {
    if !is_number(text) {
        return Err(SemverError::InvalidCharacters { part, text: text.to_owned() });
    }
    if text.len() > 1 && text.starts_with('0') {
        return Err(SemverError::LeadingZeros { part, text: text.to_owned() });
    }
    if text.is_empty() {
        return Err(SemverError::EmptyNumber);
    }
    text.parse().map_err(|_| SemverError::NumberOutOfRange(text.to_owned()))
}

fn check_identifier(text: &str, part: &'static str) -> Result<(), SemverError> {
    match text {
        "" => Err(SemverError::EmptyIdentifier { part }),
        _ if text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-') => Ok(()),
        _ => Err(SemverError::InvalidCharacters { part, text: text.to_owned() }),
    }
}

fn split_off(text: &str, separator: char) -> (&str, Option<&str>) {
    text.split_once(separator).map_or((text, None), |(head, tail)| (head, Some(tail)))
}

impl Semver {
    pub fn parse(text: &str) -> Result<Semver, SemverError> {
        let [major, minor, rest] = text.splitn(3, '.').collect::<Vec<_>>()[..] else {
            return Err(if text.is_empty() { SemverError::Empty } else { SemverError::TooFewNumbers });
        };
        let (rest, build) = split_off(rest, '+');
        let (patch, prerelease) = split_off(rest, '-');
        let numbers = [number(major, "Major number")?, number(minor, "Minor number")?, number(patch, "Patch number")?];
        for part in prerelease.iter().flat_map(|text| text.split('.')) {
            check_identifier(part, "Prerelease")?;
            if is_number(part) {
                number(part, "Numeric PreRelease version")?;
            }
        }
        for part in build.iter().flat_map(|text| text.split('.')) {
            check_identifier(part, "Build meta data")?;
        }
        Ok(Semver { numbers, prerelease: prerelease.unwrap_or_default().to_owned() })
    }

    /// Also takes a leading `v`, leading zeros, and fewer than three numbers.
    pub fn parse_leniently(text: &str) -> Result<Semver, SemverError> {
        let mut parts: Vec<&str> = text.strip_prefix('v').unwrap_or(text).splitn(3, '.').collect();
        if parts.len() < 3 && parts.last().is_some_and(|last| last.contains(['+', '-'])) {
            return Err(SemverError::ShortWithSuffix);
        }
        parts.resize(3, "0");
        for part in &mut parts {
            while let [b'0', b'0'..=b'9', ..] = part.as_bytes() {
                *part = &part[1..];
            }
        }
        Semver::parse(&parts.join("."))
    }

    pub fn precedence(&self, other: &Semver) -> Ordering {
        self.release().cmp(&other.release()).then_with(|| self.identifiers().cmp(other.identifiers()))
    }

    /// A release sorts after its prereleases.
    fn release(&self) -> ([u64; 3], bool) {
        (self.numbers, self.prerelease.is_empty())
    }

    /// `Ok` sorts before `Err`, as numbers do before words.
    fn identifiers(&self) -> impl Iterator<Item = Result<u64, &str>> {
        self.prerelease.split('.').map(|part| part.parse().map_err(|_| part))
    }
}
