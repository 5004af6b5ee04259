//! The file of `--admission-control-config-file`: the settings of admission plug-ins, in the file itself or in files that it
//! names.

use std::path::{Path, PathBuf};

use serde::{
    Deserialize,
    de::{DeserializeOwned, IgnoredAny},
};
use trireme_text::yaml::{self, Node};

use super::config_error::PluginConfigError;
use crate::watched_file::{FileError, WatchedFile, WatchedFiles, read};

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
    build: impl Fn(F) -> Result<T, PluginConfigError> + Send + Sync + 'static,
) -> Result<WatchedFile<T>, FileError> {
    if let Ok(text) = read(path)
        && let Ok(Source::File(own)) = find_source(&text, plugin)
    {
        return files.load(&path.parent().unwrap_or(path).join(own), move |text| build(yaml::from_str(text)?));
    }
    files.load(path, move |text| match find_source(text, plugin)? {
        Source::Inline(node) => {
            let settings = F::deserialize(&node)?;
            build(settings).map_err(|error| PluginConfigError::Inline { line: node.line, error: Box::new(error) })
        }
        Source::File(_) => Err(PluginConfigError::MovedToOwnFile),
        Source::Nowhere => Ok(T::default()),
    })
}

fn find_source(text: &str, plugin: &'static str) -> Result<Source, PluginConfigError> {
    let root = yaml::parse_file(text)?;
    let file = AdmissionFile::deserialize(&root)?;
    check_type([&file.api_version, &file.kind], ["apiserver.config.k8s.io/v1", "AdmissionConfiguration"])?;
    let mut source = None;
    for (position, entry) in file.plugins.into_iter().enumerate() {
        if !PLUGINS.contains(&entry.name.as_str()) {
            return Err(PluginConfigError::UnknownPlugin { position, name: entry.name, known: &PLUGINS });
        }
        if entry.name != plugin {
            continue;
        }
        let inline = entry.configuration.and_then(|_| root.field("plugins")?.item(position)?.field("configuration"));
        let found = inline.cloned().map(Source::Inline).or(entry.path.map(Source::File)).unwrap_or(Source::Nowhere);
        if source.replace(found).is_some() {
            return Err(PluginConfigError::RepeatedPlugin { position, plugin });
        }
    }
    Ok(source.unwrap_or(Source::Nowhere))
}

/// Checks the `apiVersion` and `kind` of a file. The alpha and beta versions are accepted too, because they have the same fields.
pub fn check_type(given: [&str; 2], [api_version, kind]: [&'static str; 2]) -> Result<(), PluginConfigError> {
    let is_expected = given[1] == kind && matches!(given[0].strip_prefix(api_version), Some("" | "alpha1" | "beta1"));
    if is_expected { Ok(()) } else { Err(PluginConfigError::WrongType { api_version, kind }) }
}
