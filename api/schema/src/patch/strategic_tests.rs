use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::{parse::parse_yaml, types};

const POD: &str = "core.v1.Pod";

/// Each case has a name, an object, a patch and the result (or `error: …`), in YAML and separated by `---`.
const CASES: &str = include_str!("strategic_cases.txt");

fn yaml(text: &str) -> Value {
    parse_yaml(text.as_bytes()).unwrap_or_else(|error| panic!("{text}: {error}")).value
}

#[test]
fn cases() {
    let mut count = 0;
    for case in CASES.split("\n====\n").skip(1) {
        let parts: Vec<&str> = case.split("\n---\n").collect();
        let [title, object, patch, expected] = parts.as_slice() else { panic!("not four parts: {case}") };
        let (title, schema) = title.trim().rsplit_once(" @").unwrap_or((title.trim(), POD));
        let result = strategic_merge_patch(&types::named(schema).unwrap(), &yaml(object), &yaml(patch));
        match (result, expected.trim().strip_prefix("error: ")) {
            (Ok(value), None) => assert_eq!(value, yaml(expected), "{title}"),
            (Err(error), Some(message)) => assert_eq!(error.to_string().trim().replace('\n', " "), message, "{title}"),
            (result, _) => panic!("{title}: {result:?}"),
        }
        count += 1;
    }
    assert!(count >= 20, "only {count} cases were read");
}

#[test]
fn a_large_item_is_not_merged_again_and_again() {
    let pod = |count| json!({ "spec": { "containers": vec![json!({ "name": "a", "env": [] }); count] } });
    let patched = |count| strategic_merge_patch(&types::named(POD).unwrap(), &pod(1), &pod(count));
    assert!(patched(REPEATS_LIMIT).is_ok());
    assert!(patched(REPEATS_LIMIT + 1).unwrap_err().to_string().contains("names the same item"));
}

fn containers() -> impl Strategy<Value = Value> {
    proptest::collection::btree_map("[a-e]", "[x-z]", 0..5).prop_map(|map| {
        let list: Vec<Value> = map.into_iter().map(|(name, image)| json!({ "name": name, "image": image })).collect();
        json!({ "spec": { "containers": list } })
    })
}

proptest! {
    #[test]
    fn a_patch_is_idempotent_and_makes_no_duplicates(current in containers(), patch in containers()) {
        let pod = types::named(POD).unwrap();
        let once = strategic_merge_patch(&pod, &current, &patch).unwrap();
        prop_assert_eq!(&strategic_merge_patch(&pod, &once, &patch).unwrap(), &once);
        let list = once["spec"]["containers"].as_array().unwrap();
        for object in [&current, &patch] {
            for item in object["spec"]["containers"].as_array().unwrap() {
                prop_assert_eq!(list.iter().filter(|merged| merged["name"] == item["name"]).count(), 1);
            }
        }
        for item in patch["spec"]["containers"].as_array().unwrap() {
            prop_assert!(list.contains(item));
        }
    }
}
