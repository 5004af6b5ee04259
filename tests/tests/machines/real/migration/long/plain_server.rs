//! etcd and kube-apiserver as plain processes, with keys like those of k3s: unusual objects, bad input, interruptions and size.

use std::fs;

use futures::{StreamExt, stream};
use serde_json::{Value, json};
use tokio::time::Instant;
use trireme_controlloop::client::kubeconfig;

use super::{
    kubeadm::{as_user, copy_files, programs},
    objects::Objects,
};
use crate::real::{
    lab::{Host, Lab, join_line, succeeds},
    stop_service, until_succeeds,
    user::{Writes, kubectl, try_kubectl, until_prints},
};

const STOP: &str = "pkill -KILL --exact kube-apiserver; pkill --exact etcd";
const IMPORT: &str = "trireme migrate import --zone a --kubeconfig kubeconfig --pki-dir tls";
const WHO_AM_I: &str = "auth whoami --output jsonpath={.status.userInfo.username}";

fn import() -> String {
    format!("{IMPORT} --stop-command '{STOP}'")
}

fn create(lab: &Lab) -> Host<'_> {
    copy_files(lab);
    succeeds(&mut lab.shell(". files/create-k3s-keys.sh"));
    let m1 = lab.machine(1);
    start_api_server(&m1, "");
    m1
}

fn start_api_server(host: &Host, variables: &str) {
    succeeds(host.command(&format!("{variables}\n. files/start-api-server.sh")).env("KUBERNETES", programs("kubernetes")));
}

