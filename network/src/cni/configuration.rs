//! Reads network configuration lists, selects the list of a directory, and derives the input of each plugin. No I/O except
//! reading the directory.
//!
//! By the CNI specification 1.1, sections 1 ("Network configuration format") and 4 ("Plugin delegation", "Deriving execution
//! configuration from plugin configuration").

use std::{fs, io, path::Path};

use serde_json::{Map, Value};
use trireme_containers::{
    network::NetworkError,
    runtime::{Bandwidth, PortMapping},
};

/// The first version of the protocol with CHECK, and with the result of ADD as input of DEL.
const FIRST_WITH_CHECK: (u32, u32, u32) = (0, 4, 0);
/// The first version with STATUS and GC.
const FIRST_WITH_STATUS: (u32, u32, u32) = (1, 1, 0);
const NEWEST_KNOWN: (u32, u32, u32) = (1, 1, 0);

/// A network: a list of plugins that connect a pod, one after another.
#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
#[serde(try_from = "Value", into = "Value")]
pub struct NetworkList {
    name: String,
    /// The `cniVersion` that is passed to the plugins.
    version: String,
    check_policy: CheckPolicy,
    plugins: Vec<Plugin>,
    document: Value,
}

/// Whether the administrator allows CHECK for this network (`disableCheck`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CheckPolicy {
    Allowed,
    Disabled,
}

/// One plugin of a list.
#[derive(Clone, Debug, PartialEq)]
pub struct Plugin {
    /// The name of its executable.
    pub kind: String,
    configuration: Map<String, Value>,
}

/// Why a network configuration is invalid.
#[derive(Debug, thiserror::Error)]
pub enum ConfigurationError {
    #[error("it is not valid JSON: {0}")]
    NotJson(serde_json::Error),
    #[error("it has no name")]
    NoName,
    #[error("it has no plugins")]
    NoPlugins,
    #[error("\"plugins\" is not a list")]
    PluginsNotAList,
    #[error("a plugin's configuration is not an object")]
    PluginNotAnObject,
    #[error("a plugin has no type")]
    NoPluginType,
    #[error("{0:?} is not a valid plugin name")]
    InvalidPluginName(String),
}

impl NetworkList {
    /// Parses a list, or the configuration of a single plugin as a list of one.
    ///
    /// # Errors
    /// When the configuration is invalid, with the reason.
    pub fn parse(bytes: &[u8]) -> Result<NetworkList, ConfigurationError> {
        let document: Value = serde_json::from_slice(bytes).map_err(ConfigurationError::NotJson)?;
        NetworkList::try_from(document)
    }

    pub fn plugins(&self) -> &[Plugin] {
        &self.plugins
    }

    /// Whether CHECK may be used.
    pub fn can_check(&self) -> bool {
        self.check_policy == CheckPolicy::Allowed && self.passes_previous_result()
    }

    pub fn has_status(&self) -> bool {
        version_number(&self.version) >= FIRST_WITH_STATUS
    }

    /// Whether GC may be used.
    pub fn can_collect_garbage(&self) -> bool {
        self.has_status() && !is_set(&self.document, "disableGC")
    }

    pub fn has_capability(&self, name: &str) -> bool {
        self.plugins.iter().any(|plugin| plugin.configuration.get("capabilities").is_some_and(|all| all[name] == true))
    }

    /// Whether CHECK and DEL get the result of ADD.
    pub fn passes_previous_result(&self) -> bool {
        version_number(&self.version) >= FIRST_WITH_CHECK
    }

    /// The plugin's standard input: its configuration, the name and version of the network, the requested capabilities that it
    /// supports, and the result of the plugins before it.
    pub fn execution(&self, plugin: &Plugin, requested: &Map<String, Value>, previous: Option<&Value>) -> Value {
        let mut configuration = plugin.configuration.clone();
        configuration.insert("cniVersion".to_owned(), Value::String(self.version.clone()));
        configuration.insert("name".to_owned(), Value::String(self.name.clone()));
        let capabilities = configuration.remove("capabilities");
        let is_supported = |name: &str| capabilities.as_ref().and_then(|known| known.get(name)) == Some(&Value::Bool(true));
        let supported: Map<String, Value> =
            requested.iter().filter(|(name, _)| is_supported(name)).map(|(name, value)| (name.clone(), value.clone())).collect();
        configuration.remove("runtimeConfig");
        if !supported.is_empty() {
            configuration.insert("runtimeConfig".to_owned(), Value::Object(supported));
        }
        configuration.remove("prevResult");
        if let Some(previous) = previous {
            configuration.insert("prevResult".to_owned(), previous.clone());
        }
        Value::Object(configuration)
    }
}

impl TryFrom<Value> for NetworkList {
    type Error = ConfigurationError;

