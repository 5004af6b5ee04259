//! A local cluster that refuses anonymous requests, and a user whose token comes from a credential plug-in.

use std::process::Command;

use serde_json::json;
use trireme_tests::cluster::{self, Cluster, Pods};

#[test]
fn security_settings_reach_the_masters_and_outlast_a_restart() {
    let tokens = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&tokens, "s3cret,ann,1,system:masters").unwrap();
    let flags = ["--masters=1", "--anonymous-auth=false", "--token-auth-file", tokens.path().to_str().unwrap()];
    let cluster = Cluster::start_with(Pods::Hollow, 1, &flags);
    let refused = cluster.try_trireme(&["up", "--detach", "--anonymous-auth=true"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("stop it with `trireme down --data-dir "), "{refused:?}");
    cluster.trireme(&["down"]);
    cluster.trireme(&["up", "--detach", "--enable-bootstrap-token-auth"]);

    let (kubectl, version) = (cluster.kubectl(), "client.authentication.k8s.io/v1beta1");
    // The server ignores passwords. Without one, kubectl would ask for it.
    kubectl.ok(&["config", "set-credentials", "nobody", "--username=a", "--password=b"]);
    assert!(kubectl.refused(&["--user=nobody", "get", "--raw=/readyz"], "").contains("Unauthorized"));
    kubectl.ok(&["config", "set-credentials", "thief", "--token=s3cret2"]);
    assert!(kubectl.refused(&["--user=thief", "get", "--raw=/readyz"], "").contains("Unauthorized"));

    let credential = cluster.dir().join("credential");
    std::fs::write(
        &credential,
        json!({ "apiVersion": version, "kind": "ExecCredential", "status": { "token": "s3cret" } }).to_string(),
    )
    .unwrap();
    let argument = format!("--exec-arg={}", credential.display());
    kubectl.ok(&["config", "set-credentials", "ann", "--exec-command=cat", &argument, "--exec-api-version", version]);
    kubectl.ok(&["config", "set-context", "--current", "--user=ann"]);
    assert_eq!(kubectl.ok(&["auth", "whoami", "-o=jsonpath={..username}"]), "ann");
    let arguments = "bench api --rounds=1 --only=create --clients=1 --objects=2 --kubeconfig".split(' ');
    let bench = Command::new(cluster::binary()).args(arguments).arg(cluster.kubeconfig()).output().unwrap();
    assert!(bench.status.success(), "{bench:?}");
    assert!(!std::fs::read_to_string(cluster.layout().process_log("master-1")).unwrap().contains("s3cret"));
}
