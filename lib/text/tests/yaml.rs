//! Files of settings. What the bodies of requests mean is compared with kube-apiserver, in `api/server/tests/api/parity`.

use std::collections::BTreeMap;

use proptest::prelude::*;
use serde::Deserialize;
use serde_json::{Value, json};
use trireme_text::yaml::{from_str, to_string, with_line};

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct File {
    zone: String,
    port: u16,
    labels: BTreeMap<String, String>,
    rules: Vec<Rule>,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Rule {
    level: Level,
}

#[derive(Debug, PartialEq, Deserialize)]
enum Level {
    None,
    Metadata,
}

#[test]
fn text_stays_as_it_was_typed() {
    for typed in ["01", "010", "no", "1.10", "007", "yes", "12e45", "123e456", "0x1F", "1_000", ".5", "2001-01-01"] {
        let file: File = from_str(&format!("zone: {typed}\nlabels: {{{typed}: {typed}}}")).unwrap();
        assert_eq!(file.zone, typed);
        assert_eq!(file.labels, BTreeMap::from([(typed.to_owned(), typed.to_owned())]));
    }
}

#[test]
fn comments_and_separators_change_nothing() {
    let clean = "zone: a\nrules:\n- level: None\n";
    let comments = "  # - level: Metadata\n".repeat(10_000);
    let forms = [
        format!("zone: a\nrules:\n{comments}- level: None\n{comments}"),
        format!("{clean}---"),
        format!("# first\n---\n---\n{clean}...\n---\n# last\n"),
        format!("\u{feff}{}", clean.replace('\n', "\r\n")),
        "{\n\t\"zone\": \"a\",\n\t\"rules\": [{\"level\":\"None\"}]\n}".to_owned(),
        "<<: {zone: b, rules: [level: None]}\nzone: a\nlabels:\n".to_owned(),
    ];
    for form in forms {
        assert_eq!(from_str::<File>(&form), from_str::<File>(clean), "{form:.80}");
    }
    assert_eq!(from_str("# nothing yet\n"), Ok(File::default()));
}

#[test]
fn errors_name_the_line_and_the_setting() {
    let cases = [
        ("zone: a\nport: secret", "line 2: port: expected u16, but found text"),
        ("zone: a\nport:\n", "line 2: port: expected u16, but found nothing"),
        ("zone: [a]", "line 1: zone: expected a string, but found a list"),
        ("rules:\n- level: None\n- level: All", "line 3: rules[1].level: unknown variant `All`, expected `None` or `Metadata`"),
        ("rules:\n- level: None\n\n- {}", "line 4: rules[1]: missing field `level`"),
        ("rules:\n- level: None\n  verb: get", "line 3: rules[0]: unknown field `verb`, expected `level`"),
        ("labels:\n  a: b\n  a: c", "line 3: labels.a: already set on line 2; keep one"),
        ("zone: a\n---\nzone: b", "line 3: a second document starts here; remove it, or the `---` before it"),
        ("zone: a\nport: 1: 2", "line 2: mapping values are not allowed in this context"),
        ("zone: a\n\nport: \u{7}", "line 3: control characters are not allowed"),
        ("- a", "line 1: expected a map, but found a list"),
    ];
    for (text, expected) in cases {
        assert_eq!(from_str::<File>(text).unwrap_err().to_string(), expected);
    }
}

#[test]
fn a_message_about_a_field_gets_its_line() {
    let text = "zone: a\nrules:\n- level: None\n- verbs: []\n  level: None\n";
    let line = |message: &str| with_line(text, message.to_owned());
    assert_eq!(line("rules[1].level: too low"), "line 5: rules[1].level: too low");
    assert_eq!(line("rules[1].users must be set"), "line 4: rules[1].users must be set");
    assert_eq!(line("the file is empty"), "the file is empty");
}

#[test]
fn output_has_the_style_of_kubernetes() {
    let value = json!({
        "list": [1, { "on": null }, []],
        "lines": "a\nb\n",
        "tab": "\ta\nb",
        "texts": ["1.10", "12:30", "2001-01-01T00:00:00Z", "", "10.0.0.1:6443", "a: b", "ä"],
    });
    let expected = "lines: |\n  a\n  b\nlist:\n- 1\n- \"on\": null\n- []\ntab: \"\\ta\\nb\"\ntexts:\n- \"1.10\"\n- \"12:30\"\n\
                    - \"2001-01-01T00:00:00Z\"\n- \"\"\n- 10.0.0.1:6443\n- 'a: b'\n- ä\n";
    assert_eq!(to_string(&value).unwrap(), expected);
}

const SYNTAX: &str = "[-?:,\\[\\]{}#&*!|>'\"%@` \\t\\r\\n\\\\.<~_+0189exyn\\x00\\u{85}\\u{2028}\\u{feff}ä😀]{0,24}";

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5000))]

    #[test]
    fn what_is_written_is_read_back(key in SYNTAX, text in SYNTAX, number in any::<i64>(), ratio in -1e30..1e30f64) {
        let value = json!({ key: [text, number, ratio], "last": text });
        prop_assert_eq!(from_str::<Value>(&to_string(&value).unwrap()), Ok(value));
    }

    #[test]
    fn wrong_syntax_gets_a_line(text in SYNTAX) {
        let error = from_str::<Value>(&text).err();
        prop_assert!(error.is_none_or(|error| error.line.is_some()));
    }
}
