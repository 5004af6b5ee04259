//! Mistakes and removals in the host that must cost a member neither its data nor its membership.

use trireme_tests::{
    cluster::{Cluster, Pods},
    kubectl::Kubectl,
};

use super::{ONE_MASTER, READY, join, set_config_map, start_host};

const DATABASE: &str = "
apiVersion: trireme.io/v1alpha1
kind: Placement
metadata: {name: database}
spec:
  objects:
    - {apiVersion: v1, kind: PersistentVolumeClaim, namespace: default}
    - {apiVersion: v1, kind: Secret, namespace: default}
    - {apiVersion: apps/v1, kind: StatefulSet, namespace: default}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Secret
metadata: {name: login}
";
const SETTINGS: &str = "
apiVersion: trireme.io/v1alpha1
kind: Placement
metadata: {name: settings}
spec: {objects: [{apiVersion: v1, kind: ConfigMap, namespace: default}]}
";

#[tokio::test]
async fn a_member_keeps_its_data_and_its_membership_through_mistakes() {
    let host = start_host().await;
    let [west, east] = &[(); 2].map(|()| host.start_another(Pods::Hollow, 1, &ONE_MASTER));
    let kubeconfig = west.kubeconfig();
    host.trireme(&["federation", "join", "west", "--member-kubeconfig", &kubeconfig.to_string_lossy(), "--labels", "coast=west"]);
    mistaken_joins_change_nothing(&host, west, east).await;
    what_has_data_outlives_its_placement(&host.kubectl(), &west.kubectl()).await;
    a_placement_can_leave_all_its_copies_behind(&host.kubectl(), &west.kubectl()).await;
}

async fn mistaken_joins_change_nothing(host: &Cluster, west: &Cluster, east: &Cluster) {
    let kubectl = host.kubectl();
    let refusal = |name: &str, member: &Cluster, more: &[&str]| {
        let kubeconfig = member.kubeconfig();
        let output = host
            .try_trireme(&[&["federation", "join", name, "--member-kubeconfig", &kubeconfig.to_string_lossy()], more].concat());
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    let members = || kubectl.line("get memberclusters --output=jsonpath={.items[*].spec}{.items[*].metadata.labels}");
    let before = members();
    let east_server = east.kubectl().line("config view --minify --output=jsonpath={.clusters[0].cluster.server}");

    assert!(refusal("west-2", west, &[]).contains("is already the member west"));
    assert!(refusal("west", east, &[]).contains("the member west is another cluster"));
    // The stored CA differs from that of the kubeconfig, as if the new URL led through a proxy.
    let show_ca = r#"--output=go-template={{index .data "ca.crt" | base64decode}}"#;
    let stored_ca = || kubectl.ok(&["get", "secret/federation-west", "--namespace=kube-system", show_ca]);
    let former_ca = stored_ca().repeat(2);
    let patch = serde_json::json!({ "stringData": { "ca.crt": former_ca } }).to_string();
    kubectl.ok(&["patch", "secret/federation-west", "--namespace=kube-system", "--patch", &patch]);
    assert!(refusal("west", west, &["--server", &east_server, "--labels", "coast=east"]).contains("keeps its former URL"));
    assert_eq!((stored_ca(), members()), (former_ca, before.clone()));
    assert!(!east.kubectl().line("get clusterrolebindings --output name").contains("trireme-federation-"));

    // A member that an earlier release has joined has no recorded id.
    kubectl.line("annotate membercluster/west trireme.io/cluster-id-");
    assert!(refusal("west-2", west, &[]).contains("is already the member west"));
    assert!(refusal("west", east, &[]).contains("the member west is another cluster"));
    join(host, "west", &west.kubeconfig());
    assert_eq!(members(), before);

    // That release could also register one cluster twice.
    let spec = kubectl.line("get membercluster/west --output=jsonpath={.spec}");
    kubectl.apply(&format!("---\napiVersion: trireme.io/v1alpha1\nkind: MemberCluster\nmetadata: {{name: twin}}\nspec: {spec}"));
    host.trireme(&["federation", "leave", "twin"]);
    assert!(west.kubectl().line("get clusterrolebindings --output name").contains("trireme-federation-"));
    kubectl.until_shows("membercluster/west", READY, "Ready").await;
}

fn stateful_set(name: &str) -> String {
    format!(
        "---\napiVersion: apps/v1\nkind: StatefulSet\nmetadata: {{name: {name}}}\n\
         spec: {{replicas: 0, persistentVolumeClaimRetentionPolicy: {{whenDeleted: Delete}}, selector: {{matchLabels: {{a: b}}}},\n  \
         template: {{metadata: {{labels: {{a: b}}}}, spec: {{containers: [{{name: c, image: none}}]}}}}}}"
    )
}

async fn what_has_data_outlives_its_placement(host: &Kubectl, member: &Kubectl) {
    const NAMES: &str = "{.items[*].metadata.name}";
    const KINDS: &str = "persistentvolumeclaims,secrets,statefulsets";
    host.apply(&(DATABASE.to_owned() + &stateful_set("db") + "\n" + &stateful_set("deleted")));
    member.until_shows(KINDS, NAMES, "data login db deleted").await;
    host.line("delete statefulset/deleted");
    member.until_shows(KINDS, NAMES, "data login db").await;
    host.line("delete placement/database");
    member.until_shows(KINDS, NAMES, "data db").await;
}

async fn a_placement_can_leave_all_its_copies_behind(host: &Kubectl, member: &Kubectl) {
    host.apply(SETTINGS);
    set_config_map(host, "kept", "red");
    member.until("get configmap/kept --ignore-not-found", |found| !found.is_empty()).await;
    host.line(r#"patch placement/settings --type merge --patch {"spec":{"keepCopies":true}}"#);
    host.line("wait --for condition=Ready placement/settings --timeout 60s");
    host.line("delete placement/settings configmap/kept");

    // When a later Placement has come and gone, the host has also dealt with the earlier ones.
    host.apply(SETTINGS);
    set_config_map(host, "later", "red");
    member.until("get configmap/later --ignore-not-found", |found| !found.is_empty()).await;
    host.line("delete placement/settings");
    member.until("get configmap/later --ignore-not-found", str::is_empty).await;
    assert_eq!(
        member.line("get configmap/kept pvc/data statefulset/db --output=jsonpath={.items[*].metadata.name}"),
        "kept data db"
    );
}
