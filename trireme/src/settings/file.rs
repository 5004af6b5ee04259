//! The file of `--config`: YAML whose keys are the names of flags. Each value ends as the text of its flag, so it stays as typed.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use clap::{
    Arg, ArgAction, Command,
    error::{ContextKind, ContextValue, ErrorKind},
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use trireme_admin::settings_file::{self, as_typed, flag_value, read_entries};
use trireme_apiserver::NodePortRange;
use trireme_kinds::{features::FeatureGates, runtime_config::RuntimeConfig};
use trireme_primitives::ip_cidr::IpCidr;
use trireme_text::yaml::{self, Content, Node};

/// Adds the settings of the `--config` file to the command line, except those that a flag or an environment variable sets.
///
/// `command` is the clap definition of the sub-command, which lists the valid settings. `depth` is the number of words before its
/// flags. A value that its flag refuses gives a [`clap::Error`], as on the command line.
pub fn with_config_file(arguments: Vec<OsString>, command: &Command, depth: usize) -> Result<Vec<OsString>> {
    let Some(path) = config_path(&arguments) else { return Ok(arguments) };
    let mut from_file = Vec::new();
    for entry in read_entries(&path)? {
        let name = entry.key.text();
        let place = format!("{}: line {}", path.display(), entry.line);
        let known = command.get_arguments().find(|argument| argument.get_long() == Some(name) && name != "config");
        let Some(argument) = known else { bail!("{place}: unknown setting `{name}`") };
        // Given twice, a list would have the values of both.
        let flag = format!("--{name}");
        let prefix = format!("--{name}=");
        let is_given = arguments.iter().any(|given| given == flag.as_str() || given.to_string_lossy().starts_with(&prefix));
        let value = as_typed(&entry.value).with_context(|| format!("{}: {name}", path.display()))?;
        if is_given || argument.get_env().is_some_and(|variable| std::env::var_os(variable).is_some()) || is_empty(&value) {
            continue;
        }
        let refused = |why: String| clap::Error::raw(ErrorKind::InvalidValue, format!("{place}: {name}: {why}\n"));
        if matches!(argument.get_action(), ArgAction::SetTrue) {
            let is_on = as_switch(&entry.value).ok_or_else(|| refused("must be true or false".to_owned()))?;
            from_file.extend(is_on.then(|| flag.into()));
            continue;
        }
        let typed = flag_text(argument, &value).with_context(|| format!("{place}: `{name}` has a value of the wrong type"))?;
        let is_accepted = |text: &String| check_value(argument, text).is_ok() && check_later_parsed(name, text).is_ok();
        // A flag that takes no such text gets what YAML means by it: `no` is false, and `1_000` is 1000.
        let meant = Value::deserialize(&entry.value).ok().and_then(|value| flag_text(argument, &value));
        let text = meant.filter(|meant| !is_accepted(&typed) && is_accepted(meant)).unwrap_or(typed);
        check_value(argument, &text).map_err(refused)?;
        check_later_parsed(name, &text).with_context(|| format!("{place}: {name}"))?;
        from_file.push(OsString::from(format!("{prefix}{text}")));
    }
    let (head, tail) = arguments.split_at(depth.min(arguments.len()));
    let flags: Vec<OsString> = from_file.into_iter().chain(tail.iter().cloned()).collect();
    check_is_complete(&path, command, &flags)?;
    Ok([head, &flags].concat())
}

/// clap would name the flag that is missing, and not the file.
fn check_is_complete(path: &Path, command: &Command, flags: &[OsString]) -> Result<(), clap::Error> {
    let Err(error) = command.clone().no_binary_name(true).args_override_self(true).try_get_matches_from(flags) else {
        return Ok(());
    };
    let (ErrorKind::MissingRequiredArgument, Some(ContextValue::Strings(missing))) =
        (error.kind(), error.get(ContextKind::InvalidArg))
    else {
        return Ok(());
    };
    let names: Vec<&str> = missing.iter().filter_map(|usage| usage.trim_start_matches('-').split(' ').next()).collect();
    Err(clap::Error::raw(error.kind(), format!("{}: add the missing settings: {}\n", path.display(), names.join(", "))))
}

