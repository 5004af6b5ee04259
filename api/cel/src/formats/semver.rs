//! Semantic versions (semver.org), with the messages of Kubernetes.

use std::cmp::Ordering;

use super::quoting::quote;

/// Without the build metadata, which no comparison looks at.
pub struct Semver {
    pub numbers: [u64; 3],
    pub prerelease: String,
}

fn is_number(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_digit())
}

fn number(text: &str, what: &str) -> Result<u64, String> {
    if !is_number(text) {
        return Err(format!("Invalid character(s) found in {} {}", what.to_lowercase(), quote(text)));
    }
    if text.len() > 1 && text.starts_with('0') {
        return Err(format!("{what} must not contain leading zeroes {}", quote(text)));
    }
    let why = if text.is_empty() { "invalid syntax" } else { "value out of range" };
    text.parse().map_err(|_| format!("strconv.ParseUint: parsing {}: {why}", quote(text)))
}

fn check_identifier(text: &str, what: &str) -> Result<(), String> {
    match text {
        "" => Err(format!("{what} is empty")),
        _ if text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-') => Ok(()),
        _ => Err(format!("Invalid character(s) found in {} {}", what.to_lowercase(), quote(text))),
    }
}

fn split_off(text: &str, separator: char) -> (&str, Option<&str>) {
    text.split_once(separator).map_or((text, None), |(head, tail)| (head, Some(tail)))
}

impl Semver {
    pub fn parse(text: &str) -> Result<Semver, String> {
        let [major, minor, rest] = text.splitn(3, '.').collect::<Vec<_>>()[..] else {
            return Err(if text.is_empty() { "Version string empty" } else { "No Major.Minor.Patch elements found" }.into());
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
        build.iter().flat_map(|text| text.split('.')).try_for_each(|part| check_identifier(part, "Build meta data"))?;
        Ok(Semver { numbers, prerelease: prerelease.unwrap_or_default().to_owned() })
    }

    /// Also takes a leading `v`, leading zeros, and fewer than three numbers.
    pub fn parse_leniently(text: &str) -> Result<Semver, String> {
        let mut parts: Vec<&str> = text.strip_prefix('v').unwrap_or(text).splitn(3, '.').collect();
        if parts.len() < 3 && parts.last().is_some_and(|last| last.contains(['+', '-'])) {
            return Err("short version cannot contain PreRelease/Build meta data".into());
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
        let release = |version: &Semver| (version.numbers, version.prerelease.is_empty());
        release(self).cmp(&release(other)).then_with(|| self.identifiers().cmp(other.identifiers()))
    }

    /// `Ok` sorts before `Err`, as numbers do before words.
    fn identifiers(&self) -> impl Iterator<Item = Result<u64, &str>> {
        self.prerelease.split('.').map(|part| part.parse().map_err(|_| part))
    }
}
