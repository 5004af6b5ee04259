//! The commands for every day, on a local cluster.

use std::process::Command;

use trireme_tests::{
    cluster::{Cluster, Pods, binary},
    kubectl::Kubectl,
};

fn printed(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn nodes_come_and_go_and_a_bundle_has_their_logs_but_no_secret() {
    let cluster = Cluster::start_with(Pods::Hollow, 1, &["--masters", "1"]);
    let kubectl = cluster.kubectl();
    kubectl.ok(&["create", "deployment", "web", "--image=web", "--replicas=2", "--", "serve", "--password=in-a-command"]);
    kubectl.ok(&["rollout", "status", "deployment/web"]);
    assert_eq!(cluster.trireme(&["node", "add", "--zone", "zone-b"]).trim(), "node-2 is ready.");
    assert!(!cluster.try_trireme(&["node", "add", "node-2"]).status.success());
    let mount_point = cluster.layout().process("node-1").join("pods/plugins/kubernetes.io/csi/driver/1f/globalmount");
    std::fs::create_dir_all(&mount_point).unwrap();
    std::fs::write(mount_point.join("table"), "the only copy").unwrap();
    let refused = cluster.try_trireme(&["node", "remove", "node-1"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("globalmount; move them away"), "{refused:?}");
    std::fs::remove_file(mount_point.join("table")).unwrap();
    cluster.trireme(&["node", "remove", "node-1"]);
    kubectl.ok(&["rollout", "status", "deployment/web"]);
    assert_eq!(kubectl.ok(&["get", "pods", "-o", "jsonpath={..nodeName}"]).trim(), "node-2 node-2");
    assert_eq!(kubectl.ok(&["get", "nodes", "-o", "name"]).trim(), "node/node-2");
    assert!(!cluster.layout().process("node-1").exists());
    assert!(cluster.trireme(&["logs", "master-1", "-n", "10000"]).contains("master is running"));

    kubectl.ok(&["create", "secret", "generic", "db", "--from-literal=password=in-a-secret"]);
    kubectl.ok(&["label", "node", "node-2", "leaked=in-a-secret"]);
    let bundle = cluster.dir().join("bundle.tar.gz");
    cluster.trireme(&["support-bundle", bundle.to_str().unwrap()]);
    let content = printed(Command::new("tar").arg("-xzOf").arg(&bundle));
    assert!(content.contains("master is running") && content.contains(r#""leaked": "[hidden]""#));
    assert!(["in-a-secret", "in-a-command", "PRIVATE KEY", "not collected"].iter().all(|text| !content.contains(text)));

    let file = cluster.dir().join("merged");
    std::fs::write(&file, "\u{feff}kind: Config\r\napiVersion: v1\r\nusers:\r\n- name: admin\r\n  user: {token: mine}\r\n")
        .unwrap();
    printed(cluster.command(&["kubeconfig", "--merge", "--context", "trireme"]).env("KUBECONFIG", &file));
    assert!(std::fs::read_to_string(&file).unwrap().contains("token: mine"));
    assert_eq!(Kubectl::installed(file, cluster.dir()).ok(&["get", "nodes", "-o", "name"]).trim(), "node/node-2");
}

#[test]
fn the_shell_completes_commands_and_each_has_a_manual_page() {
    let script = r#"source <("$0" completion bash); COMP_WORDS=(trireme node rem); COMP_CWORD=2; _trireme trireme rem node; echo $COMPREPLY"#;
    assert_eq!(printed(Command::new("bash").args(["-c", script]).arg(binary())).trim(), "remove");
    let dir = tempfile::tempdir().unwrap();
    printed(Command::new(binary()).arg("manual").arg(dir.path()));
    assert!(std::fs::read_to_string(dir.path().join("trireme-node-remove.1")).unwrap().contains("disruption budgets"));
    assert!(dir.path().join("trireme.1").exists() && !dir.path().join("trireme-supervise.1").exists());
}