/// The text of a settings file after adding the settings in `given` that have a value. `None` if they change nothing.
pub fn changed_config_file(path: &Path, given: &impl Serialize) -> Result<Option<String>> {
    let mut settings = if path.exists() { settings_file::read(path)? } else { Map::new() };
    let mut changes: Map<String, Value> = serde_json::from_value(serde_json::to_value(given)?)?;
    changes.retain(|name, value| !is_empty(value) && settings.get(name).and_then(flag_value) != flag_value(value));
    if changes.is_empty() {
        return Ok(None);
    }
    settings.extend(changes);
    Ok(Some(yaml::to_string(&settings)?))
}

/// Prints the settings as a YAML file for `--config`.
pub fn to_yaml(settings: &impl Serialize, log: &impl Serialize) -> Result<String> {
    let mut all = serde_json::to_value(settings)?;
    if let (Some(all), Value::Object(log)) = (all.as_object_mut(), serde_json::to_value(log)?) {
        all.extend(log);
    }
    Ok(yaml::to_string(&all)?)
}

/// The last one counts, as for other flags.
fn config_path(arguments: &[OsString]) -> Option<PathBuf> {
    let value_at = |index: usize| match arguments[index].to_string_lossy().as_ref() {
        "--config" => arguments.get(index + 1).map(PathBuf::from),
        text => text.strip_prefix("--config=").map(PathBuf::from),
    };
    (0..arguments.len()).rev().find_map(value_at).or(std::env::var_os("TRIREME_CONFIG").map(PathBuf::from))
}

fn as_switch(node: &Node) -> Option<bool> {
    match &node.content {
        Content::Scalar(scalar) => scalar.as_bool(),
        _ => None,
    }
}

/// Whether a setting has no value, so that its default applies.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(entries) => entries.is_empty(),
        _ => false,
    }
}

/// The value of a flag. A list has no spaces around its commas.
fn flag_text(argument: &Arg, value: &Value) -> Option<String> {
    let text = flag_value(value)?;
    let is_list = argument.get_value_delimiter().is_some();
    Some(if is_list { text.split(',').map(str::trim).collect::<Vec<_>>().join(",") } else { text })
}

/// Runs the flag's own parser on one value, because the error of the whole command line would name neither file nor line.
fn check_value(argument: &Arg, text: &str) -> Result<(), String> {
    let alone = Arg::new("value").long("value").value_parser(argument.get_value_parser().clone());
    let command = Command::new("setting").no_binary_name(true).arg(alone.value_delimiter(argument.get_value_delimiter()));
    let Err(error) = command.try_get_matches_from([format!("--value={text}")]) else { return Ok(()) };
    let allowed = error.get(ContextKind::ValidValue).map(ToString::to_string).filter(|allowed| !allowed.is_empty());
    Err(match (std::error::Error::source(&error), allowed) {
        (Some(cause), _) => format!("invalid value '{text}': {cause}"),
        (None, Some(allowed)) => format!("invalid value '{text}': use one of {allowed}"),
        (None, None) => format!("invalid value '{text}'"),
    })
}

