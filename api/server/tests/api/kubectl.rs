//! The output of an unmodified kubectl, which talks to the server over TLS.

use rcgen::ExtendedKeyUsagePurpose;

use crate::support::{CertificateAuthority, program::Program};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn config_maps_are_created_changed_and_deleted() {
    let kubectl = Program::kubectl().await;
    assert_eq!(kubectl.run("create configmap a --from-literal=k=v").await, "configmap/a created\n");
    assert!(kubectl.fail("create configmap a").await.contains("configmaps \"a\" already exists"));
    assert_eq!(kubectl.run("get configmap a -o jsonpath={.data.k}").await, "v");
    kubectl.file("b.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: b}\ndata: {x: '1', y: '2'}\n");
    assert_eq!(kubectl.run("apply -f b.yaml").await, "configmap/b created\n");
    assert_eq!(kubectl.run("apply -f b.yaml").await, "configmap/b unchanged\n");
    kubectl.file("b.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: b}\ndata: {x: '3'}\n");
    assert!(kubectl.output("diff -f b.yaml").await.status.code() == Some(1));
    assert_eq!(kubectl.run("apply -f b.yaml").await, "configmap/b configured\n");
    assert_eq!(kubectl.run("get cm b -o jsonpath={.data}").await, "{\"x\":\"3\"}");
    assert_eq!(kubectl.run("label cm b app=web").await, "configmap/b labeled\n");
    assert_eq!(kubectl.run("annotate cm b note=x").await, "configmap/b annotated\n");
    assert_eq!(kubectl.run("get cm -l app=web -o name").await, "configmap/b\n");
    assert_eq!(kubectl.run("get cm --field-selector metadata.name=a -o name").await, "configmap/a\n");
    let table = kubectl.run("get cm --sort-by=.metadata.name").await;
    assert!(table.starts_with("NAME"), "{table}");
    assert!(table.lines().next().is_some_and(|header| header.split_whitespace().eq(["NAME", "DATA", "AGE"])), "{table}");
    assert!(kubectl.run("get cm -A --chunk-size=1").await.lines().count() >= 3);
    assert!(kubectl.run("describe cm b").await.contains("Name:         b"));
    let patched = kubectl.run(r#"patch cm b --type=json -p=[{"op":"replace","path":"/data/x","value":"4"}]"#).await;
    assert_eq!(patched, "configmap/b patched\n");
    assert_eq!(kubectl.run(r#"patch cm b -p={"data":{"z":"5"}} -o jsonpath={.data}"#).await, r#"{"x":"4","z":"5"}"#);
    kubectl.file("replace.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: b}\ndata: {only: this}\n");
    assert_eq!(kubectl.run("replace -f replace.yaml").await, "configmap/b replaced\n");
    assert_eq!(kubectl.run("delete cm b").await, "configmap \"b\" deleted\n");
    assert!(kubectl.fail("get cm b").await.contains("Error from server (NotFound): configmaps \"b\" not found"));
    assert!(kubectl.fail("get cm -n nowhere b").await.contains("not found"));
    assert!(kubectl.fail("create configmap x -n nowhere").await.contains("namespaces \"nowhere\" not found"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kubectl_shows_versions_resources_and_fields() {
    let kubectl = Program::kubectl().await;
    assert!(kubectl.run("version").await.contains("Server Version: v1.36.0+trireme-0.1.0"));
    let resources = kubectl.run("api-resources").await;
    for line in ["configmaps", "namespaces", "pods", "deployments", "leases"] {
        assert!(resources.lines().any(|text| text.starts_with(line)), "{line} is missing:\n{resources}");
    }
    assert!(kubectl.run("api-versions").await.contains("apps/v1\n"));
    assert!(kubectl.run("cluster-info").await.contains("Kubernetes control plane"));
    for output in ["plaintext", "plaintext-openapiv2"] {
        let ports = kubectl.run(&format!("explain pods.spec.containers.ports --output {output}")).await;
        assert!(ports.contains("containerPort\t<integer> -required-") && ports.contains("Number of port to expose"), "{ports}");
    }
    assert!(kubectl.run("explain pods.spec.containers").await.contains("imagePullPolicy"));
    assert!(kubectl.run("explain deployments.spec.strategy --recursive").await.contains("maxSurge"));
    let namespaces = kubectl.run("get namespaces -o name").await;
    assert_eq!(namespaces, "namespace/default\nnamespace/kube-node-lease\nnamespace/kube-public\nnamespace/kube-system\n");
    assert!(kubectl.run("get --raw /readyz?verbose").await.contains("[+]informer-sync ok"));
    assert!(kubectl.run("get --raw /metrics").await.contains("apiserver_request_total"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unknown_fields_and_bad_objects_are_refused() {
    let kubectl = Program::kubectl().await;
    kubectl.file("bad.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: b}\ndatum: {x: '1'}\n");
    assert!(kubectl.fail("create -f bad.yaml").await.contains("strict decoding error: unknown field \"datum\""));
    assert_eq!(
        kubectl.run("create -f bad.yaml --validate=ignore --dry-run=server").await,
        "configmap/b created (server dry run)\n"
    );
    let warned = kubectl.output("create -f bad.yaml --validate=warn").await;
    assert!(String::from_utf8_lossy(&warned.stderr).contains("Warning: unknown field \"datum\""));
    assert!(kubectl.fail("create configmap Bad_Name").await.contains("metadata.name: Invalid value"));
    assert!(kubectl.fail("get cm --field-selector nothing=x").await.contains("\"nothing\" is not a known field selector"));
    assert!(kubectl.fail("get nothing").await.contains("the server doesn't have a resource type \"nothing\""));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_print_changes() {
    use tokio::io::{AsyncBufReadExt, BufReader};
    let kubectl = Program::kubectl().await;
    let mut command = kubectl.command("get configmaps -w --no-headers -o name");
    let mut child = command.stdout(std::process::Stdio::piped()).spawn().expect("kubectl runs");
    let mut lines = BufReader::new(child.stdout.take().expect("its output")).lines();
    kubectl.run("create configmap w1").await;
    assert_eq!(lines.next_line().await.expect("a line"), Some("configmap/w1".to_owned()));
    kubectl.run("create configmap w2").await;
    assert_eq!(lines.next_line().await.expect("a line"), Some("configmap/w2".to_owned()));
    child.kill().await.expect("it ends");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workloads_are_listed_and_changed() {
    let kubectl = Program::kubectl().await;
    assert_eq!(kubectl.run("create namespace n").await, "namespace/n created\n");
    assert_eq!(kubectl.run("create deployment web -n n --image=nginx:1 --replicas=2").await, "deployment.apps/web created\n");
    let wide = kubectl.run("get deployments -n n -o wide").await;
    let header = "NAME READY UP-TO-DATE AVAILABLE AGE CONTAINERS IMAGES SELECTOR";
    assert!(wide.lines().next().is_some_and(|line| line.split_whitespace().eq(header.split(' '))), "{wide}");
    assert!(wide.contains("0/2") && wide.contains("nginx:1"), "{wide}");
    assert_eq!(kubectl.run("scale deployment web -n n --replicas=3").await, "deployment.apps/web scaled\n");
    assert_eq!(kubectl.run("set image deployment/web -n n nginx=nginx:2").await, "deployment.apps/web image updated\n");
    let path = "{.spec.replicas}/{.spec.template.spec.containers[0].image}/{.metadata.generation}";
    assert_eq!(kubectl.run(&format!("get deployment web -n n -o jsonpath={path}")).await, "3/nginx:2/3");
    assert!(kubectl.run("rollout pause deployment/web -n n").await.contains("paused"));
    assert!(kubectl.run("describe deployment web -n n").await.contains("Replicas:               3 desired"));
    assert_eq!(kubectl.run("run p -n n --image=busybox:1 --restart=Never --env=A=b").await, "pod/p created\n");
    let pods = kubectl.run("get pods -n n").await;
    assert!(pods.lines().nth(1).is_some_and(|line| line.starts_with("p      0/1     Pending   0")), "{pods}");
    assert!(kubectl.run("describe pod p -n n").await.contains("Status:           Pending"));
    assert_eq!(kubectl.run("create secret generic s -n n --from-literal=a=b").await, "secret/s created\n");
    assert_eq!(kubectl.run("get secret s -n n -o jsonpath={.data.a}").await, "Yg==");
    assert_eq!(kubectl.run("create serviceaccount robot -n n").await, "serviceaccount/robot created\n");
    assert_eq!(kubectl.run("expose deployment web -n n --port=80").await, "service/web exposed\n");
    assert!(kubectl.run("get all -n n").await.contains("service/web"));
    assert!(kubectl.run("get events -n n").await.is_empty());
    assert!(kubectl.run("wait --for=jsonpath={.status.phase}=Pending pod/p -n n --timeout=5s").await.contains("condition met"));
    kubectl.file("node.yaml", "apiVersion: v1\nkind: Node\nmetadata: {name: n1}\n");
    kubectl.run("create -f node.yaml").await;
    assert_eq!(kubectl.run("cordon n1").await, "node/n1 cordoned\n");
    assert_eq!(kubectl.run("taint nodes n1 k=v:NoSchedule").await, "node/n1 tainted\n");
    assert!(kubectl.run("get nodes").await.contains("SchedulingDisabled"));
    let bind = r#"create --raw /api/v1/namespaces/n/pods/p/binding -f bind.json"#;
    kubectl.file(
        "bind.json",
        r#"{"kind":"Binding","apiVersion":"v1","metadata":{"name":"p"},"target":{"kind":"Node","name":"n1"}}"#,
    );
    kubectl.run(bind).await;
    let drained = kubectl.run("drain n1 --force --grace-period=0 --timeout=20s").await;
    assert!(drained.contains("pod/p evicted") && drained.contains("node/n1 drained"), "{drained}");
    assert_eq!(kubectl.run("uncordon n1").await, "node/n1 uncordoned\n");
    assert_eq!(
        kubectl.run("delete deployment web -n n --cascade=orphan --wait=false").await,
        "deployment.apps \"web\" deleted\n"
    );
    assert!(kubectl.fail("create deployment bad -n nowhere --image=x").await.contains("namespaces \"nowhere\" not found"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_of_another_ca_is_refused() {
    let kubectl = Program::kubectl().await;
    let stranger = CertificateAuthority::new();
    let (certificate, key) = stranger.issue("admin", Some("system:masters"), &[], ExtendedKeyUsagePurpose::ClientAuth);
    kubectl.file("stranger.crt", &certificate);
    kubectl.file("stranger.key", &key);
    kubectl.run("config set-credentials s --client-certificate=stranger.crt --client-key=stranger.key").await;
    let refused = kubectl.fail("get configmaps --user=s").await;
    assert!(refused.contains("tls") || refused.contains("certificate") || refused.contains("connection"), "{refused}");
    assert_eq!(kubectl.run("get configmaps -o name").await, "", "other clients are still served");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_side_apply_takes_over_from_client_side_apply_and_reports_conflicts() {
    let kubectl = Program::kubectl().await;
    let write =
        |data: &str| kubectl.file("a.yaml", &format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: a}}\ndata: {data}\n"));
    write("{colour: red, size: big}");
    kubectl.run("apply -f a.yaml").await;
    write("{colour: green, size: big}");
    let diff = kubectl.output("diff --server-side -f a.yaml").await;
    assert!(String::from_utf8_lossy(&diff.stdout).contains("-  colour: red\n+  colour: green"), "{diff:?}");
    assert_eq!(kubectl.run("apply --server-side -f a.yaml").await, "configmap/a serverside-applied\n");

    kubectl.run(r#"patch cm a -p {"data":{"colour":"blue"}}"#).await;
    write("{colour: green}");
    let refusal = kubectl.fail("apply --server-side -f a.yaml").await;
    assert!(
        refusal.contains(r#"Apply failed with 1 conflict: conflict with "kubectl-patch" using v1: .data.colour"#),
        "{refusal}"
    );
    kubectl.run("apply --server-side --force-conflicts -f a.yaml").await;
    assert_eq!(kubectl.run("get cm a -o jsonpath={.data}").await, r#"{"colour":"green"}"#);
    assert_eq!(kubectl.run("diff --server-side -f a.yaml").await, "");
}
