//! Reads the objects in files, as `kubectl apply --recursive --filename` would.

use std::{
    io::Read,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};
use trireme_kinds::custom;
use trireme_schema::{
    json::Json,
    parse::{DEPTH_LIMIT, document_to_json},
};
use trireme_text::yaml::{Documents, Limits};
use walkdir::{DirEntry, WalkDir};

use super::checker::Checker;
use crate::finding::{Finding, Level};

const EXTENSIONS: [&str; 3] = ["json", "yaml", "yml"];
/// One file may have all objects of a cluster, as `kubectl get --output yaml` prints them.
const MAX_FILE_BYTES: u64 = 256 << 20;
const YAML_LIMITS: Limits = Limits { depth: DEPTH_LIMIT, collections: 10_000_000, alias_bytes: 64 << 20 };

struct Manifest {
    object: Value,
    /// `FILE:LINE`.
    location: String,
}

/// Checks the objects in manifest files. CRDs are registered first, so that custom resources are known wherever they stand. A
/// file that cannot be read becomes a finding, and does not end the check.
pub(super) fn check(paths: &[PathBuf], checker: &mut Checker) -> Result<()> {
    let mut manifests = Vec::new();
    for path in paths {
        for file in files_in(path)? {
            if let Err(error) = read_file(&file, &mut manifests) {
                let remedy = "Correct the file. If it is a template, check the output of `helm template` instead.";
                checker.findings.push(Finding::new(Level::Refused, file.display().to_string(), format!("{error:#}"), remedy));
            }
        }
    }
    // In a pipeline, this means that the program before the check has failed.
    ensure!(!manifests.is_empty() || !checker.findings.is_empty(), "the input has no objects; check the value of --filename");
    for manifest in &manifests {
        add_if_crd(&manifest.object, checker);
    }
    manifests.sort_by_key(|manifest| manifest.object["kind"] != "Ingress");
    for Manifest { object, location } in manifests {
        let api_version = object["apiVersion"].text();
        let kind = object["kind"].text();
        if api_version.is_empty() != kind.is_empty() {
            let problem = "it has only one of `apiVersion` and `kind`";
            checker.findings.push(Finding::new(Level::Refused, location, problem, "Add the other one."));
            continue;
        }
        if kind.is_empty() || api_version.starts_with("kustomize.config.k8s.io/") {
            let remedy =
                "If it belongs to a chart or a kustomization, check the output of `helm template` or `kubectl kustomize`.";
            checker.findings.push(Finding::new(Level::Unchecked, location, "it is not an object of the Kubernetes API", remedy));
            continue;
        }
        let resource = checker.api.registry.of_kind(api_version, kind).cloned();
        checker.check(resource.as_ref(), object, Some(&location));
    }
    Ok(())
}

/// Leaves out hidden files and directories, such as `.github`.
fn files_in(path: &Path) -> Result<Vec<PathBuf>> {
    if path == Path::new("-") {
        return Ok(vec![path.to_owned()]);
    }
    if !path.metadata().with_context(|| format!("cannot read {}", path.display()))?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = Vec::new();
    for entry in WalkDir::new(path).follow_links(true).sort_by_file_name().into_iter().filter_entry(is_visible) {
        let entry = match entry {
            Ok(entry) => entry,
            // The files behind a link to a parent directory are found anyway.
            Err(error) if error.loop_ancestor().is_some() => continue,
            Err(error) => return Err(anyhow!("cannot read {}: {error}", path.display())),
        };
        let extension = entry.path().extension().unwrap_or_default().to_string_lossy().to_lowercase();
        if entry.file_type().is_file() && EXTENSIONS.contains(&extension.as_str()) {
            files.push(entry.into_path());
        }
    }
    ensure!(!files.is_empty(), "{} has no files that end in .yaml, .yml or .json", path.display());
    Ok(files)
}

/// Keeps the manifests before an error.
fn read_file(file: &Path, manifests: &mut Vec<Manifest>) -> Result<()> {
    let input: Box<dyn Read> =
        if file == Path::new("-") { Box::new(std::io::stdin()) } else { Box::new(std::fs::File::open(file)?) };
    let mut bytes = Vec::new();
    input.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    ensure!(bytes.len() as u64 <= MAX_FILE_BYTES, "it is larger than {} MiB", MAX_FILE_BYTES >> 20);
    let text = trireme_text::decode(&bytes).context("it is not text")?;
    // Several JSON objects may follow each other without a separator, which is not YAML.
    let as_json: Result<Vec<Value>, _> = serde_json::Deserializer::from_str(&text).into_iter().collect();
    if let Ok(objects) = as_json {
        for object in objects {
            add(object, file.display().to_string(), manifests);
        }
        return Ok(());
    }
    let mut documents = Documents::new(&text, YAML_LIMITS);
    while let Some(document) = documents.read_next()? {
        add(document_to_json(&document)?, format!("{}:{}", file.display(), document.line), manifests);
    }
    Ok(())
}

/// Adds the items of a list, or else the object itself.
fn add(mut object: Value, location: String, manifests: &mut Vec<Manifest>) {
    let item_kind = object["kind"].text().strip_suffix("List").map(str::to_owned);
    match item_kind {
        Some(item_kind) if object.get("items").is_some() => {
            let api_version = object["apiVersion"].clone();
            for item in object.items_mut("items").iter_mut().filter(|item| item.is_object()) {
                item.set_if_zero("apiVersion", api_version.clone());
                item.set_if_zero("kind", item_kind.as_str());
                add(item.take(), location.clone(), manifests);
            }
        }
        _ if object.is_null() => {}
        _ => manifests.push(Manifest { object, location }),
    }
}

/// Serves the kind of a CRD, as the cluster would after it has accepted the CRD's names.
fn add_if_crd(object: &Value, checker: &mut Checker) {
    let Some(resource) = checker.api.registry.of_kind(object["apiVersion"].text(), "CustomResourceDefinition") else { return };
    let mut crd = object.clone();
    if object["kind"] != "CustomResourceDefinition" || resource.behaviour.decode(&mut crd).is_err() {
        return;
    }
    crd["status"] = json!({ "acceptedNames": crd.at("spec.names"), "conditions": [{ "type": "Established", "status": "True" }] });
    if let Some(versions) = custom::versions(&crd) {
        checker.api.registry.add(&versions);
    }
}

/// Hidden files and directories are skipped, unless the user has named them.
fn is_visible(entry: &DirEntry) -> bool {
    entry.depth() == 0 || !entry.file_name().to_string_lossy().starts_with('.')
}
