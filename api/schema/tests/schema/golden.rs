//! `data/golden.jsonl` has one object of each kind with every field set, in JSON and in protobuf as Kubernetes 1.36 encodes it.

use std::sync::LazyLock;

use base64::{Engine, engine::general_purpose::STANDARD};
use proptest::{prelude::*, sample::Index};
use serde_json::Value;
use trireme_schema::{json::Json, normalize::normalize, protobuf, types};

static GOLDEN: LazyLock<Vec<(Value, Vec<u8>)>> = LazyLock::new(|| {
    let lines = include_str!("../data/golden.jsonl").lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    lines.map(|mut line| (line["json"].take(), STANDARD.decode(line["protobuf"].text()).unwrap())).collect()
});

#[test]
fn protobuf_and_json_convert_to_each_other() {
    assert!(GOLDEN.len() > 130);
    for (object, body) in GOLDEN.iter() {
        let name = format!("{} {}", object["apiVersion"], object["kind"]);
        if !object.has("kind") {
            // A WatchEvent names no kind.
            assert_eq!(protobuf::decode(body, ("v1", "WatchEvent")).unwrap()["object"], object["object"]);
            let inner = object["object"].to_string().into_bytes();
            let frame = [protobuf::watch_frame_head(object["type"].text(), inner.len()), inner].concat();
            assert_eq!(protobuf::body("", "", &frame[4..]), *body);
            continue;
        }
        assert_eq!(protobuf::decode(body, ("", "")).as_ref(), Ok(object), "{name}");
        assert!(protobuf::encode(object).as_ref() == Some(body), "{name} has other bytes");
    }
}

#[test]
fn what_go_has_written_is_normalized_already() {
    for (object, _) in GOLDEN.iter().filter(|(object, _)| object.has("kind")) {
        let object_type = types::of_kind(object["apiVersion"].text(), object["kind"].text()).unwrap();
        let mut normalized = object.clone();
        assert_eq!(normalize(&object_type, &mut normalized), Ok(Vec::new()));
        assert_eq!(normalized, *object);
    }
}

#[test]
fn deep_and_wide_messages_are_refused() {
    let schema = |inner: Value| {
        let mut object = serde_json::json!({ "apiVersion": "apiextensions.k8s.io/v1", "kind": "JSONSchemaProps" });
        object.set("not", inner);
        protobuf::decode(&protobuf::encode(&object).unwrap(), ("", "")).unwrap_err().to_string()
    };
    let nest = |name: &str, levels, inner: Value| (0..levels).fold(inner, |inner, _| Value::from_iter([(name, inner)]));
    assert!(schema(nest("not", 150, serde_json::json!({}))).contains("depth"));
    assert!(schema(nest("not", 60, nest("default", 60, 1.into()))).contains("depth"));
    assert!(schema(serde_json::json!({ "enum": vec![serde_json::json!([{}]); 60_000] })).contains("too large"));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3000))]

    #[test]
    fn a_damaged_body_is_refused_or_survives_another_round(which: Index, damage in prop::collection::vec(any::<(Index, u8)>(), 1..4)) {
        let mut body = which.get(&GOLDEN).1.clone();
        for (position, byte) in damage {
            *position.get_mut(&mut body) = byte;
        }
        if let Ok(object) = protobuf::decode(&body, ("", "")) {
            prop_assert_eq!(protobuf::decode(&protobuf::encode(&object).unwrap(), ("", "")), Ok(object));
        }
    }
}
