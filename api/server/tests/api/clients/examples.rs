//! The programs in `examples/` do what their README says. The server has no controllers, so only they act.

use std::process::Stdio;

use rcgen::ExtendedKeyUsagePurpose;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::{
    aggregation,
    support::{CertificateAuthority, program::Program},
};

#[tokio::test]
async fn secrets_with_short_passwords_are_deleted() {
    let kubectl = Program::kubectl().await;
    kubectl.run("create secret generic elsewhere -n kube-public --from-literal=password=1").await;
    for (name, entry) in [("a", "password=0123456789"), ("b", "token=1"), ("c", "password=012345678")] {
        kubectl.run(&format!("create secret generic {name} --from-literal={entry}")).await;
    }
    let _running = kubectl.python().spawn("examples/weak_secrets.py default");
    kubectl.wait_for("get secrets -A -o jsonpath={..metadata.name}", "a b elsewhere").await;
    kubectl.run(r#"patch secret a -p={"stringData":{"password":"short"}}"#).await;
    kubectl.wait_for("get secrets -A -o jsonpath={..metadata.name}", "b elsewhere").await;
}

#[tokio::test]
async fn the_scheduler_binds_only_its_own_pods_to_usable_nodes() {
    let kubectl = Program::kubectl().await;
    let nodes = [("usable", "True", false), ("down", "False", false), ("cordoned", "True", true)].map(|(name, ready, cordoned)| {
        let status = json!({ "conditions": [{ "type": "Ready", "status": ready }] });
        json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": name }, "spec": { "unschedulable": cordoned }, "status": status })
    });
    let pods = [("a", "default-scheduler"), ("b", "random"), ("c", "random"), ("d", "random")].map(|(name, scheduler)| {
        let spec = json!({ "schedulerName": scheduler, "containers": [{ "name": "c", "image": "i" }] });
        json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name }, "spec": spec })
    });
    kubectl.file("objects.json", &nodes.iter().chain(&pods).map(ToString::to_string).collect::<String>());
    let _running = kubectl.python().spawn("examples/scheduler.py");
    kubectl.run("create -f objects.json").await;
    kubectl.wait_for("get pods --field-selector spec.nodeName=usable -o jsonpath={..metadata.name}", "b c d").await;
}

