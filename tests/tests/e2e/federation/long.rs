//! Kubernetes itself as a member, and many members with many objects.

use std::time::Duration;

use futures::{StreamExt, future::join_all};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{
    Api,
    api::{Patch, PatchParams, WatchEvent, WatchParams},
};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};
use trireme_tests::{cluster::Pods, isolated_network, kubectl::WAIT_TIMEOUT, pods};

use super::{
    ONE_MASTER, PLACEMENT, READY, REPLICAS, SERVICE, SETTINGS, join, kubernetes::Kubernetes, set_config_map, start_host, versions,
};

const WIDGETS: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
";
const SHOP: &str = "
apiVersion: trireme.io/v1alpha1
kind: Placement
metadata: {name: shop}
spec:
  objects:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, name: widgets.example.com}
    - {apiVersion: example.com/v1, kind: Widget, namespace: shop}
    - {apiVersion: batch/v1, kind: Job, namespace: shop}
    - {apiVersion: v1, kind: Secret, namespace: shop}
  replicas: ByWeight
  weights: {real: 3}
---
apiVersion: example.com/v1
kind: Widget
metadata: {name: w, namespace: shop}
spec: {replicas: 8, extra: here}
";
const BY_ROOM: &str = "
apiVersion: trireme.io/v1alpha1
kind: Placement
metadata: {name: roomy}
spec: {objects: [{apiVersion: apps/v1, kind: Deployment, namespace: default, name: roomy}], replicas: ByFreeRoom}
";

