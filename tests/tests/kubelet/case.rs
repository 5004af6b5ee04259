//! The cases, as `cases/*.yaml` and `base.yaml` have them.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{image::Image, node::NodeKind};

/// The name of every case's pod. Each case has a namespace of its own.
pub const POD: &str = "app";
/// The directories of the cases on the node are in here.
pub const NODE_DIRS: &str = "/srv";

/// What all cases share.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Base {
    pub image: Image,
    /// For each need, a script that succeeds if the machine meets it.
    pub needs: BTreeMap<String, String>,
    /// Regular expressions for what differs between two runs, and their replacements.
    pub masks: Vec<(String, String)>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Case {
    #[serde(skip)]
    pub subject: String,
    #[serde(skip)]
    pub name: String,
    pub needs: Vec<String>,
    pub slow: bool,
    pub prepare: Option<String>,
    pub server: Option<String>,
    pub objects: Vec<Value>,
    pub image: Option<Image>,
    pub shared: bool,
    pub run: Option<String>,
    pub container: Option<Value>,
    pub pod: Option<Value>,
    pub metadata: Option<Value>,
    pub steps: Vec<CaseStep>,
    pub show: Option<Vec<String>>,
    pub ignore: Vec<String>,
    pub mentions: Option<Vec<String>>,
    pub differs: Option<Difference>,
    pub upstream: Option<Upstream>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged, deny_unknown_fields)]
pub enum CaseStep {
    Until { until: String },
    UntilLog { logged: String },
    Sleep { sleep: u64 },
    Show { show: Vec<String> },
    Logs { logs: String },
    Exec { exec: String },
    Node { node: String },
    Patch { patch: Value, part: Option<String> },
    Apply { apply: Value },
    Remove { remove: Value },
    Delete { delete: Value },
}

/// Where Trireme answers differently on purpose.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Difference {
    pub because: String,
    /// By default both runtimes differ.
    pub only: Option<NodeKind>,
    #[serde(default)]
    pub kubelet: Vec<String>,
    #[serde(default)]
    pub trireme: Vec<String>,
    /// In place of `trireme`, where containerd answers in another way than the embedded runtime.
    pub cri: Option<Vec<String>>,
}

/// A response that cannot be recorded, because the installed kubelet or containerd lacks the feature.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Upstream {
    pub source: String,
    #[serde(rename = "answer")]
    pub response: Vec<String>,
}

/// The directory of this harness. Its files are read at run time, so a changed case needs no compiler.
pub fn dir() -> PathBuf {
    std::path::absolute("tests/kubelet").unwrap()
}

pub fn read_yaml<T: DeserializeOwned>(path: &Path) -> T {
    let text = fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    trireme_text::yaml::from_str(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// All cases, by subject and name.
pub fn load() -> Vec<Case> {
    let mut files: Vec<PathBuf> = fs::read_dir(dir().join("cases")).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    let mut cases: Vec<Case> = Vec::new();
    for file in files {
        let subject = file.file_stem().unwrap().to_string_lossy().into_owned();
        for (name, case) in read_yaml::<BTreeMap<String, Case>>(&file) {
            assert!(cases.iter().all(|other| other.name != name), "two cases are called {name}");
            cases.push(Case { subject: subject.clone(), name, ..case });
        }
    }
    cases
}

impl Case {
    pub fn node_dir(&self) -> String {
        format!("{NODE_DIRS}/{}", self.name)
    }

    /// The name of the image of the container `main` in the registries.
    pub fn repository(&self) -> &str {
        if self.image.is_some() { &self.name } else { "base" }
    }

    /// The pod, with words such as `$IMAGE` still in it.
    pub fn manifest(&self) -> Value {
        let mut main = json!({ "name": "main", "image": "$IMAGE" });
        if let Some(script) = &self.run {
            main["run"] = json!(script);
        }
        merge(&mut main, self.container.as_ref());
        let mut spec = json!({
            "nodeName": "$NODE", "restartPolicy": "Never", "automountServiceAccountToken": false, "terminationGracePeriodSeconds": 1,
        });
        merge(&mut spec, self.pod.as_ref());
        if !spec["containers"].is_array() {
            spec["containers"] = json!([]);
        }
        spec["containers"].as_array_mut().unwrap().insert(0, main);
        if self.shared {
            push(&mut spec["volumes"], json!({ "name": "shared", "hostPath": { "path": "$FOLDER" } }));
        }
        self.complete_containers(&mut spec);
        let mut metadata = json!({ "name": POD });
        merge(&mut metadata, self.metadata.as_ref());
        json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec })
    }

    /// Turns `run` into a command, and adds the image and the shared directory. `spec` may be a patch.
    pub fn complete_containers(&self, spec: &mut Value) {
        for list in ["initContainers", "containers", "ephemeralContainers"] {
            for container in spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
                let Some(script) = container.as_object_mut().unwrap().remove("run") else { continue };
                container["command"] = json!(["sh", "-c", script]);
                if container.get("image").is_none() {
                    container["image"] = json!("$BASE");
                }
                if self.shared {
                    push(&mut container["volumeMounts"], json!({ "name": "shared", "mountPath": "/shared" }));
                }
            }
        }
    }

    /// The lines that `node` must answer, given those that were recorded from the kubelet.
    pub fn expected(&self, node: NodeKind, recorded: Option<&Vec<String>>) -> Result<Vec<String>, String> {
        let response = self.upstream.as_ref().map(|upstream| &upstream.response).or(recorded);
        let mut lines = response.ok_or("no response is recorded")?.clone();
        let Some(difference) = &self.differs else { return Ok(lines) };
        if node == NodeKind::Kubelet || difference.only.is_some_and(|only| only != node) {
            return Ok(lines);
        }
        let mut place = lines.len();
        for line in &difference.kubelet {
            let found = lines.iter().position(|other| other == line).ok_or(format!("the kubelet does not answer `{line}`"))?;
            lines.remove(found);
            place = place.min(found);
        }
        let ours = difference.cri.as_ref().filter(|_| node == NodeKind::Cri).unwrap_or(&difference.trireme);
        lines.splice(place..place, ours.iter().cloned());
        Ok(lines)
    }
}

fn merge(target: &mut Value, patch: Option<&Value>) {
    if let Some(patch) = patch {
        json_patch::merge(target, patch);
    }
}

fn push(list: &mut Value, item: Value) {
    match list.as_array_mut() {
        Some(items) => items.push(item),
        None => *list = json!([item]),
    }
}
