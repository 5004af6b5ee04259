//! A program in a pod calls the API with its token through the `kubernetes` Service, also after a master has died.

use std::time::Duration;

use trireme_tests::{
    cluster::{Cluster, Pods},
    image, isolated_network,
    kubectl::Kubectl,
    wait::until,
};

const TIMEOUT: Duration = Duration::from_secs(60);
/// The pod comes right after its namespace, so it may have to wait for its account and the root CA.
const OBJECTS: &str = "
apiVersion: v1
kind: Namespace
metadata: { name: shop }
---
apiVersion: v1
kind: Pod
metadata: { name: client, namespace: shop }
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - name: main
      image: example.test/client:1
      command: [sleep, '1000000']
      securityContext: { runAsUser: 1000, readOnlyRootFilesystem: true }
";
/// Each request has a connection of its own, which may go to another master.
const REQUESTS: &str = r#"cd /var/run/secrets/kubernetes.io/serviceaccount
curl --silent --max-time 3 --http1.1 --cacert ca.crt -H "Authorization: Bearer $(cat token)" -H 'Connection: close' \
    -o /dev/null -w '%{http_code} ' \
    "https://{$KUBERNETES_SERVICE_HOST,kubernetes.default.svc}/api/v1/namespaces/$(cat namespace)/pods?limit=[1-10]""#;

async fn wait_for_responses(kubectl: &Kubectl, code: u16) {
    until(&format!("20 requests in a row get {code}"), TIMEOUT, || async {
        let output = kubectl.run(&["-n", "shop", "exec", "client", "--", "sh", "-c", REQUESTS], "");
        if output.stdout == format!("{code} ").repeat(20).as_bytes() { Ok(()) } else { Err(format!("{output:?}")) }
    })
    .await;
}

async fn wait_for_endpoints(kubectl: &Kubectl, count: usize) {
    until(&format!("the Service leads to {count} masters"), TIMEOUT, || async {
        let selected =
            ["get", "endpointslices", "-l", "kubernetes.io/service-name=kubernetes", "-o", "jsonpath={..addresses[*]}"];
        let addresses = String::from_utf8_lossy(&kubectl.run(&selected, "").stdout).into_owned();
        if addresses.split_whitespace().count() == count { Ok(()) } else { Err(addresses) }
    })
    .await;
}

// This test has one thread, so all its work is in the new network.
#[tokio::test]
async fn a_pod_calls_the_api_with_its_token_also_after_a_master_died() {
    isolated_network::enter();
    let cluster = Cluster::start(Pods::Real, 1);
    let curl = image::programs_layer(&[("/usr/bin/curl", "usr/bin/curl")]);
    // As in most images, the path of the token leads through a link.
    let curl = curl.dir("run", 0o755).and_then(|layer| layer.symbolic_link("var/run", "/run")?.finish()).expect("a layer");
    image::load_built(&cluster, "example.test/client:1", &image::busybox().layer(curl));
    let kubectl = cluster.kubectl();
    kubectl.ok_with_input(&["apply", "-f", "-"], OBJECTS);
    kubectl.ok(&["-n", "shop", "wait", "--for=condition=Ready", "--timeout=60s", "pod/client"]);
    wait_for_endpoints(&kubectl, 3).await;
    wait_for_responses(&kubectl, 403).await;
    kubectl.ok(&["-n", "shop", "create", "rolebinding", "view", "--clusterrole=view", "--serviceaccount=shop:default"]);
    wait_for_responses(&kubectl, 200).await;

    let leader = cluster.leader().await;
    let token = kubectl.context(&leader).ok(&["-n", "shop", "create", "token", "default", "--duration=10m"]);
    cluster.trireme(&["kill", &leader]);
    wait_for_endpoints(&kubectl, 2).await;
    wait_for_responses(&kubectl, 200).await;
    let review = format!("apiVersion: authentication.k8s.io/v1\nkind: TokenReview\nspec:\n  token: {token}");
    let user = kubectl.ok_with_input(&["create", "-f", "-", "-o", "jsonpath={.status.user.username}"], &review);
    assert_eq!(user, "system:serviceaccount:shop:default", "the token of the dead master is still valid");

    kubectl.ok(&["-n", "shop", "delete", "serviceaccount", "default"]);
    wait_for_responses(&kubectl, 401).await;
}