#[tokio::test]
#[ignore = "needs root and Kubernetes"]
async fn kubernetes_is_a_member_like_any_other() {
    isolated_network::enter();
    let host = start_host().await;
    let own = host.start_another(Pods::Hollow, 1, &ONE_MASTER);
    let plane = Kubernetes::start().await;
    let (kubectl, real) = (host.kubectl(), plane.kubectl());
    join(&host, "own", &own.kubeconfig());
    join(&host, "real", &plane.kubeconfig());

    // It has no nodes, so its pods stay pending.
    kubectl.apply(PLACEMENT);
    kubectl.apply(&pods::web(8, "1").to_string());
    kubectl.apply(SERVICE);
    real.until_shows("deployment/web", "{.status.replicas}", "4").await;
    kubectl.until_shows("deployment/web", "{.status.readyReplicas}/{.status.replicas}", "4/8").await;
    real.until("get serviceimport/web --output=jsonpath={.spec.ips[0]}", |address| address.starts_with("10.200.0.")).await;

    // These pods run in the host until they are placed.
    kubectl.line("create deployment roomy --image none --replicas 6");
    kubectl.until_shows("deployment/roomy", REPLICAS, "6/6").await;
    kubectl.apply(BY_ROOM);
    own.kubectl().until_shows("deployment/roomy", REPLICAS, "6/6").await;
    kubectl.until("get pods --output name", str::is_empty).await;
    assert_eq!(real.line("get pods --selector app=roomy --output name"), "");
    for (division, share) in [("ByWeight", "3"), ("ByFreeRoom", "0")] {
        kubectl.line(&format!(r#"patch placement/roomy --type merge --patch {{"spec":{{"replicas":"{division}"}}}}"#));
        real.until_shows("deployment/roomy", "{.spec.replicas}", share).await;
    }

    kubectl.line("create namespace shop");
    kubectl.apply(WIDGETS);
    kubectl.line("wait --for condition=Established crd/widgets.example.com");
    kubectl.apply(SHOP);
    kubectl.until_shows("placement/shop", "{.status.objects}", "2").await;
    kubectl.line("create job once --namespace shop --image none");
    kubectl.line("create secret generic key --namespace shop --from-literal key=value");
    real.until_shows("widget/w --namespace shop", "{.spec.replicas}{.spec.extra}", "6here").await;
    real.until_shows("job/once --namespace shop", "{.status.active}", "1").await;
    real.until_shows("secret/key --namespace shop", "{.data.key}", "dmFsdWU=").await;
    real.line(r#"patch widget/w --namespace shop --subresource status --type merge --patch {"status":{"readyReplicas":5}}"#);
    kubectl.until_shows("widget/w --namespace shop", "{.status.readyReplicas}", "5").await;
    kubectl.line(r#"patch widget/w --namespace shop --type merge --patch {"spec":{"extra":null}}"#);
    real.until_shows("widget/w --namespace shop", "{.spec.replicas}{.spec.extra}", "6").await;
    kubectl.line("delete job/once --namespace shop");
    real.until("get jobs,pods --namespace shop --output name", str::is_empty).await;

    // Its defaults and its controllers start no fight over the copies.
    kubectl.until_shows("placements", "{.items[*].status.conditions[0].reason}", "Placed Placed Placed").await;
    let copies = || versions(&real, "deployments,services,secrets,widgets,serviceimports,serviceexports,endpointslices");
    let before = copies();
    sleep(Duration::from_secs(5)).await;
    assert_eq!(copies(), before);

    host.trireme(&["federation", "leave", "real"]);
    real.until("get clusterrolebindings,serviceaccounts --namespace kube-system", |all| !all.contains("trireme")).await;
    own.kubectl().until_shows("deployment/web", REPLICAS, "8/8").await;
    assert_eq!(real.line("get deployment/web --output=jsonpath={.spec.replicas}"), "4");
    drop(plane);

    let other = host.start_another(Pods::Hollow, 1, &ONE_MASTER);
    join(&host, "other", &other.kubeconfig());
    own.kubectl().until_shows("deployment/web", REPLICAS, "4/4").await;
    other.trireme(&["kill", "master-1"]);
    let lost = Instant::now();
    own.kubectl().until_shows("deployment/web", REPLICAS, "8/8").await;
    println!("a member is lost → its share runs in the other: {:.1?}", lost.elapsed());
}

#[tokio::test]
#[ignore = "starts eleven clusters"]
async fn a_change_reaches_ten_members_with_1000_objects_and_then_nothing_is_written() {
    let host = start_host().await;
    let kubectl = host.kubectl();
    let members: Vec<_> = (0..10).map(|_| host.start_another(Pods::Hollow, 1, &ONE_MASTER)).collect();
    for (member, name) in members.iter().zip('a'..) {
        join(&host, &name.to_string(), &member.kubeconfig());
    }
    kubectl.apply(SETTINGS);
    set_config_map(&kubectl, "changing", "red");
    let other = |number| json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": format!("c{number}"), "labels": { "placed": "yes" } }, "data": { "color": "x".repeat(500) } });
    let others = json!({ "apiVersion": "v1", "kind": "List", "items": (1..1000).map(other).collect::<Vec<_>>() });
    kubectl.ok_with_input(&["create", "--validate=false", "--filename", "-"], &others.to_string());
    kubectl.until_shows("placement/settings", &format!("{READY}{{.status.objects}}"), "Placed1000").await;

    let mut watches = Vec::new();
    for member in &members {
        let copies: Api<ConfigMap> = Api::default_namespaced(member.client("trireme").await);
        let version = copies.get("changing").await.unwrap().metadata.resource_version.unwrap();
        let only_it = WatchParams::default().fields("metadata.name=changing").disable_bookmarks();
        watches.push(copies.watch(&only_it, &version).await.unwrap().boxed());
    }
    let sources: Api<ConfigMap> = Api::default_namespaced(host.client("trireme").await);
    let mut times = Vec::new();
    for round in 0..20 {
        let start = Instant::now();
        let change = Patch::Merge(json!({ "data": { "color": round.to_string() } }));
        sources.patch("changing", &PatchParams::default(), &change).await.unwrap();
        // The first change of a copy takes two writes.
        let arrivals = watches.iter_mut().map(async |watch| {
            loop {
                let Some(Ok(WatchEvent::Modified(copy))) = watch.next().await else { panic!("the watch has ended") };
                if copy.data.unwrap()["color"] == round.to_string() {
                    return;
                }
            }
        });
        timeout(WAIT_TIMEOUT, join_all(arrivals)).await.unwrap();
        times.push(start.elapsed());
        sleep(Duration::from_millis(200)).await;
    }
    times.sort();
    println!("a change → all ten members have it: median {:.1?}, at most {:.1?}", times[10], times[19]);

    kubectl.until_shows("placement/settings", READY, "Placed").await;
    let all = || {
        (
            versions(&kubectl, "placements,memberclusters"),
            members.iter().map(|it| versions(&it.kubectl(), "configmaps")).collect::<Vec<_>>(),
        )
    };
    let before = all();
    sleep(Duration::from_secs(10)).await;
    assert!(all() == before);
}
