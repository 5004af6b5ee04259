//! A pod's status and events as lines of text. No I/O.

use std::{collections::BTreeSet, fmt::Write};

use serde_json::Value;

use crate::api::Seen;

/// Reasons for waiting that pass by themselves.
const STARTING: [&str; 2] = ["ContainerCreating", "PodInitializing"];
/// A container whose image cannot be pulled alternates between these.
const PULL_FAILURES: [&str; 2] = ["ErrImagePull", "ImagePullBackOff"];
/// Events after which a pod stays in `ContainerCreating`.
const BLOCKING_EVENTS: [&str; 3] = ["FailedMount", "FailedMapVolume", "FailedCreatePodSandBox"];

pub struct Description<'a> {
    pub seen: &'a Seen,
    /// If set, a message is reduced to those of these texts that it contains.
    pub mentions: Option<&'a [String]>,
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

impl Description<'_> {
    fn status(&self) -> &Value {
        &self.seen.pod["status"]
    }

    fn containers(&self) -> impl Iterator<Item = &Value> {
        let lists = ["initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses"];
        lists.into_iter().flat_map(|list| items(&self.status()[list]))
    }

    /// The names of the containers that run or have run.
    pub fn started_containers(&self) -> Vec<String> {
        let started =
            self.containers().filter(|status| status["state"]["waiting"].is_null() && status["containerID"].is_string());
        started.map(|status| text(&status["name"]).to_owned()).collect()
    }

    pub fn has_ended(&self) -> bool {
        self.seen.is_gone || ["Succeeded", "Failed"].contains(&text(&self.status()["phase"]))
    }

    /// Whether the pod has ended, or cannot start.
    pub fn has_settled(&self) -> bool {
        let mut reasons = self.containers().filter_map(|status| status["state"]["waiting"]["reason"].as_str());
        let is_blocked = self.status()["containerStatuses"][0]["state"]["waiting"].is_object()
            && self.seen.events.values().any(|event| BLOCKING_EVENTS.contains(&text(&event["reason"])));
        self.has_ended() || is_blocked || reasons.any(|reason| !STARTING.contains(&reason))
    }

    /// Everything that a step can wait for.
    pub fn everything(&self) -> Vec<String> {
        let mut lines = [self.states(), self.conditions(), self.events(None)].concat();
        if self.seen.is_gone {
            lines.push("gone".to_owned());
        }
        lines
    }

    /// The phase, and the state of each container.
    pub fn states(&self) -> Vec<String> {
        let mut lines = vec![format!("pod: {}{}", text(&self.status()["phase"]), self.reason_and_message(self.status()))];
        for status in self.containers() {
            let name = text(&status["name"]);
            let mut line = format!("{name}: {}", self.state(&status["state"]));
            if status["state"]["running"].is_object() {
                let started = if status["started"] == true { "started" } else { "not started" };
                let ready = if status["ready"] == true { "ready" } else { "not ready" };
                write!(line, ", {started}, {ready}").unwrap();
            }
            if status["restartCount"] != 0 {
                write!(line, ", restarts: {}", status["restartCount"]).unwrap();
            }
            lines.push(line);
            if status["lastState"]["terminated"].is_object() {
                lines.push(format!("{name} before: {}", self.state(&status["lastState"])));
            }
        }
        lines
    }

    fn state(&self, state: &Value) -> String {
        if let Some(ended) = state.get("terminated") {
            return format!("exited with {}{}", ended["exitCode"], self.reason_and_message(ended));
        }
        match state.get("waiting") {
            Some(waiting) if PULL_FAILURES.contains(&text(&waiting["reason"])) => "waiting, the pull failed".to_owned(),
            Some(waiting) => format!("waiting{}", self.reason_and_message(waiting)),
            None => "running".to_owned(),
        }
    }

    pub fn conditions(&self) -> Vec<String> {
        let lines = items(&self.status()["conditions"]).map(|condition| {
            format!(
                "condition {}: {}{}",
                text(&condition["type"]),
                text(&condition["status"]),
                self.reason_and_message(condition)
            )
        });
        lines.collect::<BTreeSet<String>>().into_iter().collect()
    }

    /// The events of one type or of all, sorted and without repeats.
    pub fn events(&self, only: Option<&str>) -> Vec<String> {
        let events = self.seen.events.values().filter(|event| only.is_none_or(|only| event["type"] == only));
        let lines = events.map(|event| {
            let container = event["involvedObject"]["fieldPath"].as_str().map(|path| format!(" of {path}")).unwrap_or_default();
            format!("{}{container}{}", text(&event["type"]), self.reason_and_message(event))
        });
        lines.collect::<BTreeSet<String>>().into_iter().collect()
    }

    /// A field of the pod, such as `status.containerStatuses.0.user`.
    pub fn field(&self, path: &str) -> String {
        let mut value = self.seen.pod.pointer(&format!("/{}", path.replace('.', "/"))).cloned().unwrap_or_default();
        value.sort_all_objects();
        format!("{path}: {value}")
    }

    fn reason_and_message(&self, object: &Value) -> String {
        let reason = object["reason"].as_str().map(|reason| format!(", {reason}")).unwrap_or_default();
        match text(&object["message"]) {
            "" => reason,
            message => format!("{reason}: {}", self.message(message)),
        }
    }

    pub fn message(&self, message: &str) -> String {
        let Some(texts) = self.mentions else { return message.to_owned() };
        let message = message.to_lowercase();
        let found: Vec<&str> = texts.iter().map(String::as_str).filter(|text| message.contains(&text.to_lowercase())).collect();
        format!("mentions [{}]", found.join(", "))
    }
}