    fn try_from(document: Value) -> Result<NetworkList, ConfigurationError> {
        let plugins = match document.get("plugins") {
            Some(Value::Array(plugins)) if plugins.is_empty() => return Err(ConfigurationError::NoPlugins),
            Some(Value::Array(plugins)) => plugins.iter().map(parse_plugin).collect::<Result<_, _>>()?,
            Some(_) => return Err(ConfigurationError::PluginsNotAList),
            None => vec![parse_plugin(&document)?],
        };
        let name = document.get("name").and_then(Value::as_str).unwrap_or_default().to_owned();
        if name.is_empty() {
            return Err(ConfigurationError::NoName);
        }
        let version = version(&document).to_owned();
        let disabled = is_set(&document, "disableCheck");
        let check_policy = if disabled { CheckPolicy::Disabled } else { CheckPolicy::Allowed };
        Ok(NetworkList { name, version, check_policy, plugins, document })
    }
}

/// libcni also takes these flags as strings.
fn is_set(document: &Value, flag: &str) -> bool {
    document[flag] == true || document[flag].as_str().is_some_and(|text| text.eq_ignore_ascii_case("true"))
}

impl From<NetworkList> for Value {
    fn from(list: NetworkList) -> Value {
        list.document
    }
}

fn parse_plugin(value: &Value) -> Result<Plugin, ConfigurationError> {
    let configuration = value.as_object().cloned().ok_or(ConfigurationError::PluginNotAnObject)?;
    let kind = configuration.get("type").and_then(Value::as_str).unwrap_or_default().to_owned();
    if kind.is_empty() {
        return Err(ConfigurationError::NoPluginType);
    }
    if kind == "." || kind == ".." || kind.contains('/') {
        return Err(ConfigurationError::InvalidPluginName(kind));
    }
    Ok(Plugin { kind, configuration })
}

