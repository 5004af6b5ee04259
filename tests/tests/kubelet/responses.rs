//! The kubelet's responses: `answers/SUBJECT.txt` has the name of each case, and its lines indented below it.

use std::{collections::BTreeMap, fmt::Write, fs, path::PathBuf};

use crate::case::{self, Case};

const INDENT: &str = "    ";

/// The lines of each case, by its name.
pub type Responses = BTreeMap<String, Vec<String>>;

fn dir() -> PathBuf {
    case::dir().join("answers")
}

pub fn load() -> Responses {
    let mut responses = Responses::new();
    for entry in fs::read_dir(dir()).unwrap() {
        let text = fs::read_to_string(entry.unwrap().path()).unwrap();
        let mut name = "";
        for line in text.lines().filter(|line| !line.is_empty()) {
            match line.strip_prefix(INDENT) {
                Some(line) => responses.entry(name.to_owned()).or_default().push(line.to_owned()),
                None => name = line,
            }
        }
    }
    responses
}

/// Writes the responses of `cases`, and drops all others.
pub fn save(cases: &[Case], responses: &Responses) {
    let mut files: BTreeMap<&str, String> = BTreeMap::new();
    for case in cases.iter().filter(|case| case.upstream.is_none()) {
        let Some(lines) = responses.get(&case.name) else { continue };
        let text = files.entry(&case.subject).or_default();
        writeln!(text, "{}", case.name).unwrap();
        for line in lines {
            writeln!(text, "{INDENT}{line}").unwrap();
        }
    }
    for (subject, text) in files {
        fs::write(dir().join(format!("{subject}.txt")), text).unwrap();
    }
}

/// The lines that only one side has. If only their order differs, all lines.
pub fn difference(expected: &[String], found: &[String]) -> String {
    let mut missing = Vec::new();
    let mut extra = found.to_vec();
    for line in expected {
        match extra.iter().position(|other| other == line) {
            Some(place) => drop(extra.remove(place)),
            None => missing.push(line.clone()),
        }
    }
    if missing.is_empty() && extra.is_empty() {
        missing = expected.to_vec();
        extra = found.to_vec();
    }
    let missing = missing.iter().map(|line| format!("{INDENT}expected: {line}\n"));
    missing.chain(extra.iter().map(|line| format!("{INDENT}found:    {line}\n"))).collect()
}

#[test]
fn every_case_has_a_response_and_every_response_a_case() {
    use crate::node::NodeKind;

    let cases = case::load();
    let responses = load();
    for case in &cases {
        for node in [NodeKind::Embedded, NodeKind::Cri] {
            case.expected(node, responses.get(&case.name)).unwrap_or_else(|error| panic!("{}: {error}", case.name));
        }
        if let Some(difference) = &case.differs {
            assert!(!difference.because.is_empty() && difference.kubelet != difference.trireme, "{}", case.name);
        }
        if let Some(upstream) = &case.upstream {
            assert!(upstream.source.contains(".go"), "{}: the source must name a file", case.name);
        }
    }
    for name in responses.keys() {
        assert!(cases.iter().any(|case| &case.name == name), "there is no case {name}");
    }
}
