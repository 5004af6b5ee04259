//! Records each attachment on disk, with everything that is needed to undo it after a restart, even if the configuration has
//! changed (the CNI specification 1.0, section 3: the runtime keeps the result of ADD for DEL).

use std::{
    fs, io,
    net::IpAddr,
    path::{Path, PathBuf},
};

use serde_json::{Map, Value};
use trireme_containers::{files::write_atomically, network::NetworkError};

use super::configuration::NetworkList;

/// One attachment.
#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct Record {
    pub network: NetworkList,
    pub interface: String,
    /// `CNI_ARGS`.
    pub arguments: String,
    pub namespace: PathBuf,
    /// The capabilities that the pod requested.
    #[serde(rename = "wishes")]
    pub capabilities: Map<String, Value>,
    /// The result of ADD; `None` until it has succeeded.
    pub result: Option<Value>,
}

/// The records, one file for each sandbox, named after it.
#[derive(Debug)]
pub struct Records {
    dir: PathBuf,
}

impl Records {
    pub fn open(dir: PathBuf) -> Result<Records, NetworkError> {
        fs::create_dir_all(&dir).map_err(NetworkError::io(format!("cannot create {}", dir.display())))?;
        Ok(Records { dir })
    }

    pub fn load(&self, sandbox_id: &str) -> Result<Option<Record>, NetworkError> {
        let path = self.path(sandbox_id)?;
        match fs::read(&path) {
            Ok(bytes) => {
                let record = serde_json::from_slice(&bytes);
                record.map(Some).map_err(|error| NetworkError::Invalid(format!("{} cannot be read: {error}", path.display())))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(NetworkError::io(format!("cannot read {}", path.display()))(error)),
        }
    }

    pub fn save(&self, sandbox_id: &str, record: &Record) -> Result<(), NetworkError> {
        let path = self.path(sandbox_id)?;
        let context = || format!("cannot write {}", path.display());
        let bytes = serde_json::to_vec(record).map_err(|error| NetworkError::io(context())(error.into()))?;
        write_atomically(&path, &bytes).map_err(NetworkError::io(context()))
    }

    pub fn remove(&self, sandbox_id: &str) -> Result<(), NetworkError> {
        let path = self.path(sandbox_id)?;
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(NetworkError::io(format!("cannot remove {}", path.display()))(error))
            }
            _ => Ok(()),
        }
    }

    /// The ids of all sandboxes with a record.
    pub fn sandbox_ids(&self) -> Result<Vec<String>, NetworkError> {
        list_ids(&self.dir).map_err(NetworkError::io(format!("cannot list {}", self.dir.display())))
    }

    fn path(&self, sandbox_id: &str) -> Result<PathBuf, NetworkError> {
        if !is_valid_id(sandbox_id) {
            return Err(NetworkError::Invalid(format!("{sandbox_id:?} is not a valid container ID")));
        }
        Ok(Path::new(&self.dir).join(format!("{sandbox_id}.{FILE_EXTENSION}")))
    }
}

const FILE_EXTENSION: &str = "json";

fn list_ids(dir: &Path) -> io::Result<Vec<String>> {
    let mut ids = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let is_record = path.extension().is_some_and(|extension| extension == FILE_EXTENSION);
        if is_record && let Some(id) = path.file_stem().and_then(|id| id.to_str()) {
            ids.push(id.to_owned());
        }
    }
    Ok(ids)
}

/// The protocol allows only these characters in a container ID. They are also safe in file names.
fn is_valid_id(id: &str) -> bool {
    id.starts_with(|first: char| first.is_ascii_alphanumeric())
        && id.chars().all(|letter| letter.is_ascii_alphanumeric() || "_.-".contains(letter))
}

/// The pod's addresses in a result. They are in `ips` since version 0.3.0, and in `ip4` and `ip6` before.
///
/// # Errors
/// When there is no address, or one is invalid.
pub fn addresses(result: &Value) -> Result<Vec<IpAddr>, NetworkError> {
    let listed = result.get("ips").and_then(Value::as_array).into_iter().flatten().map(|entry| entry.get("address"));
    let early = ["ip4", "ip6"].into_iter().filter_map(|family| result.get(family)).map(|entry| entry.get("ip"));
    let mut found = Vec::new();
    for text in listed.chain(early) {
        let text = text.and_then(Value::as_str).unwrap_or_default();
        let address = text.split('/').next().unwrap_or_default().parse();
        let address =
            address.map_err(|_| NetworkError::Plugin(format!("{text:?} in the plugins' result is not an IP address")))?;
        if !found.contains(&address) {
            found.push(address);
        }
    }
    if found.is_empty() {
        return Err(NetworkError::Plugin("the plugins gave the pod no address".to_owned()));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn addresses_are_found_in_results_of_every_version() {
        for (result, expected) in [
            (
                json!({ "cniVersion": "1.0.0", "ips": [{ "address": "10.1.0.5/24" }, { "address": "fd00::5/64" }] }),
                vec!["10.1.0.5", "fd00::5"],
            ),
            (json!({ "cniVersion": "0.2.0", "ip4": { "ip": "10.1.0.5/24" } }), vec!["10.1.0.5"]),
        ] {
            let found: Vec<String> = addresses(&result).unwrap().iter().map(ToString::to_string).collect();
            assert_eq!(found, expected);
        }
        for (result, expected) in [
            (json!({ "ips": [] }), "the plugins gave the pod no address"),
            (json!({ "ips": [{ "address": "ten" }] }), "\"ten\" in the plugins' result is not an IP address"),
            (Value::Null, "the plugins gave the pod no address"),
        ] {
            assert!(matches!(addresses(&result), Err(NetworkError::Plugin(message)) if message == expected), "{result}");
        }
    }

    #[test]
    fn records_are_stored_and_unsafe_ids_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let records = Records::open(dir.path().join("results")).unwrap();
        let network = NetworkList::parse(br#"{ "name": "n", "type": "ptp" }"#).unwrap();
        let record = Record {
            network,
            interface: "eth0".to_owned(),
            arguments: "A=1".to_owned(),
            namespace: "/proc/1/ns/net".into(),
            capabilities: Map::new(),
            result: None,
        };
        assert_eq!(records.load("abc").unwrap(), None);
        records.save("abc", &record).unwrap();
        assert_eq!(records.load("abc").unwrap(), Some(record.clone()));
        assert_eq!(records.sandbox_ids().unwrap(), ["abc"]);
        records.remove("abc").unwrap();
        records.remove("abc").unwrap();
        assert!(records.sandbox_ids().unwrap().is_empty());
        for id in ["", "../abc", "a/b", ".hidden"] {
            assert!(matches!(records.save(id, &record), Err(NetworkError::Invalid(_))), "{id:?}");
        }
    }
}
