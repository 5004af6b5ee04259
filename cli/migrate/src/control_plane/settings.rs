//! Translates the flags of the old control plane into the settings of a master. No I/O.

use std::{collections::BTreeMap, fmt::Display};

use trireme_apiserver::PluginSwitches;
use trireme_kinds::{features::FeatureGates, runtime_config::RuntimeConfig};
use trireme_localcluster::api_switches::ApiSwitches;

use super::{ControlPlane, flags::Flags};
use crate::finding::{Finding, Level};

const API_SERVER: &str = "kube-apiserver";
const CONTROLLER_MANAGER: &str = "kube-controller-manager";
const SCHEDULER: &str = "kube-scheduler";

/// A component's flag, and the setting that gets its value. The API server's flags also become the settings with the same name.
const RENAMED: [(&str, &str, &str); 4] = [
    (API_SERVER, "service-cluster-ip-range", "service-cidr"),
    (CONTROLLER_MANAGER, "cluster-cidr", "pod-cidr"),
    (CONTROLLER_MANAGER, "cluster-signing-duration", "cluster-signing-duration"),
    (SCHEDULER, "config", "scheduler-config"),
];
/// The prefixes of flags that connect the old components, name their keys, or control their own logs. The import replaces them.
const REPLACED: [&str; 27] = [
    "advertise-address",
    "allocate-node-cidrs",
    "authentication-kubeconfig",
    "authorization-kubeconfig",
    "bind-address",
    "cert-dir",
    "client-ca-file",
    "cluster-name",
    "cluster-signing-",
    "encryption-provider-config",
    "etcd-",
    "kubeconfig",
    "kubelet-client-",
    "kubelet-preferred-address-types",
    "leader-elect",
    "log-",
    "profiling",
    "proxy-client-",
    "requestheader-",
    "root-ca-file",
    "secure-port",
    "service-account-key-file",
    "service-account-private-key-file",
    "service-account-signing-key-file",
    "tls-cert-file",
    "tls-private-key-file",
    "use-service-account-credentials",
];
/// Flags with a value that describes what Trireme always does.
const ALWAYS_SO: [(&str, &str); 6] = [
    ("allow-privileged", "true"),
    ("authorization-mode", "Node,RBAC"),
    ("authorization-mode", "RBAC,Node"),
    ("authorization-mode", "Node,RBAC,Webhook"),
    ("controllers", "*,bootstrapsigner,tokencleaner"),
    ("enable-aggregator-routing", "true"),
];
/// The add-ons of the old cluster go on doing these jobs.
const LEFT_TO_ADD_ONS: [&str; 4] = ["dns", "gateway", "load-balancers", "network-policies"];

#[derive(Debug, Default)]
pub struct Translation {
    /// By name, each as on the command line.
    pub settings: BTreeMap<String, String>,
    /// The flags that are not carried over.
    pub findings: Vec<Finding>,
    /// The setting that the user must give, because the old cluster does not tell its value.
    pub missing: Vec<&'static str>,
}

impl ControlPlane {
    /// `setting_names` lists the settings that `trireme master` accepts.
    pub fn translate(&self, setting_names: &[String]) -> Translation {
        let mut translation = Translation::default();
        translation.add_flags(API_SERVER, &self.api_server, setting_names);
        translation.add_flags(CONTROLLER_MANAGER, &self.controller_manager, &[]);
        translation.add_flags(SCHEDULER, &self.scheduler, &[]);
        translation.keep_valid_items("feature-gates", |gate| gate.parse::<FeatureGates>().map(drop));
        translation.keep_valid_items("runtime-config", |version| version.parse::<RuntimeConfig>().map(drop));
        translation.keep_valid_items("enable-admission-plugins", |name| PluginSwitches::new(&[name.to_owned()], &[]).map(drop));
        translation.keep_valid_items("disable-admission-plugins", |name| PluginSwitches::new(&[], &[name.to_owned()]).map(drop));
        if !self.knows_api_server_flags() {
            translation.findings.push(Finding::new(
                Level::Unchecked,
                API_SERVER,
                "its flags are unknown, because it does not run in a pod of the cluster",
                "An import reads them from the process on its machine.",
            ));
        }

        let settings = &mut translation.settings;
        if !self.service_cidrs.is_empty() {
            settings.insert("service-cidr".to_owned(), self.service_cidrs.join(","));
        }
        if let Some(issuer) = &self.token_issuer {
            settings.entry("service-account-issuer".to_owned()).or_insert_with(|| issuer.clone());
        }
        if let Some(domain) = &self.cluster_domain {
            settings.insert("cluster-domain".to_owned(), domain.clone());
        }
        // kubeadm's kubelets have self-signed serving certificates, which kube-apiserver accepts unless it has this flag.
        if !self.is_k3s && self.api_server.get("kubelet-certificate-authority").is_none() {
            settings.insert("kubelet-insecure-tls".to_owned(), "true".to_owned());
        }
        settings.insert("disable".to_owned(), self.disabled_components().join(","));
        if !settings.contains_key("service-cidr") {
            translation.missing.push("service-cidr");
        }
        if self.has_node_ranges && !settings.contains_key("pod-cidr") {
            translation.missing.push("pod-cidr");
        }
        translation
    }

    fn disabled_components(&self) -> Vec<&'static str> {
        let mut disabled = LEFT_TO_ADD_ONS.to_vec();
        // k3s has kube-proxy inside its agent, so nothing else would forward the Services on a node that has left k3s.
        if !self.is_k3s {
            disabled.push("services");
        }
        if !self.has_node_ranges && !self.nodes.is_empty() {
            disabled.push("node-ipam-controller");
        }
        disabled
    }
}