/// Checks the settings whose flags take any text, and which a master parses when it starts.
fn check_later_parsed(name: &str, text: &str) -> Result<()> {
    match name {
        "feature-gates" => drop(text.parse::<FeatureGates>().map_err(anyhow::Error::msg)?),
        "runtime-config" => drop(text.parse::<RuntimeConfig>().map_err(anyhow::Error::msg)?),
        "service-node-port-range" => drop(text.parse::<NodePortRange>()?),
        "service-cidr" | "pod-cidr" => {
            if let Some(wrong) = text.split(',').map(str::trim).find(|range| range.parse::<IpCidr>().is_err()) {
                bail!("`{wrong}` is not a range such as 10.96.0.0/12");
            }
        }
        _ => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, FromArgMatches, Parser};

    use super::*;
    use crate::settings::{MasterSettings, NodeLabel, NodeSettings};

    /// A command line with only the settings of one kind of process.
    #[derive(Debug, Parser)]
    struct Probe<S: clap::Args> {
        #[arg(long)]
        config: Option<PathBuf>,
        #[command(flatten)]
        settings: S,
    }

    const FILE: &str = "name: a\nzone: from-file\ndata-dir: /d\ncluster-id: c\npki-dir: /p\nadvertise-api: 10.0.0.1:6443\n\
                        initial-members: [a=10.0.0.1:2380, b=10.0.0.2:2380]\nhistory-seconds: 60\n";

    fn parse(file: &str, flags: &[&str]) -> Result<MasterSettings> {
        parse_as(file, flags)
    }

    fn parse_as<S: clap::Args>(file: &str, flags: &[&str]) -> Result<S> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("master.yaml");
        std::fs::write(&path, file)?;
        let mut arguments: Vec<OsString> = vec!["probe".into(), "--config".into(), path.into()];
        arguments.extend(flags.iter().map(OsString::from));
        let command = Probe::<S>::command().args_override_self(true);
        let arguments = with_config_file(arguments, &command, 1)?;
        Ok(Probe::<S>::from_arg_matches(&command.try_get_matches_from(arguments)?)?.settings)
    }

    #[test]
    fn flags_override_the_file() {
        let settings = parse(FILE, &["--zone", "from-flag"]).unwrap();
        assert_eq!(settings.zone, "from-flag");
        assert_eq!(settings.history_seconds, 60);
        assert_eq!(settings.initial_members.len(), 2);
        assert_eq!(settings.initial_members[1].peer_address, "10.0.0.2:2380");
        assert_eq!(settings.service_cidr, "10.96.0.0/12");
    }

    #[test]
    fn a_missing_setting_is_named_with_its_file() {
        let error = parse(&FILE.replace("cluster-id: c\n", ""), &[]).unwrap_err().to_string();
        assert!(error.contains("master.yaml: add the missing settings: cluster-id"), "{error}");
    }

    #[test]
    fn a_file_can_set_a_switch() {
        for is_on in [false, true] {
            assert_eq!(parse(&format!("{FILE}default-storage-class: {is_on}\n"), &[]).unwrap().default_storage_class, is_on);
        }
    }

    #[test]
    fn the_advertised_etcd_address_is_reachable() {
        let everywhere = parse(FILE, &[]).unwrap();
        assert_eq!(everywhere.advertised_client(2379), "10.0.0.1:2379".parse().unwrap());
        let loopback = parse(FILE, &["--listen-client", "127.0.0.1:6744"]).unwrap();
        assert_eq!(loopback.advertised_client(6744), "127.0.0.1:6744".parse().unwrap());
    }

    #[test]
    fn a_list_in_a_flag_replaces_the_list_of_the_file() {
        let file = format!("{FILE}listen-api: [0.0.0.0:6443]\n");
        for flag in [&["--listen-api", "10.0.1.10:6443"][..], &["--listen-api=10.0.1.10:6443"]] {
            let settings = parse(&file, flag).unwrap();
            assert_eq!(settings.listen_api, ["10.0.1.10:6443".parse().unwrap()]);
        }
    }

    #[test]
    fn labels_that_masters_would_refuse_are_refused() {
        let label = |text: &str| text.parse::<NodeLabel>().map(|label| label.to_string());
        assert_eq!(label("disk=ssd").unwrap(), "disk=ssd");
        assert!(label("node-role.kubernetes.io/worker=").unwrap_err().to_string().contains("kubectl label node"));
    }

    #[test]
    fn printed_settings_can_be_read_back() {
        let settings = parse(FILE, &[]).unwrap();
        let printed = to_yaml(&settings, &serde_json::json!({})).unwrap();
        let again = parse(&printed, &[]).unwrap();
        assert_eq!(to_yaml(&again, &serde_json::json!({})).unwrap(), printed);
    }

    #[test]
    fn values_stay_as_they_were_typed() {
        let file = "\u{feff}name: 007\r\nzone: no\r\ndata-dir: /d, e\npki-dir: /p\naddress: 192.0.2.1\nmasters: a:6443, b:6443\n\
                    labels: {driver: 1.10, gpu: yes, rack: 010, sn: 12e45}\nencrypt-pods: \"true\"\nmax-pods: 050\n---\n";
        let settings: NodeSettings = parse_as(file, &[]).unwrap();
        let printed = to_yaml(&settings, &serde_json::json!({})).unwrap();
        for settings in [settings, parse_as(&printed, &[]).unwrap()] {
            assert_eq!((settings.name.as_str(), settings.zone.as_deref()), ("007", Some("no")));
            assert_eq!(settings.data_dir, Path::new("/d, e"));
            assert_eq!(settings.masters, ["a:6443", "b:6443"]);
            let labels: Vec<String> = settings.labels.iter().map(ToString::to_string).collect();
            assert_eq!(labels, ["driver=1.10", "gpu=yes", "rack=010", "sn=12e45"]);
            assert_eq!((settings.encrypt_pods, settings.max_pods), (true, 50));
        }
    }

    #[test]
    fn booleans_and_numbers_may_be_written_in_any_way_of_yaml() {
        let file = format!("{FILE}anonymous-auth: no\nnode-grace-seconds: 1_000\nfeature-gates: {{GenericWorkload: on}}\n");
        let printed = serde_json::to_value(parse(&file, &[]).unwrap()).unwrap();
        assert_eq!(printed["anonymous-auth"], false);
        assert_eq!(printed["node-grace-seconds"], 1000);
        assert_eq!(printed["feature-gates"], "GenericWorkload=true");
    }

    #[test]
    fn a_change_of_the_file_keeps_the_other_values_as_typed() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "oidc-client-id: 0123\naudit-log-maxsize: 5\n").unwrap();
        let changed = |given: Value| changed_config_file(file.path(), &given).unwrap();
        assert_eq!(changed(serde_json::json!({ "oidc-client-id": "0123", "audit-log-maxsize": 5, "unset": null })), None);
        let expected = "anonymous-auth: false\naudit-log-maxsize: 5\noidc-client-id: \"0123\"\n";
        assert_eq!(changed(serde_json::json!({ "anonymous-auth": false })).unwrap(), expected);
    }

    #[test]
    fn errors_name_the_file_the_line_and_the_setting() {
        let cases = [
            ("zoen: x", "master.yaml: line 9: unknown setting `zoen`"),
            ("zone: x", "master.yaml is not a YAML file of settings: line 9: zone: already set on line 2"),
            ("disable: {a: {b: [null]}}", "master.yaml: line 9: `disable` has a value of the wrong type"),
            ("default-storage-class: maybe", "master.yaml: line 9: default-storage-class: must be true or false"),
            ("listen-peer: here", "master.yaml: line 9: listen-peer: invalid value 'here': invalid socket address"),
            ("node-grace-seconds: 0", "master.yaml: line 9: node-grace-seconds: invalid value '0': 0 is not in 1.."),
            ("feature-gates: Unheard=true", "master.yaml: line 9: feature-gates: "),
            ("pod-cidr: 10.244.0.0", "master.yaml: line 9: pod-cidr: `10.244.0.0` is not a range"),
            ("- a", "master.yaml is not a YAML file of settings: line 9: "),
        ];
        for (line, expected) in cases {
            let error = parse(&format!("{FILE}{line}\n"), &[]).unwrap_err();
            assert!(format!("{error:#}").contains(expected), "{line}: {error:#}");
        }
    }
}