#[tokio::test]
async fn a_crontab_gets_a_pod_when_it_is_due() {
    let kubectl = Program::kubectl().await;
    kubectl.define("crontab").await;
    kubectl.file(
        "never.yaml",
        "apiVersion: example.com/v1\nkind: CronTab\nmetadata: {name: february}\nspec: {schedule: '*/1 * 30,31 2 *', image: i}",
    );
    let _running = kubectl.python().spawn("examples/crontab/crontab.py");
    kubectl.run("create -f never.yaml -f examples/crontab/hello.yaml").await;
    // A pod for 30 February would be created first, and listed first.
    kubectl
        .wait_for("get pods -o jsonpath={.items[0]..ownerReferences[0].name}{.items[0]..command}", r#"hello["echo","hello"]"#)
        .await;
    assert!(kubectl.fail(r#"patch crontab hello --type=merge -p={"spec":{"schedule":"daily"}}"#).await.contains("should match"));
}

#[tokio::test]
async fn the_operator_follows_a_website_from_creation_to_deletion() {
    let kubectl = Program::kubectl().await;
    kubectl.define("operator").await;
    let mut operator = kubectl.python().spawn("examples/operator/websites.py");
    kubectl.file("blog.yaml", "apiVersion: example.com/v1\nkind: Website\nmetadata: {name: blog}\nspec: {html: news}");
    kubectl.run("apply -f blog.yaml -f examples/operator/shop.yaml").await;
    kubectl.wait_for("get websites -o jsonpath={..status.url}", "http://blog-site.default http://shop-site.default").await;
    let uid = kubectl.run("get website shop -o jsonpath={.metadata.uid}").await;
    let owners = kubectl.run("get configmap,service,deployment shop-site -o jsonpath={..ownerReferences[0].uid}").await;
    assert_eq!(owners, format!("{uid} {uid} {uid}"));

    kubectl.run("scale website shop --replicas=3").await;
    kubectl.wait_for("get website shop -o jsonpath={.status.observedGeneration}", "2").await;
    assert_eq!(kubectl.run("get deployment shop-site -o jsonpath={.spec.replicas}").await, "3");
    let versions = "get websites,deployments,services,configmaps -o jsonpath={.items[*].metadata.resourceVersion}";
    assert_eq!(kubectl.run(versions).await, kubectl.run(versions).await, "applying the same again changes nothing");

    operator.kill().await.unwrap();
    kubectl.run("delete website shop --wait=false").await;
    assert_eq!(kubectl.run("get website shop -o jsonpath={.metadata.finalizers[*]}").await, "example.com/directory");
    let _restarted = kubectl.python().spawn("examples/operator/websites.py");
    kubectl.wait_for("get websites -o name", "website.example.com/blog\n").await;
    assert_eq!(
        kubectl.run("get configmap website-directory -o jsonpath={.data}").await,
        r#"{"blog":"http://blog-site.default"}"#
    );
}

#[tokio::test]
async fn an_operator_on_kopf_registers_and_answers_both_kinds_of_webhook() {
    let kubectl = Program::kubectl().await;
    kubectl.define("operator").await;
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    kubectl.file("tls.crt", &own.cert.pem());
    kubectl.file("tls.key", &own.signing_key.serialize_pem());
    let _running = kubectl.python().spawn("-m kopf run --standalone --all-namespaces examples/webhooks/website_rules.py");
    let hooks = "get mutatingwebhookconfigurations,validatingwebhookconfigurations -o jsonpath={..rules[0].resources[0]}";
    kubectl.wait_for(hooks, "websites websites").await;

    kubectl
        .file("blog.yaml", "apiVersion: example.com/v1\nkind: Website\nmetadata: {name: blog}\nspec: {html: news, replicas: 1}");
    let created = kubectl.output("create -f blog.yaml -o jsonpath={.metadata.annotations}").await;
    assert_eq!(String::from_utf8_lossy(&created.stderr), "Warning: one replica does not survive the loss of a zone\n");
    assert_eq!(String::from_utf8_lossy(&created.stdout), r#"{"example.com/author":"admin"}"#);
    kubectl.wait_for("get websites -l example.com/welcomed=blog -o name", "website.example.com/blog\n").await;
    let refusal = kubectl.fail(r#"patch website blog --type=merge -p={"spec":{"replicas":6}}"#).await;
    assert!(refusal.contains("denied the request: at most 5 replicas"), "{refusal}");
}

#[tokio::test]
async fn the_aggregated_server_greets_the_caller() {
    let ca = CertificateAuthority::new();
    let server = aggregation::cluster(&ca).await;
    server
        .until("/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication", |map| map["kind"] == "ConfigMap")
        .await;
    let kubectl = Program::kubectl_for(server, &ca).await;
    kubectl.run("create serviceaccount greetings").await;
    kubectl.run("apply --dry-run=server -f examples/aggregated/greetings.yaml").await;
    aggregation::register(&kubectl.server, "v1.hello.example.com", &ca).await;
    let (certificate, key) = ca.issue("greetings", None, &["s.default.svc"], ExtendedKeyUsagePurpose::ServerAuth);
    kubectl.file("tls.crt", &certificate);
    kubectl.file("tls.key", &key);
    let lines_of = |program: &Program, arguments: &str| {
        let mut running = program.command(arguments).stdout(Stdio::piped()).spawn().unwrap();
        (BufReader::new(running.stdout.take().unwrap()).lines(), running)
    };
    let (mut output, _running) = lines_of(&kubectl.python(), "examples/aggregated/greetings.py 127.0.0.1:0 tls.crt tls.key");
    aggregation::add_endpoint(&kubectl.server, output.next_line().await.unwrap().expect("a port").parse().unwrap()).await;

    kubectl.run("wait apiservice/v1.hello.example.com --for=condition=Available").await;
    kubectl.wait_for("get greeting you -o jsonpath={.text}", "Hello, admin!").await;
    let (mut events, _watching) = lines_of(&kubectl, "get --raw /apis/hello.example.com/v1/greetings?watch=true");
    for expected in ["ADDED", "MODIFIED"] {
        assert!(events.next_line().await.unwrap().expect("an event").contains(expected));
    }
}
