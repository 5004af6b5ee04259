//! The body of an apply request.

use std::collections::HashSet;

use serde_json::Value;
use serde_saphyr::granit_parser::{Event, Parser};
use trireme_api::field_paths::shortened;

use super::element::SHOWN_LIMIT_BYTES;
use crate::parse::{DecodeError, parse_json, parse_yaml};

const DUPLICATES_LIMIT: usize = 100;

pub struct Configuration {
    pub value: Value,
    /// `line 9: key "foo" already set in map`
    pub duplicates: Vec<String>,
}

impl Configuration {
    /// The body is YAML by its media type. Most clients send JSON, which has a much faster parser.
    pub fn parse(body: &[u8]) -> Result<Self, DecodeError> {
        let parsed = match parse_json(body) {
            Err(DecodeError::Json(_)) => parse_yaml(body),
            parsed => parsed,
        }?;
        let duplicates = if parsed.duplicates.is_empty() { Vec::new() } else { duplicate_keys(&String::from_utf8_lossy(body)) };
        Ok(Self { value: parsed.value, duplicates })
    }
}

#[derive(Default)]
struct OpenMap {
    keys: HashSet<String>,
    /// The key whose value comes next.
    pending: Option<String>,
}

/// Go names the line on which the second value starts.
fn duplicate_keys(text: &str) -> Vec<String> {
    // `None` stands for a list.
    let mut open: Vec<Option<OpenMap>> = Vec::new();
    let mut found = Vec::new();
    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        let (text, opened) = match &event {
            Event::Scalar(text, ..) => (text.as_ref(), None),
            Event::Alias(..) => ("", None),
            Event::MappingStart(..) => ("", Some(Some(OpenMap::default()))),
            Event::SequenceStart(..) => ("", Some(None)),
            Event::MappingEnd | Event::SequenceEnd => {
                open.pop();
                continue;
            }
            _ => continue,
        };
        if let Some(Some(map)) = open.last_mut() {
            match map.pending.take().map(|key| map.keys.replace(key)) {
                None => map.pending = Some(text.to_owned()),
                Some(Some(key)) if found.len() < DUPLICATES_LIMIT => {
                    found.push(format!(
                        "line {}: key {:?} already set in map",
                        span.start.line(),
                        shortened(&key, SHOWN_LIMIT_BYTES)
                    ));
                }
                Some(_) => {}
            }
        }
        open.extend(opened);
    }
    found
}
