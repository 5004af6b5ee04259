//! Random bodies, patches, selectors and URLs, from a fixed seed. The server may refuse them, but it must not fail, and what it
//! has accepted must stay readable. `TRIREME_FUZZ_ROUNDS` makes the run longer.

use http::Method;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};
use trireme_schema::{json::Json, protobuf};

use crate::support::{Reply, TestServer, examples};

fn rounds() -> usize {
    std::env::var("TRIREME_FUZZ_ROUNDS").map_or(6, |rounds| rounds.parse().expect("a number"))
}

/// The pointers to all values in an object.
fn pointers(value: &Value, pointer: &str) -> Vec<String> {
    let fields = value.entries().map(|(name, child)| (name.replace('~', "~0").replace('/', "~1"), child));
    let children = fields.chain(value.items().iter().enumerate().map(|(position, item)| (position.to_string(), item)));
    children.flat_map(|(step, child)| pointers(child, &format!("{pointer}/{step}"))).chain([pointer.to_owned()]).collect()
}

/// Replaces some values, mostly by extreme ones of the same type, so that they get past decoding.
fn damaged(object: &Value, random: &mut StdRng) -> Value {
    let (mut object, pointers) = (object.clone(), pointers(object, ""));
    for _ in 0..random.random_range(1..2 + pointers.len() / 20) {
        let Some(place) = object.pointer_mut(pointers.choose(random).unwrap()) else { continue };
        let choices = match &*place {
            _ if random.random_ratio(1, 50) => {
                json!([[], {}, "x", 1e300, true, { "$patch": "delete" }, [{ "$patch": "replace" }]])
            }
            Value::String(text) if text.ends_with('Z') => json!([null, "9999-12-01T00:00:00Z", "0001-01-01T00:00:01Z"]),
            Value::String(text) if text.parse::<u32>().is_ok() => json!([null, "-1", "9e18", "8Ei", "1n"]),
            Value::String(_) => json!(["", "é", "ü/ü.ü", "/", "-", "*", "::/0", "0-", "99999999999999999999%", "é".repeat(300)]),
            Value::Number(_) => json!([null, 0, -1, i32::MAX, i32::MIN, i64::MAX, i64::MIN]),
            Value::Array(items) => json!([[], [null], [items.first(), items.first()]]),
            Value::Object(_) => json!([null, {}]),
            _ => json!([null, false, true]),
        };
        *place = choices.items().choose(random).unwrap().clone();
    }
    object
}

fn assert_handled(reply: &Reply, request: &dyn std::fmt::Display) {
    let body = String::from_utf8_lossy(&reply.body);
    // Like Kubernetes, the server answers 500 to an applied configuration that does not fit the schema.
    assert!(
        reply.code < 500 || body.contains("typed patch object") || body.contains("failed to convert new object"),
        "{body}\n{request}"
    );
}

#[tokio::test]
async fn bodies_and_patches() {
    let (server, filled, mut random) = (TestServer::with_all_kinds().await, examples::filled(), StdRng::seed_from_u64(1));
    for minimal in examples::minimal() {
        let collection = examples::collection(&minimal);
        let path = format!("{collection}/{}", minimal.at("metadata.name").text());
        let mut full = filled.iter().find(|object| examples::collection(object) == collection).unwrap_or(&minimal).clone();
        full.copy_from(&minimal, "metadata");
        let mut stored = server.post(&collection, &minimal).await.json();
        stored.remove_at("metadata.resourceVersion");
        for round in 0..rounds() {
            let mut body = damaged(if round % 2 == 0 { &full } else { &stored }, &mut random);
            let part = if examples::has_status(&minimal) && random.random() { "/status" } else { "" };
            let patch_type = ["merge-patch+json", "strategic-merge-patch+json", "apply-patch+yaml"][round % 3];
            if patch_type.starts_with("apply") {
                body.remove_at("metadata.managedFields");
            }
            let headers = [("content-type", &*format!("application/{patch_type}"))];
            assert_handled(
                &server.send(Method::PATCH, &format!("{path}{part}?fieldManager=m"), &headers, body.to_string()).await,
                &body,
            );
            body.set("metadata.name", "other");
            assert_handled(&server.post(&format!("{collection}?dryRun=All"), &body).await, &body);
            for accept in [protobuf::MEDIA_TYPE, "application/json;as=Table;g=meta.k8s.io;v=v1"] {
                assert_eq!(server.send(Method::GET, &path, &[("accept", accept)], "").await.code, 200, "{path} after {body}");
            }
        }
    }
}

#[tokio::test]
async fn urls_and_selectors() {
    const STARTS: &[&str] = &["/api/v1", "/api/v1/namespaces/default", "/apis/apps/v1", "/apis", "/apis/example.com/v1"];
    const SEGMENTS: &str = "services pods namespaces deployments kubernetes default status scale .. . %2F %00 %ff %C3%A9 % ";
    const PARAMETERS: &str =
        "labelSelector fieldSelector limit continue resourceVersionMatch dryRun gracePeriodSeconds fieldManager";
    const WORDS: &str =
        "a metadata.name spec.type %3D !%3D ! , ( ) +in+ +notin+ %3E %5C %C3%A9 %ff -1 9223372036854775807 e30 / ";
    let (server, mut random) = (TestServer::start().await, StdRng::seed_from_u64(2));
    let mut some = |words: &str, most: usize, separator: &str| {
        let (words, count): (Vec<&str>, _) = (words.split(' ').collect(), random.random_range(1..=most));
        (0..count).map(|_| *words.choose(&mut random).unwrap()).collect::<Vec<_>>().join(separator)
    };
    for round in 0..rounds() * 1000 {
        let segments = if round % 2 == 0 { "services".to_owned() } else { some(SEGMENTS, 4, "/") };
        let url = format!("{}/{segments}?{}={}", STARTS[round % STARTS.len()], some(PARAMETERS, 1, ""), some(WORDS, 7, ""));
        let method = some("GET GET GET POST PUT PATCH DELETE", 1, "").parse().unwrap();
        assert_handled(&server.send(method, &url, &[], "").await, &url);
    }
}
