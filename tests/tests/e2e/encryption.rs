//! Encryption at rest and the audit log on three masters with real disks.

use std::{fs, path::Path, process::Command, time::Duration};

use trireme_tests::{
    cluster::{Cluster, Pods},
    etcdctl::Etcdctl,
    wait::until,
};

const TIMEOUT: Duration = Duration::from_secs(30);
const KEYS: &str = "{apiVersion: apiserver.config.k8s.io/v1, kind: EncryptionConfiguration,
    resources: [{resources: [secrets], providers: [{aesgcm: {keys: [{name: k, secret: c2VjcmV0IG9mIDE2IGIuLg==}]}}]}]}";
const POLICY: &str =
    "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata, resources: [{resources: [secrets]}]}]}";
/// Valid base64, and too random to be compressed.
const HIDDEN: &str = "q7ZkR2vXw9LpT4mBy8NcJ3hF";
const VISIBLE: &str = "D5gWs1KxV6tQe0HzA9uYo2Mi";

fn any_file_has(place: &Path, text: &str) -> bool {
    !Command::new("grep").args(["-rlF", text]).arg(place).output().expect("grep runs").stdout.is_empty()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secret_is_on_no_disk_in_no_snapshot_and_not_in_the_etcd_api() {
    let dir = tempfile::tempdir().expect("a directory");
    let [keys, policy, log, snapshot] =
        ["keys", "policy", "audit/{name}.log", "snapshot"].map(|name| dir.path().join(name).display().to_string());
    fs::write(&keys, KEYS).and_then(|()| fs::write(&policy, POLICY)).expect("two files");
    let flags = ["--encryption-provider-config", &keys, "--audit-policy-file", &policy, "--audit-log-path", &log];
    let cluster = Cluster::start_with(Pods::Hollow, 1, &flags);
    let (kubectl, etcdctl) = (cluster.kubectl(), Etcdctl::new(&cluster));
    for (kind, data) in [("Secret", HIDDEN), ("ConfigMap", VISIBLE)] {
        let object = format!("apiVersion: v1\nkind: {kind}\nmetadata: {{name: probe}}\ndata: {{a: {data}}}");
        kubectl.ok_with_input(&["apply", "-f", "-"], &object);
    }
    cluster.trireme(&["snapshot", "save", &snapshot]);
    let dump = dir.path().join("dump");
    fs::write(&dump, etcdctl.run(&["get", "--prefix", "/"], "").stdout).expect("a file");
    for place in [cluster.dir(), snapshot.as_ref(), &dump] {
        assert_eq!((any_file_has(place, VISIBLE), any_file_has(place, HIDDEN)), (true, false), "{}", place.display());
    }
    let logs = dir.path().join("audit");
    assert_eq!((any_file_has(&logs, "\"name\":\"probe\""), any_file_has(&logs, HIDDEN)), (true, false));

    // A leader that cannot read an object lets another master try.
    let (leader, unreadable) = (cluster.leader().await, "/registry/core/secrets/default/unreadable");
    etcdctl.ok(&["put", unreadable, "k8s:enc:aesgcm:v1:lost:"]);
    until("another leader", TIMEOUT, || async { (cluster.leader().await != leader).then_some(()).ok_or("the same") }).await;
    assert!(any_file_has(cluster.dir(), "it needs the key"));
    etcdctl.ok(&["del", unreadable]);

    cluster.kill_at_once(&cluster.masters());
    cluster.up();
    assert_eq!(kubectl.ok(&["get", "secret", "probe", "-o", "jsonpath={.data.a}"]), HIDDEN);
}