/// A token from before Kubernetes 1.16, which names no key. The cluster's former key has signed it.
fn create_legacy_token(lab: &Lab) -> String {
    let claims = json!({
        "iss": "kubernetes/serviceaccount", "sub": "system:serviceaccount:default:robot",
        "kubernetes.io/serviceaccount/namespace": "default", "kubernetes.io/serviceaccount/secret.name": "robot-token",
        "kubernetes.io/serviceaccount/service-account.name": "robot",
        "kubernetes.io/serviceaccount/service-account.uid": kubectl(lab, "get serviceaccount robot -o jsonpath={.metadata.uid}"),
    });
    let script = format!(
        r#"encode() {{ basenc --base64url --wrap 0 | tr -d =; }}
        signed=$(printf '{{"alg":"RS256"}}' | encode).$(printf '{claims}' | encode)
        echo $signed.$(printf %s $signed | openssl dgst -sha256 -sign tls/former.key | encode)"#
    );
    let token = as_user(lab, &script);
    kubectl(lab, &format!(r#"patch secret robot-token --patch '{{"stringData": {{"token": "{token}"}}}}'"#));
    token
}

fn user_of(lab: &Lab, token: &str) -> String {
    let connection = "--kubeconfig /dev/null --server https://192.0.2.11:6443 --certificate-authority tls/server-ca.crt";
    as_user(lab, &format!("kubectl {connection} --token {token} {WHO_AM_I}"))
}

#[tokio::test]
#[ignore = "needs root"]
async fn unusual_objects_and_old_tokens_survive_both_ways() {
    let lab = Lab::enter();
    let m1 = create(&lab);
    kubectl(&lab, "apply --filename files/unusual-objects.yaml");
    as_user(&lab, "echo 'apiVersion: example.test/v1\nkind: Service\nmetadata: {name: big}\ncount: 9007199254740993' > big.yaml");
    until_succeeds(&m1, "kubectl --kubeconfig kubeconfig create --filename big.yaml").await;
    kubectl(&lab, "delete --wait=false namespace leaving");
    kubectl(&lab, "delete --wait=false --namespace leaving configmap held");
    let mut tokens = vec![create_legacy_token(&lab), kubectl(&lab, "create token robot")];
    let report: Value = serde_json::from_str(&m1.run("trireme migrate check --kubeconfig kubeconfig --output json")).unwrap();
    let objects: Vec<&Value> = report["findings"].as_array().unwrap().iter().map(|finding| &finding["object"]).collect();
    assert_eq!(objects, ["Ingress default/shop", "kube-apiserver"], "{report:#}");

    let on_kubernetes = Objects::read(&lab);
    // No controller has seen these objects yet, and these would complete them.
    let controllers = "horizontal-pod-autoscaler,namespace-controller,\
                       replication-controller,serviceaccount-token-controller,service-cidr-controller";
    m1.run(&format!("{} --set disable={controllers}", import()));
    assert!(m1.run("grep ^disable /etc/trireme/master.yaml").contains("dns,gateway"));
    on_kubernetes.assert_all_are_in(&Objects::read(&lab));
    tokens.push(kubectl(&lab, "create token robot"));
    for token in &tokens {
        assert_eq!(user_of(&lab, token), "system:serviceaccount:default:robot");
    }
    assert!(m1.run("openssl x509 -noout -text -in /etc/trireme/pki/api.crt").contains("DNS:api.example.test"));
    for (flags, problem) in [("--clusterip 10.43.0.77", "already allocated"), ("--node-port 30077", "already allocated")] {
        let kind = if flags.contains("node-port") { "nodeport" } else { "clusterip" };
        assert!(try_kubectl(&lab, &format!("create service {kind} second --tcp 80 {flags}")).unwrap_err().contains(problem));
    }
    assert!(m1.refused(&import()).contains("this machine is in a Trireme cluster"));

    // The way back for an etcd with several members, from a backup.
    let on_trireme = Objects::read(&lab);
    m1.run("trireme snapshot save backup; trireme migrate export --snapshot backup --etcd-snapshot etcd.db; trireme reset");
    let new_etcd = programs("kubelet");
    m1.run(&format!("rm -r /var/lib/etcd; {}/etcdutl snapshot restore etcd.db --data-dir /var/lib/etcd", new_etcd.display()));
    start_api_server(&m1, &format!("ETCD={}/etcd", new_etcd.display()));
    on_trireme.assert_all_are_in(&Objects::read(&lab));
    for token in &tokens {
        assert_eq!(user_of(&lab, token), "system:serviceaccount:default:robot");
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn an_import_that_fails_or_is_killed_loses_nothing_and_can_be_repeated() {
    let lab = Lab::enter();
    let m1 = create(&lab);
    let m2 = lab.machine(2);
    kubectl(&lab, "apply --filename files/unusual-objects.yaml");
    until_succeeds(&m1, "echo '---\n{apiVersion: example.test/v1, kind: Service, metadata: {name: a}}' | kubectl --kubeconfig kubeconfig create -f -")
        .await;
    let state = || m1.state().lines().filter(|line| !line.starts_with("var/lib/etcd")).collect::<Vec<_>>().join("\n");
    let untouched = state();
    let refused = |flags: &str| m1.refused(&format!("{} {flags} > /dev/null", import()));
    assert!(m2.refused(&import()).contains("is at 192.0.2.11:6443; run this command on its machine"));
    assert!(m1.refused(IMPORT).contains("--stop-command"));
    as_user(&lab, "cp -r tls other; cp tls/former.key other/server-ca.key");
    assert!(m1.refused(&import().replace("--pki-dir tls", "--pki-dir other")).contains("other/server-ca.key"));
    assert!(refused("--set service-cidr=10.9.0.0/16").contains("the Service kubernetes has 10.43.0.1"));
    assert!(refused("--set audit-policy-file=/missing --set audit-log-path=/run/log").contains("/missing"));
    assert!(refused("--set store-size-limit=1").contains("--set: store-size-limit: invalid value"));
    as_user(&lab, "head -c 900000 /dev/urandom > large; kubectl create configmap large --from-file large");
    assert!(refused("--set store-size-limit=1Mi").contains("exceed the store's limit of 1 MiB"));
    assert!(
        refused("--set runtime-config=autoscaling/v1=false,autoscaling/v2=false").contains("HorizontalPodAutoscaler default/old")
    );

    // The object is stored as v1, and the conversion webhook is down.
    let store_as_v2 = |is_v2: bool| {
        let set = |position: usize, value: bool| json!({ "op": "add", "path": format!("/spec/versions/{position}/storage"), "value": value });
        kubectl(
            &lab,
            &format!("patch crd services.example.test --type json --patch '{}'", json!([set(0, !is_v2), set(1, is_v2)])),
        );
    };
    store_as_v2(true);
    assert!(refused("").contains("cannot read services.example.test"));
    assert!(m1.refused("trireme migrate check --kubeconfig kubeconfig > report").contains("1 of its findings"));
    assert!(fs::read_to_string(lab.path("report")).unwrap().contains("conversion webhook"));
    store_as_v2(false);
    until_succeeds(&m1, "trireme migrate check --kubeconfig kubeconfig").await;
    assert_eq!(state(), untouched);

    let mut writes = Writes::default();
    writes.during(&lab, || {
        let is_blocked = "nft list table inet trireme-import > /dev/null 2>&1";
        m1.run(&format!("{} & until {is_blocked}; do :; done; kill -KILL $!; while {is_blocked}; do sleep 0.1; done", import()));
        assert!(m1.refused("trireme init --zone a").contains("`trireme migrate import` was interrupted"));
        kubectl(&lab, "create configmap after-the-first-attempt");
        // The copy is complete, but the old server takes another write after a reboot has removed the block.
        assert!(m1.refused(&format!("{IMPORT} --stop-command false > /dev/null")).contains("run this command again"));
        m1.run("nft delete table inet trireme-import");
        kubectl(&lab, "create configmap after-the-second-attempt");
        m1.run(&format!(
            "{IMPORT} --stop-command '[ -e killed ] || {{ touch killed; kill -KILL $PPID; exit; }}; {STOP}' || true"
        ));
        assert!(m1.run(&import()).contains("Finishing the import"));
    });
    writes.assert_none_is_lost(&lab);
    kubectl(&lab, "get configmaps after-the-first-attempt after-the-second-attempt");

    // The old data are still there.
    m1.run("trireme reset");
    start_api_server(&m1, "");
    kubectl(&lab, "get configmaps after-the-second-attempt");
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_master_shares_the_name_of_a_kubelet_until_it_takes_the_node_over() {
    let lab = Lab::enter();
    let m1 = create(&lab);
    let m2 = lab.machine(2);
    for host in [&m1, &m2] {
        let status = json!({ "nodeInfo": { "kubeletVersion": "v1.34.3" }, "addresses": [{ "type": "InternalIP", "address": host.address }] });
        let node = json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": format!("{}.example.test", host.name) }, "status": status });
        as_user(&lab, &format!("echo '{node}' | kubectl create --filename -"));
    }
    let uids = "get nodes --output jsonpath={..uid}";
    let before = kubectl(&lab, uids);
    let printed = m1.run(&import());
    assert!(printed.contains("m1.example.test at 192.0.2.11 is ready"), "{printed}");

    let join = format!("{} --role master --name m2.example.test", join_line(&printed, "b"));
    m2.run(&format!("{join}; trireme reset; {join}"));
    m1.run("trireme node remove m2.example.test");
    assert_eq!(kubectl(&lab, "get nodes --output jsonpath={..unschedulable}"), "");

    assert!(m1.refused("trireme configure --role both > /dev/null").contains("kubectl drain m1.example.test"));
    kubectl(&lab, "cordon m1.example.test");
    let network = json!({ "cniVersion": "1.0.0", "name": "pods", "plugins": [{ "type": "ptp" }] });
    m1.run(&format!(
        "mkdir -p /etc/cni/net.d; echo '{network}' > /etc/cni/net.d/10-pods.conflist; trireme configure --role both"
    ));
    assert!(kubectl(&lab, "get node m1.example.test").contains("+trireme"));
    assert_eq!(kubectl(&lab, uids), before);

    // A node agent cannot avoid its removal by posing as a kubelet.
    let m3 = lab.machine(3);
    m3.run(&format!("{} --role node", join_line(&printed, "c")));
    stop_service(&m3, "node");
    kubectl(&lab, r#"patch node m3 --subresource status --patch '{"status": {"nodeInfo": {"kubeletVersion": "v1.34.3"}}}'"#);
    m1.run("trireme node remove m3 --force");
    assert_eq!(kubectl(&lab, uids), before);

    // The imported CAs can be replaced when no kubelet depends on them.
    assert!(m1.refused("trireme rotate-authority").contains("m2.example.test"));
    kubectl(&lab, "delete node m2.example.test");
    m1.run("trireme certs renew; trireme rotate-authority; trireme rotate-authority --finish");
    m1.run("kubectl --kubeconfig /etc/trireme/admin.kubeconfig get nodes");
    assert!(try_kubectl(&lab, uids).unwrap_err().contains("certificate"));
}

/// Half of the objects are pods, as in most clusters.
fn sample_object(number: usize) -> (&'static str, Value) {
    let metadata =
        json!({ "name": format!("object-{number}"), "labels": { "app": "shop", "shard": format!("s{}", number % 100) } });
    let variables: Vec<Value> =
        (0..10).map(|index| json!({ "name": format!("SETTING_{index}"), "value": "some value" })).collect();
    let container = json!({ "name": "shop", "image": "shop:1", "env": variables, "resources": { "requests": { "cpu": "10m" } } });
    let pod = json!({ "schedulerName": "none", "containers": [container] });
    let template = json!({ "metadata": { "labels": { "app": "none" } }, "spec": pod });
    let text = json!({ "settings": format!("line {number}\n").repeat(100) });
    match number % 10 {
        0..5 => ("/api/v1/namespaces/default/pods", json!({ "metadata": metadata, "spec": pod })),
        5..7 => ("/api/v1/namespaces/default/configmaps", json!({ "metadata": metadata, "data": text })),
        7..9 => ("/api/v1/namespaces/default/secrets", json!({ "metadata": metadata, "stringData": text })),
        _ => {
            let spec = json!({ "replicas": 0, "selector": { "matchLabels": { "app": "none" } }, "template": template });
            ("/apis/apps/v1/namespaces/default/replicasets", json!({ "metadata": metadata, "spec": spec }))
        }
    }
}

/// Also prints the times for docs/performance.md. The peer is a client that only lists the same objects.
#[tokio::test]
#[ignore = "needs root"]
async fn a_hundred_thousand_objects_move_both_ways() {
    const NAMES: &str = "get pods,configmaps,secrets,replicasets --selector app=shop --no-headers --request-timeout 5m | wc -l";
    let lab = Lab::enter();
    let m1 = create(&lab);
    kubectl(&lab, "create serviceaccount default");
    let client = &kubeconfig::connect(&kubeconfig::load(&lab.path("kubeconfig"), None).await.unwrap()).unwrap();
    for numbers in [0..10_000, 10_000..100_000] {
        let count = numbers.end;
        let create_object = async |number| {
            let (path, object) = sample_object(number);
            let request =
                http::Request::post(path).header("content-type", "application/json").body(object.to_string().into_bytes());
            client.request_text(request.unwrap()).await.unwrap();
        };
        stream::iter(numbers).for_each_concurrent(32, create_object).await;
        let started = Instant::now();
        assert_eq!(kubectl(&lab, NAMES), count.to_string());
        let listing = started.elapsed();
        let started = Instant::now();
        let printed = m1.run(&import());
        let pause = printed.lines().find(|line| line.contains("has paused")).unwrap();
        eprintln!(
            "{count} objects: kubectl lists them in {listing:.1?}, and the import takes {:.1?}. {pause}",
            started.elapsed()
        );
        assert_eq!(kubectl(&lab, NAMES), count.to_string());

        let started = Instant::now();
        m1.run("rm -r /var/lib/etcd; trireme migrate export --etcd-data-dir /var/lib/etcd");
        eprintln!("The export takes {:.1?}.", started.elapsed());
        m1.run("trireme reset; rm -r /var/lib/trireme-snapshots");
        start_api_server(&m1, "");
        until_prints(&lab, NAMES, &count.to_string()).await;
    }
}
