//! Reads a user's manifests, also those that were exported from a running cluster.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use kube::api::DynamicObject;
use serde::Deserialize;
use serde_json::Value;
use trireme_text::yaml::{Content, Node, parse_all};

const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];
/// What another cluster has filled in, and the simulated one must choose again.
const SET_BY_CLUSTER: [(&str, &[&str]); 4] = [
    ("", &["/status", "/metadata/uid", "/metadata/resourceVersion", "/metadata/managedFields", "/metadata/creationTimestamp"]),
    ("Pod", &["/spec/nodeName"]),
    ("Service", &["/spec/clusterIP", "/spec/clusterIPs"]),
    ("PersistentVolumeClaim", &["/spec/volumeName", "/metadata/annotations"]),
];

pub struct Manifest {
    /// The file and the line, for errors.
    pub source: String,
    pub object: DynamicObject,
}

/// Reads files, and the manifests in directories and below them.
pub fn read_all(paths: impl IntoIterator<Item = PathBuf>) -> Result<Vec<Manifest>> {
    let mut manifests = Vec::new();
    for path in paths {
        if path.is_dir() {
            manifests.extend(read_all(entries(&path).with_context(|| format!("cannot read {}", path.display()))?)?);
        } else {
            let text = trireme_text::read_file(&path).with_context(|| format!("cannot read {}", path.display()))?;
            manifests.extend(parse(&path, &text).with_context(|| path.display().to_string())?);
        }
    }
    Ok(manifests)
}

fn entries(directory: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let path = entry.path();
        let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
        let is_manifest = path.extension().is_some_and(|extension| EXTENSIONS.iter().any(|known| extension == *known));
        // A link to a directory is not followed, because it could form a cycle.
        if !is_hidden && (is_manifest || entry.file_type()?.is_dir()) {
            paths.push(path);
        }
    }
    paths.sort();
    Ok(paths)
}

fn parse(path: &Path, text: &str) -> Result<Vec<Manifest>> {
    let mut manifests = Vec::new();
    for document in parse_all(text)? {
        let items = match document.field("items").map(|items| &items.content) {
            Some(Content::List(items)) => &items[..],
            _ => std::slice::from_ref(&document),
        };
        for item in items {
            if let Some(object) = object_of(item).with_context(|| format!("line {}", item.line))? {
                manifests.push(Manifest { source: format!("{}: line {}", path.display(), item.line), object });
            }
        }
    }
    Ok(manifests)
}

/// `None` for an object that its owner creates again, such as a Deployment's pod.
fn object_of(node: &Node) -> Result<Option<DynamicObject>> {
    let mut value = Value::deserialize(node)?;
    let (Some(kind), Some(_)) = (value["kind"].as_str().map(str::to_owned), value["apiVersion"].as_str()) else {
        bail!("this is no Kubernetes object, because it lacks `apiVersion` or `kind`");
    };
    if kind == "Node" && value["apiVersion"] == "v1" {
        bail!("a Node would have no machine; remove it, and describe its labels, taints and capacity in the scenario's `zones`");
    }
    if value["metadata"]["ownerReferences"].as_array().is_some_and(|owners| !owners.is_empty()) {
        return Ok(None);
    }
    if !value["metadata"]["uid"].is_null() {
        forget_cluster(&mut value, &kind);
    }
    Ok(Some(serde_json::from_value(value)?))
}

fn forget_cluster(object: &mut Value, kind: &str) {
    let is_headless = object["spec"]["clusterIP"] == "None";
    for (of_kind, pointers) in SET_BY_CLUSTER {
        if !of_kind.is_empty() && (of_kind != kind || is_headless) {
            continue;
        }
        for (parent, field) in pointers.iter().filter_map(|pointer| pointer.rsplit_once('/')) {
            if let Some(Value::Object(parent)) = object.pointer_mut(parent) {
                parent.remove(field);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_export_loses_what_its_cluster_has_filled_in() {
        let service = |name: &str, address: &str| {
            json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": name, "uid": "1", "resourceVersion": "7" },
                    "spec": { "clusterIP": address }, "status": {} })
        };
        let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "web-1", "ownerReferences": [{}] } });
        let bare = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "debug", "uid": "2" }, "spec": { "nodeName": "n" } });
        let export = json!({ "kind": "List", "items": [service("web", "172.20.0.9"), service("db", "None"), pod, bare] });
        let manifests = parse(Path::new("all.json"), &export.to_string()).unwrap();
        let objects: Vec<_> = manifests.iter().map(|one| (json!(one.object.metadata), one.object.data.clone())).collect();
        let web = (json!({ "name": "web" }), json!({ "spec": {} }));
        let db = (json!({ "name": "db" }), json!({ "spec": { "clusterIP": "None" } }));
        assert_eq!(objects, [web, db, (json!({ "name": "debug" }), json!({ "spec": {} }))]);
    }

    #[test]
    fn a_document_that_is_no_object_is_refused_with_its_line() {
        let error = parse(Path::new("values.yaml"), "---\n# only a comment\n---\nreplicas: 3\n").err().unwrap();
        assert!(format!("{error:#}").starts_with("line 4: this is no Kubernetes object"), "{error:#}");
    }

    #[test]
    fn a_node_is_refused() {
        let error = parse(Path::new("nodes.yaml"), "{apiVersion: v1, kind: Node, metadata: {name: n}}").err().unwrap();
        assert!(format!("{error:#}").starts_with("line 1: a Node would have no machine"), "{error:#}");
    }
}
