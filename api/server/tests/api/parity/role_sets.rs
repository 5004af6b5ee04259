//! Generated sets of roles and bindings allow the same requests as in kube-apiserver, and let users grant the same permissions.

use std::fs;

use serde_json::{Value, json};
use trireme_schema::{json::Json, parse::parse_yaml};

use super::{
    compare::comparable,
    peer::Peer,
    sequences::{Dice, digest},
};
use crate::support::{TestServer, roles::RBAC};

const SETS: usize = 500;
const REVIEWS_PER_SET: usize = 16;

/// Objects and grants are pairs of a collection and a body.
struct RoleSet {
    objects: Vec<Value>,
    reviews: Vec<Value>,
    grants: Vec<Value>,
}

fn generate(dice: &mut Dice, templates: &Value, number: usize) -> RoleSet {
    let mut sample = |template: &Value| -> Value {
        serde_json::from_str(&dice.sample(template).to_string().replace('#', &number.to_string())).unwrap()
    };
    let [objects, grants] =
        ["objects", "grants"].map(|part| templates[part].items().iter().map(|pair| json!([pair[0], sample(&pair[1])])).collect());
    RoleSet { objects, grants, reviews: (0..REVIEWS_PER_SET).map(|_| sample(&templates["review"])).collect() }
}

async fn create_objects(peer: &Peer, sets: &[RoleSet]) {
    peer.json("POST", "/api/v1/namespaces", &json!({ "metadata": { "name": "parity" } })).await;
    let (metadata, role) = (json!({ "name": "authors" }), json!({ "kind": "ClusterRole", "name": "authors" }));
    let rule = json!({ "verbs": ["create"], "apiGroups": ["rbac.authorization.k8s.io"], "resources": ["*"] });
    let shared = [
        json!(["clusterroles", { "metadata": metadata, "rules": [rule] }]),
        json!(["clusterrolebindings", { "metadata": metadata, "roleRef": role, "subjects": [{ "kind": "Group", "name": "authors" }] }]),
    ];
    for pair in shared.iter().chain(sets.iter().flat_map(|set| &set.objects)) {
        let (code, response) = peer.json("POST", &format!("{RBAC}/{}", pair[0].text()), &pair[1]).await;
        assert_eq!(code, 201, "{response}");
    }
}

/// For each set: `y` or `n` for each review, and the code and a digest of the message for each grant.
async fn decide(peer: Peer, sets: &[RoleSet]) -> Vec<Vec<String>> {
    create_objects(&peer, sets).await;
    let mut lines = Vec::new();
    for (number, set) in sets.iter().enumerate() {
        let mut line = Vec::new();
        for spec in &set.reviews {
            let (code, response) =
                peer.json("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", &json!({ "spec": spec })).await;
            assert_eq!(code, 201, "{response}");
            line.push(if response.at("status.allowed").flag() { "y" } else { "n" }.to_owned());
        }
        let ann = peer.impersonating(&json!({ "user": format!("ann{number}"), "group": [format!("dev{number}"), "authors"] }));
        for pair in &set.grants {
            let (code, response) = ann.json("POST", &format!("{RBAC}/{}?dryRun=All", pair[0].text()), &pair[1]).await;
            line.push(if code == 201 { code.to_string() } else { digest(&comparable(code, response)) });
        }
        lines.push(line);
    }
    lines
}

#[tokio::test]
async fn decisions() {
    let dir = std::env::current_dir().unwrap().join("tests/api/parity");
    let templates = parse_yaml(&fs::read(dir.join("cases/role_sets.yaml")).expect("templates")).expect("YAML").value;
    let (mut dice, path) = (Dice(1), dir.join("answers/role_sets.txt"));
    let sets: Vec<RoleSet> = (0..SETS).map(|number| generate(&mut dice, &templates, number)).collect();
    if let Some(reference) = Peer::reference().await {
        let lines: String = decide(reference, &sets).await.iter().map(|line| line.join(" ") + "\n").collect();
        fs::write(&path, lines).expect("the responses are written");
    }
    let (recorded, server) = (fs::read_to_string(path).expect("recorded responses"), TestServer::start().await);
    assert_eq!(recorded.lines().count(), SETS, "record the responses again");
    for ((set, line), expected) in sets.iter().zip(decide(Peer(server.client()), &sets).await).zip(recorded.lines()) {
        assert_eq!(expected.split(' ').count(), line.len(), "record the responses again");
        for ((request, actual), expected) in set.reviews.iter().chain(&set.grants).zip(line).zip(expected.split(' ')) {
            assert_eq!(actual, expected, "{request}\nwith {}", json!(set.objects));
        }
    }
}
