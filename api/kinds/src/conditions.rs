//! Changes `status.conditions`.

use jiff::Timestamp;
use serde_json::{Value, json};
use trireme_schema::json::{Json, time_text};

/// The time of the transition changes only with the status.
pub fn set_condition(object: &mut Value, name: &str, [status, reason, message]: [&str; 3], now: Timestamp) {
    let new =
        json!({ "type": name, "status": status, "reason": reason, "message": message, "lastTransitionTime": time_text(now) });
    match object.items_mut("status.conditions").iter_mut().find(|condition| condition["type"] == name) {
        Some(old) if old["status"] == status => {
            for field in ["reason", "message"].iter() {
                old.copy_from(&new, field);
            }
        }
        Some(old) => *old = new,
        None => object.push("status.conditions", new),
    }
}
