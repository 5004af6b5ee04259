//! Three managers apply, force, update and patch in generated sequences. Objects, owners and conflicts must be as in
//! kube-apiserver. Only the code and a digest of each response are kept; record again to see a difference in full.

use std::fs;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use trireme_schema::{json::Json, parse::parse_yaml};

use super::{compare::differences, peer::Peer, steps::Session};
use crate::support::TestServer;

const SEQUENCES: usize = 300;
const WRITES_PER_SEQUENCE: usize = 8;

/// A linear congruential generator. The numbers of `rand` may change with its version, and the recorded responses depend on them.
pub struct Dice(pub u64);

impl Dice {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % limit
    }

    fn pick<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        &choices[self.below(choices.len())]
    }

    /// One of the values that a template of `cases/sequences.yaml` allows.
    pub fn sample(&mut self, template: &Value) -> Value {
        match template {
            Value::Object(_) if template.has("one") => {
                let chosen = self.pick(template["one"].items());
                self.sample(chosen)
            }
            Value::Object(fields) => {
                let mut object = json!({});
                for (name, field) in fields {
                    if name.ends_with('!') || self.below(2) == 0 {
                        object[name.trim_end_matches('!')] = self.sample(field);
                    }
                }
                object
            }
            Value::Array(items) if !items.is_empty() => {
                let mut left: Vec<&Value> = items.iter().collect();
                let chosen: Vec<&Value> = (0..=self.below(items.len())).map(|_| left.remove(self.below(left.len()))).collect();
                chosen.into_iter().map(|item| self.sample(item)).collect()
            }
            other => other.clone(),
        }
    }
}

fn sequence(dice: &mut Dice, kind: &Value, name: &str) -> Vec<Value> {
    let named = |mut body: Value| {
        body.set("apiVersion", kind["versions"][0].text());
        body.set("kind", kind["kind"].text());
        body.set("metadata.name", name);
        body
    };
    let mut steps = vec![json!({ "use": named(json!({})) })];
    let first = *dice.pick(&["create", "apply", "apply"]);
    steps.push(json!({ first: named(dice.sample(&kind["main"])), "query": "fieldManager=a" }));
    for _ in 1..WRITES_PER_SEQUENCE {
        let part = Some(*dice.pick(&["", "", "", "", "status", "scale"])).filter(|part| kind.has(part)).unwrap_or_default();
        let (verb, force) = *dice.pick(verbs_of(kind, part));
        let body = dice.sample(&kind[if part.is_empty() { "main" } else { part }]);
        let query = format!("fieldManager={}{force}", dice.pick(&["a", "b", "c"]));
        steps.push(json!({ verb: body, "part": part, "query": query, "version": dice.pick(kind["versions"].items()) }));
        // A Scale does not show the owners.
        steps.extend((part == "scale").then(|| json!({ "get": {} })));
    }
    steps
}

fn verbs_of(kind: &Value, part: &str) -> &'static [(&'static str, &'static str)] {
    const APPLY: (&str, &str) = ("apply", "");
    const FORCE: (&str, &str) = ("apply", "&force=true");
    const VERBS: &[(&str, &str)] = &[("strategic", ""), ("patch", ""), ("put", ""), APPLY, APPLY, APPLY, FORCE, FORCE, FORCE];
    match (kind["custom"].flag(), part) {
        (false, _) => VERBS,
        // kube-apiserver cannot apply to the Scale of a custom object.
        (true, "scale") => &VERBS[1..3],
        (true, _) => &VERBS[1..],
    }
}

pub fn digest(response: &Value) -> String {
    // Kubernetes prints a duplicate Service port with the field names of its internal Go type.
    let mut response = response.clone();
    response
        .items_mut("causes")
        .iter_mut()
        .filter(|cause| cause[1] == "FieldValueDuplicate")
        .for_each(|cause| cause[2] = Value::Null);
    let hash: String = Sha256::digest(response.to_string())[..4].iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{}:{hash}", response["code"])
}

/// The responses of each sequence.
async fn run(peer: Peer, sequences: &[Vec<Value>]) -> Vec<Vec<Value>> {
    let mut responses = Session::run(peer, &sequences.concat()).await.into_iter();
    sequences.iter().map(|steps| responses.by_ref().take(steps.len()).collect()).collect()
}

#[tokio::test]
async fn three_managers() {
    let dir = std::env::current_dir().unwrap().join("tests/api/parity");
    let cases = parse_yaml(&fs::read(dir.join("cases/sequences.yaml")).expect("templates")).expect("YAML").value;
    let (mut dice, mut sequences) = (Dice(1), vec![cases["setup"].items().to_vec()]);
    let kinds = cases["kinds"].items().iter().cycle().take(SEQUENCES);
    sequences.extend(kinds.enumerate().map(|(number, kind)| sequence(&mut dice, kind, &format!("s{number}"))));

    let (path, mut in_full) = (dir.join("answers/sequences.txt"), Vec::new());
    if let Some(reference) = Peer::reference().await {
        in_full = run(reference, &sequences).await;
        let lines = in_full.iter().map(|responses| responses.iter().map(digest).collect::<Vec<_>>().join(" ") + "\n");
        fs::write(&path, lines.collect::<String>()).expect("the responses are written");
    }
    let recorded = fs::read_to_string(path).expect("recorded responses");
    assert!(
        recorded.lines().map(|line| line.split(' ').count()).eq(sequences.iter().map(Vec::len)),
        "record the responses again"
    );

    let (server, mut report) = (TestServer::start().await.leading_without_controllers(), String::new());
    for (number, (responses, line)) in run(Peer(server.client()), &sequences).await.iter().zip(recorded.lines()).enumerate() {
        if let Some(at) = responses.iter().zip(line.split(' ')).position(|(response, expected)| digest(response) != expected) {
            let step = &sequences[number][at];
            let found = in_full.get(number).map(|real| differences(step, real[at].clone(), responses[at].clone()).join("\n  "));
            report += &format!("\nline {}, step {}: {step}\n  {}\n", number + 1, at + 1, found.unwrap_or_default());
        }
    }
    assert!(report.is_empty(), "- kube-apiserver, + Trireme{report}");
}
