//! The console in Chromium. The steps are in `console/web/e2e/`; this gives them a cluster.

use std::{env, process::Command};

use trireme_localcluster::demo;
use trireme_tests::{
    cache,
    cluster::{self, Cluster, Pods},
    image, isolated_network,
};

/// Runs a script of `console/web/package.json` against a new cluster.
fn run_in_browser(script: &str) {
    isolated_network::enter();
    let cluster = Cluster::start_with(Pods::Real, 3, &["--netns", "masters"]);
    image::load_built(&cluster, demo::IMAGE, &image::busybox());
    // `cargo xtask console` puts a Node.js there if this machine's is too old, and `cargo xtask packages test` puts Helm there.
    let own_path = env::var_os("PATH").unwrap_or_default();
    let tools = ["node/bin", "helm/bin"].map(|tool| cache::dir().join(tool));
    let path = env::join_paths(tools.into_iter().chain(env::split_paths(&own_path)));
    let status = Command::new("npm")
        .args(["run", "--silent", script])
        .current_dir(std::env::current_dir().unwrap().join("../console/web"))
        .env("PATH", path.expect("the directories have no colon"))
        .env("TRIREME_BIN", cluster::binary())
        .env("TRIREME_DATA_DIR", cluster.dir())
        .env("KUBECONFIG", cluster.layout().kubeconfig())
        .status();
    assert!(status.expect("npm runs; `cargo xtask console` installs it").success(), "`npm run {script}` failed");
}

#[test]
#[ignore = "needs root"]
fn people_find_and_repair_faults_in_the_console_also_while_zones_and_masters_fail() {
    run_in_browser("e2e");
}

#[test]
fn a_cluster_without_the_console_says_so() {
    let cluster = Cluster::start_with(Pods::Hollow, 1, &["--masters", "1", "--disable", "console"]);
    let refusal = cluster.try_trireme(&["console", "--print"]);
    let line = "trireme: this cluster has no console; upgrade its masters, or remove `console` from their --disable flag\n";
    assert_eq!((refusal.status.code(), String::from_utf8_lossy(&refusal.stderr).as_ref()), (Some(1), line));
}

#[test]
fn a_session_is_listed_and_revoked_by_command() {
    let cluster = Cluster::start_with(Pods::Hollow, 1, &["--masters", "1"]);
    let sessions = |arguments: &[&str]| cluster.try_trireme(&[&["console", "sessions"], arguments].concat());
    cluster.trireme(&["console", "--direct", "--print"]);
    let listed: serde_json::Value = serde_json::from_slice(&sessions(&["list", "--output", "json"]).stdout).unwrap();
    let id = listed["items"][0]["id"].as_str().unwrap();
    assert!(String::from_utf8_lossy(&sessions(&["list"]).stdout).contains(id));
    assert_eq!(String::from_utf8_lossy(&sessions(&["revoke", id]).stdout), "Ended 1 session.\n");
    assert_eq!([sessions(&["revoke", id]).status.code(), sessions(&["revoke"]).status.code()], [Some(1), Some(2)]);
}

mod long {
    #[test]
    #[ignore = "needs root"]
    fn openid_connect_and_drills_work_and_each_page_has_a_screenshot() {
        super::run_in_browser("e2e-long");
    }
}