/// The newest version in `cniVersions` and `cniVersion` that this runtime knows.
fn version(document: &Value) -> &str {
    let single = document["cniVersion"].as_str().filter(|version| !version.is_empty());
    let listed = document["cniVersions"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let known = listed.chain(single).filter(|version| version_number(version) <= NEWEST_KNOWN);
    known.max_by_key(|version| version_number(version)).or(single).unwrap_or("0.1.0")
}

/// Parses `1.0.0` into three numbers. Missing numbers are 0.
fn version_number(text: &str) -> (u32, u32, u32) {
    let mut parts = text.split('.').map(|part| part.parse().unwrap_or(0));
    let major = parts.next().unwrap_or(0);
    let minor = parts.next().unwrap_or(0);
    let patch = parts.next().unwrap_or(0);
    (major, minor, patch)
}

/// Selects the network of a directory: the first file, by name, with a valid configuration. Logs a warning for each invalid file
/// before it.
///
/// # Errors
/// When the directory has no valid configuration.
pub fn select(dir: &Path) -> Result<NetworkList, NetworkError> {
    let mut files = Vec::new();
    match fs::read_dir(dir) {
        Ok(entries) => {
            for entry in entries {
                files.push(entry.map_err(NetworkError::io(format!("cannot list {}", dir.display())))?.path());
            }
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(NetworkError::io(format!("cannot list {}", dir.display()))(error)),
    }
    files.retain(|path| has_known_extension(path));
    files.sort();
    for path in files {
        let reason = match trireme_text::read_file(&path) {
            Ok(text) => match NetworkList::parse(text.as_bytes()) {
                Ok(list) => return Ok(list),
                Err(error) => error.to_string(),
            },
            Err(error) => error.to_string(),
        };
        tracing::warn!(file = %path.display(), reason, "ignoring an invalid network configuration");
    }
    Err(NetworkError::Plugin(format!("cni plugin not initialized: no networks found in {}", dir.display())))
}

fn has_known_extension(path: &Path) -> bool {
    path.extension().is_some_and(|extension| ["conf", "conflist", "json"].iter().any(|known| extension == *known))
}

/// The capabilities that the pod requests from plugins, with the names from the CNI's `CONVENTIONS.md`.
pub fn requested_capabilities(port_mappings: &[PortMapping], bandwidth: Bandwidth) -> Map<String, Value> {
    let mut requested_capabilities = Map::new();
    let ports: Vec<Value> = port_mappings
        .iter()
        .map(|port| {
            serde_json::json!({
                "hostPort": port.host_port,
                "containerPort": port.container_port,
                "protocol": port.protocol.to_ascii_lowercase(),
                "hostIP": port.host_ip.map(|address| address.to_string()).unwrap_or_default(),
            })
        })
        .collect();
    if !ports.is_empty() {
        requested_capabilities.insert("portMappings".to_owned(), Value::Array(ports));
    }
    let mut limits = Map::new();
    for (direction, rate) in [("ingress", bandwidth.ingress_bits_per_second), ("egress", bandwidth.egress_bits_per_second)] {
        if let Some(rate) = rate {
            limits.insert(format!("{direction}Rate"), rate.into());
            // Plugins need a burst. This is containerd's.
            limits.insert(format!("{direction}Burst"), u32::MAX.into());
        }
    }
    if !limits.is_empty() {
        requested_capabilities.insert("bandwidth".to_owned(), Value::Object(limits));
    }
    requested_capabilities
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn list(document: Value) -> Result<NetworkList, ConfigurationError> {
        NetworkList::parse(document.to_string().as_bytes())
    }

    #[test]
    fn a_single_plugin_is_a_list_of_one() {
        let single = list(json!({ "cniVersion": "0.3.1", "name": "n", "type": "bridge", "mtu": 9000 })).unwrap();
        assert_eq!(single.plugins().len(), 1);
        let execution = single.execution(&single.plugins()[0], &Map::new(), None);
        assert_eq!(execution, json!({ "cniVersion": "0.3.1", "name": "n", "type": "bridge", "mtu": 9000 }));
        assert!(!single.can_check(), "0.3.1 knows no CHECK");
    }

    #[test]
    fn a_plugin_gets_its_configuration_and_the_capabilities_that_it_supports() {
        let chain = list(json!({
            "cniVersion": "1.0.0", "name": "net", "disableCheck": true,
            "plugins": [
                { "type": "bridge", "ipam": { "type": "host-local" } },
                { "type": "portmap", "capabilities": { "portMappings": true, "bandwidth": false } },
            ],
        }))
        .unwrap();
        let port = PortMapping { protocol: "TCP".to_owned(), container_port: 80, host_port: 8080, host_ip: None };
        let requested_capabilities =
            requested_capabilities(&[port], Bandwidth { ingress_bits_per_second: Some(1000), egress_bits_per_second: None });
        assert_eq!(requested_capabilities["bandwidth"], json!({ "ingressRate": 1000, "ingressBurst": u32::MAX }));
        let previous = json!({ "ips": [] });
        assert_eq!(
            chain.execution(&chain.plugins()[0], &requested_capabilities, None),
            json!({ "cniVersion": "1.0.0", "name": "net", "type": "bridge", "ipam": { "type": "host-local" } }),
        );
        assert_eq!(
            chain.execution(&chain.plugins()[1], &requested_capabilities, Some(&previous)),
            json!({
                "cniVersion": "1.0.0", "name": "net", "type": "portmap", "prevResult": { "ips": [] },
                "runtimeConfig": { "portMappings": [{ "hostPort": 8080, "containerPort": 80, "protocol": "tcp", "hostIP": "" }] },
            }),
        );
        assert!(!chain.can_check() && chain.passes_previous_result());
        let stored: NetworkList = serde_json::from_value(serde_json::to_value(&chain).unwrap()).unwrap();
        assert_eq!(stored, chain);
    }

    #[test]
    fn invalid_configurations_are_refused_with_a_reason() {
        for (document, expected) in [
            (json!({ "name": "n", "plugins": [] }), "it has no plugins"),
            (json!({ "name": "n" }), "a plugin has no type"),
            (json!({ "type": "bridge" }), "it has no name"),
            (json!({ "name": "n", "type": "../../bin/sh" }), "\"../../bin/sh\" is not a valid plugin name"),
            (json!({ "name": "n", "plugins": [7] }), "a plugin's configuration is not an object"),
        ] {
            assert_eq!(list(document).unwrap_err().to_string(), expected);
        }
    }

    #[test]
    fn the_first_valid_file_is_selected() {
        let dir = tempfile::tempdir().unwrap();
        let missing = select(&dir.path().join("none")).unwrap_err();
        assert!(missing.to_string().starts_with("cni plugin not initialized"), "{missing}");
        let named = |name: &str| json!({ "name": name, "type": "ptp" }).to_string();
        for (file, content) in [
            ("00-notes.txt", named("text")),
            ("05-broken.conflist", "{".to_owned()),
            ("20-second.conf", named("second")),
            ("10-first.json", named("first")),
        ] {
            fs::write(dir.path().join(file), content).unwrap();
        }
        assert_eq!(select(dir.path()).unwrap().name, "first");
    }

    #[test]
    fn the_newest_known_version_is_used() {
        for (document, expected) in [
            (json!({}), "0.1.0"),
            (json!({ "cniVersion": "2.0.0" }), "2.0.0"),
            (json!({ "cniVersion": "1.0.0", "cniVersions": ["0.4.0"] }), "1.0.0"),
            (json!({ "cniVersion": "1.0.0", "cniVersions": ["2.0.0", "1.1.0", "0.4.0"] }), "1.1.0"),
        ] {
            assert_eq!(version(&document), expected, "{document}");
        }
    }
}
