//! The selector of a workload as the text of a query.

use serde_json::Value;
use trireme_primitives::selector::LabelSelector;
use trireme_schema::json::Json;

/// `app=web,tier in (a,b)`. A custom object has this text, and a ReplicationController has a plain map.
pub fn selector_text(selector: &Value) -> String {
    match selector {
        Value::Object(labels) if labels.values().all(Value::is_string) => {
            LabelSelector::from_labels(labels.iter().map(|(key, value)| (key.as_str(), value.text()))).to_string()
        }
        Value::Object(_) => LabelSelector::from_json(selector).map(|selector| selector.to_string()).unwrap_or_default(),
        text => text.text().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn selectors_are_formatted() {
        let structured = json!({
            "matchLabels": { "app": "web", "a": "b" },
            "matchExpressions": [{ "key": "tier", "operator": "In", "values": ["x", "y"] }, { "key": "z", "operator": "DoesNotExist" }],
        });
        assert_eq!(selector_text(&structured), "a=b,app=web,tier in (x,y),!z");
        assert_eq!(selector_text(&json!({ "app": "web" })), "app=web");
    }
}
