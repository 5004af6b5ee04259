//! The same requests get the same responses as from kube-apiserver. See `README.md`.

mod admission;
pub mod compare;
mod generated;
pub mod peer;
mod role_sets;
mod sequences;
pub mod steps;

use std::fs;

use serde_json::Value;
use trireme_apiserver::{AdmissionSettings, PluginSwitches, WatchedFiles};
use trireme_schema::{json::Json, parse::parse_yaml};

use self::{peer::Peer, steps::Session};
use crate::support::{TestServer, empty_store};

macro_rules! case_files {
    ($($name:ident)*) => {$(
        #[tokio::test]
        async fn $name() {
            check_file(stringify!($name)).await;
        }
    )*};
}

case_files! {
    admission_registration alpha_groups alpha_pods apply auth authorization autoscaling cluster_settings core_kinds custom_objects
    crds devices evictions jobs networking optional_plugins plugins pod_security pod_spec pods quotas requests resize service_accounts
    storage workloads yaml_bodies
}

const OPTIONAL_PLUGINS: &str = "AlwaysPullImages,DenyServiceExternalIPs,EventRateLimit,ExtendedResourceToleration,\
    LimitPodHardAntiAffinityTopology,NamespaceAutoProvision,OwnerReferencesPermissionEnforcement,PodNodeSelector,PodTolerationRestriction";

async fn with_optional_plugins() -> TestServer {
    let switches =
        PluginSwitches::new(&Vec::from_iter(OPTIONAL_PLUGINS.split(',').map(str::to_owned)), &[]).expect("known plug-ins");
    let path = std::env::current_dir().unwrap().join("tests/api/parity/cases/optional_plugins.config.yaml");
    let settings = AdmissionSettings::load(switches, &WatchedFiles::default(), Some(&path)).expect("settings");
    TestServer::configured(empty_store(), |config| config.security.admission = settings).await
}

async fn check_file(name: &str) {
    let path = std::env::current_dir().unwrap().join(format!("tests/api/parity/cases/{name}.yaml"));
    check(name, parse_yaml(&fs::read(path).expect("a file of cases")).expect("YAML").value.items()).await;
}

/// Runs steps, and compares the responses with those that were recorded under this name.
pub async fn check(name: &str, steps: &[Value]) {
    let path = std::env::current_dir().unwrap().join(format!("tests/api/parity/answers/{name}.jsonl"));
    if let Some(reference) = Peer::reference().await {
        let lines: String = Session::run(reference, steps).await.iter().map(|response| format!("{response}\n")).collect();
        fs::write(&path, lines).expect("the responses are written");
    }
    let recorded = fs::read_to_string(path).expect("recorded responses");
    assert_eq!(recorded.lines().count(), steps.len(), "the steps have changed; record the responses again");
    let server = match name {
        "optional_plugins" => with_optional_plugins().await,
        _ if name.starts_with("alpha") => TestServer::with_all_kinds_of_1_36().await,
        _ => TestServer::as_in_1_36().await,
    };
    let server = server.leading_without_controllers();
    let responses = Session::run(Peer(server.client()), steps).await;
    let mut report = String::new();
    for (number, ((step, expected), actual)) in steps.iter().zip(recorded.lines()).zip(responses).enumerate() {
        let differences = compare::differences(step, serde_json::from_str(expected).expect("JSON"), actual);
        if !differences.is_empty() {
            report += &format!("\nstep {}: {:.200}\n  {}\n", number + 1, step.to_string(), differences.join("\n  "));
        }
    }
    assert!(report.is_empty(), "- kube-apiserver, + Trireme{report}");
}