impl Translation {
    /// The old cluster's feature gates and runtime configuration, unless the user has `given` others.
    pub fn api_switches(&self, given: &ApiSwitches) -> ApiSwitches {
        ApiSwitches {
            feature_gates: given.feature_gates.as_ref().or(self.settings.get("feature-gates")).cloned(),
            runtime_config: given.runtime_config.as_ref().or(self.settings.get("runtime-config")).cloned(),
        }
    }

    fn add_flags(&mut self, component: &str, flags: &Flags, same_names: &[String]) {
        for (name, value) in flags.values() {
            if let Some((_, _, setting)) = RENAMED.iter().find(|(of, flag, _)| *of == component && *flag == name) {
                self.settings.insert((*setting).to_owned(), value);
            } else if is_needless(component, &name, &value) {
                continue;
            } else if same_names.contains(&name) {
                self.settings.insert(name, value);
            } else {
                let remedy = "Compare it with the settings in `trireme master --help`.";
                self.findings.push(Finding::new(Level::Ignored, component, format!("Trireme has no --{name}={value}"), remedy));
            }
        }
    }

    /// Removes the items of a list that a master would refuse to start with.
    fn keep_valid_items<E: Display>(&mut self, setting: &str, check: impl Fn(&str) -> Result<(), E>) {
        let Some(list) = self.settings.remove(setting) else { return };
        let mut kept = Vec::new();
        for item in list.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            match check(item) {
                Ok(()) => kept.push(item),
                Err(why) => self.findings.push(Finding::new(
                    Level::Ignored,
                    API_SERVER,
                    format!("{item} in --{setting} is left out: {why}"),
                    "Check that nothing relies on it.",
                )),
            }
        }
        if !kept.is_empty() {
            self.settings.insert(setting.to_owned(), kept.join(","));
        }
    }
}

fn is_needless(component: &str, name: &str, value: &str) -> bool {
    // One master has the part of all three components, and takes these from the API server.
    let is_shared = component != API_SERVER && matches!(name, "feature-gates" | "service-cluster-ip-range");
    let is_replaced =
        matches!(name, "v" | "kubelet-certificate-authority") || REPLACED.iter().any(|prefix| name.starts_with(prefix));
    is_shared || is_replaced || ALWAYS_SO.contains(&(name, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translate(control_plane: &ControlPlane) -> (Vec<String>, Vec<String>) {
        let names =
            ["audit-log-path", "api-audiences", "feature-gates", "enable-admission-plugins", "kubelet-client-key", "log-file"];
        let Translation { settings, findings, .. } = control_plane.translate(&names.map(str::to_owned));
        let settings = settings.iter().map(|(name, value)| format!("{name}={value}")).collect();
        (settings, findings.into_iter().map(|finding| finding.problem).collect())
    }

    #[test]
    fn a_flag_is_carried_over_or_replaced_or_reported() {
        let api_server = "--audit-log-path=/a --log-file=/l --kubelet-client-key=/k --etcd-servers=e --authorization-mode=ABAC \
                          --feature-gates=TTLAfterFinished=true,GenericWorkload=true --service-cluster-ip-range=10.0.0.0/24 \
                          --enable-admission-plugins=PodSecurityPolicy,AlwaysPullImages";
        let control_plane = ControlPlane {
            api_server: Flags::parse(api_server.split(' ')),
            controller_manager: Flags::parse(["--cluster-cidr=10.1.0.0/16", "--leader-elect", "--node-monitor-grace-period=9s"]),
            ..ControlPlane::default()
        };
        let (settings, problems) = translate(&control_plane);
        let expected = [
            "audit-log-path=/a",
            "disable=dns,gateway,load-balancers,network-policies,services",
            "enable-admission-plugins=AlwaysPullImages",
            "feature-gates=GenericWorkload=true",
            "kubelet-insecure-tls=true",
            "pod-cidr=10.1.0.0/16",
            "service-cidr=10.0.0.0/24",
        ];
        assert_eq!(settings, expected);
        let reported = ["--authorization-mode=ABAC", "--node-monitor-grace-period=9s", "TTLAfterFinished", "PodSecurityPolicy"];
        assert_eq!(problems.len(), reported.len(), "{problems:?}");
        for (problem, flag) in problems.iter().zip(reported) {
            assert!(problem.contains(flag), "{problem}");
        }
    }

    #[test]
    fn k3s_has_its_own_defaults_and_passes_flags_on() {
        let mut control_plane = ControlPlane { is_k3s: true, ..ControlPlane::default() };
        let arguments =
            ["server", "--cluster-domain", "k.example", "--kube-apiserver-arg", "audit-log-path=/a", "--secrets-encryption"];
        control_plane.add_k3s_flags(&Flags::parse(arguments));
        let expected = [
            "api-audiences=https://kubernetes.default.svc.k.example,k3s",
            "audit-log-path=/a",
            "cluster-domain=k.example",
            "disable=dns,gateway,load-balancers,network-policies",
            "pod-cidr=10.42.0.0/16",
            "service-cidr=10.43.0.0/16",
        ];
        assert_eq!(translate(&control_plane), (expected.map(str::to_owned).to_vec(), Vec::new()));
        assert!(control_plane.encryption_config().is_some());
    }
}
