//! The file of `--admission-control-config-file`: the settings of admission plug-ins, in the file itself or in files that it names.

use std::path::{Path, PathBuf};

use serde::{
    Deserialize,
    de::{DeserializeOwned, IgnoredAny},
};
use trireme_text::yaml::{self, Node};

use crate::watched_file::{FileError, WatchedFile, WatchedFiles, parse_yaml, read};

const PLUGINS: [&str; 6] =
    ["EventRateLimit", "ImagePolicyWebhook", "PodNodeSelector", "PodSecurity", "PodTolerationRestriction", "ResourceQuota"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct AdmissionFile {
    api_version: String,
    kind: String,
    #[serde(default)]
    plugins: Vec<PluginEntry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PluginEntry {
    name: String,
    path: Option<PathBuf>,
    configuration: Option<IgnoredAny>,
}

/// Where the settings of one plug-in are.
enum Source {
    Inline(Node),
    File(PathBuf),
    Nowhere,
}

/// Reads the settings of one plug-in, and checks them with `build`. If its entry has a `path`, that file is watched instead.
pub fn load_plugin<F: DeserializeOwned + 'static, T: Default + Send + Sync + 'static>(
    files: &WatchedFiles,
    path: &Path,
    plugin: &'static str,
    build: impl Fn(F) -> Result<T, String> + Send + Sync + 'static,
) -> Result<WatchedFile<T>, FileError> {
    if let Ok(Source::File(own)) = read(path).and_then(|text| find_source(&text, plugin)) {
        return files.load(&path.parent().unwrap_or(path).join(own), move |text| build(parse_yaml(text)?));
    }
    files.load(path, move |text| match find_source(text, plugin)? {
        Source::Inline(node) => {
            let settings = F::deserialize(&node).map_err(|error| error.to_string())?;
            build(settings).map_err(|why| format!("line {}: {why}", node.line))
        }
        Source::File(_) => Err("restart the master to change from `configuration` to `path`".to_owned()),
        Source::Nowhere => Ok(T::default()),
    })
}

fn find_source(text: &str, plugin: &str) -> Result<Source, String> {
    let root = yaml::parse_file(text).map_err(|error| error.to_string())?;
    let file = AdmissionFile::deserialize(&root).map_err(|error| error.to_string())?;
    check_type([&file.api_version, &file.kind], ["apiserver.config.k8s.io/v1", "AdmissionConfiguration"])?;
    let mut source = None;
    for (position, entry) in file.plugins.into_iter().enumerate() {
        if !PLUGINS.contains(&entry.name.as_str()) {
            return Err(format!("plugins[{position}]: only {} have settings; remove {:?}", PLUGINS.join(", "), entry.name));
        }
        if entry.name != plugin {
            continue;
        }
        let inline = entry.configuration.and_then(|_| root.field("plugins")?.item(position)?.field("configuration"));
        let found = inline.cloned().map(Source::Inline).or(entry.path.map(Source::File)).unwrap_or(Source::Nowhere);
        if source.replace(found).is_some() {
            return Err(format!("plugins[{position}]: {plugin} is listed twice; keep one entry"));
        }
    }
    Ok(source.unwrap_or(Source::Nowhere))
}

/// The alpha and beta versions have the same fields.
pub fn check_type(given: [&str; 2], [api_version, kind]: [&str; 2]) -> Result<(), String> {
    let is_expected = given[1] == kind && matches!(given[0].strip_prefix(api_version), Some("" | "alpha1" | "beta1"));
    if is_expected { Ok(()) } else { Err(format!("expected `apiVersion: {api_version}` and `kind: {kind}`")) }
}
