//! `trireme configure`, and machines that leave.

use std::fs;

use super::{four_machines, listed, until_healthy};
use crate::real::{
    lab::{Lab, join_line},
    until_succeeds,
    user::{Writes, containers, kubectl, load_image, run_pod, try_kubectl, until_prints, use_master},
};

const CONTROL_PLANE: &str = "get nodes -l node-role.kubernetes.io/control-plane -o jsonpath={.items[*].metadata.name}";
const MAX_PODS: &str = "get nodes -o jsonpath={..capacity.pods}";
const POD_WITH_CLAIM: &str = "
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 400Mi}}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: writer}, spec: {
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}],
  containers: [{name: main, image: 'app:1', command: [sleep, '4242'], volumeMounts: [{name: data, mountPath: /data}]}]}}";

#[tokio::test]
#[ignore = "needs root"]
async fn names_the_virtual_ip_zones_and_settings_change_while_pods_run() {
    let lab = Lab::with_systemd();
    let [m1, m2, m3, mut m4] = four_machines(&lab, "--shared-address 192.0.2.100");
    run_pod(&lab, "one", "m2").await;
    let before = containers(&lab);
    let mut writes = Writes::default();

    let with_name = "--tls-server-name k8s.example.com get namespace default";
    assert!(try_kubectl(&lab, with_name).unwrap_err().contains("not k8s.example.com"));
    assert!(m1.run("trireme kubeconfig --server https://k8s.example.com 2>&1 >/dev/null").contains("--api-name k8s.example.com"));
    assert!(m1.refused("trireme init --zone a --api-name k8s.example.com").contains("trireme configure --api-name"));
    writes.during(&lab, || m1.run("trireme configure --api-name k8s.example.com"));
    for master in [&m1, &m2, &m3] {
        kubectl(&lab, &format!("--server https://{}:6443 {with_name}", master.address));
    }

    m4.power_off();
    assert!(m1.refused("trireme configure --set event-ttl=2h").contains("--cluster"));
    assert!(m1.refused("trireme configure --cluster --set max-pods=many").contains("nothing was changed"));
    let printed = writes.during(&lab, || m1.run("trireme configure --cluster --set max-pods=77 --set event-ttl=2h"));
    assert!(printed.contains("Skipping m4"), "{printed}");
    m4.power_on();
    until_prints(&lab, MAX_PODS, "77 77 77 77").await;
    let m5 = lab.machine(5);
    m5.run(&join_line(&m2.run("trireme token"), "c"));
    assert_eq!(kubectl(&lab, MAX_PODS), "77 77 77 77 77");

    // The master starts with this setting, and then stops.
    assert!(m3.refused("trireme configure --set scheduler-config=/missing").contains("rolled back"));
    writes.during(&lab, || m2.run("trireme configure --zone d"));
    until_prints(&lab, "get nodes -l topology.kubernetes.io/zone=d -o name", "node/m2").await;
    assert_eq!(writes.failures, Vec::<String>::new());

    assert!(m1.refused("trireme configure --shared-address 192.0.2.14").contains("choose an unused one"));
    m1.run("trireme configure --shared-address 192.0.2.101");
    fs::write(lab.path("kubeconfig"), m1.run("trireme kubeconfig")).unwrap();
    until_prints(&lab, "--server https://192.0.2.101:6443 get namespace default -o name", "namespace/default").await;
    assert!([&m1, &m2, &m3].iter().all(|master| !master.run("ip -brief addr").contains("192.0.2.100/")));
    until_healthy(&[&m1, &m2, &m3, &m4, &m5]).await;
    writes.assert_none_is_lost(&lab);
    assert_eq!(containers(&lab), before);
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_worker_becomes_the_master_and_the_first_master_a_worker() {
    let lab = Lab::with_systemd();
    let [m1, m2] = [1, 2].map(|number| lab.machine(number));
    let line = join_line(&m1.run("trireme init --zone a"), "b");
    let token = line.split(' ').nth(4).unwrap();
    m2.run(&format!("{line} --role node"));
    use_master(&lab, &m1);
    load_image(&lab, &m1);
    run_pod(&lab, "one", "m1").await;
    run_pod(&lab, "two", "m2").await;
    let before = containers(&lab);
    assert_eq!(kubectl(&lab, CONTROL_PLANE), "m1");

    assert!(m1.refused("trireme configure --role node").contains("the last master"));
    assert!(m2.refused("trireme configure --role both").contains("needs a token"));
    m2.run(&format!("trireme configure --role both --token {token}"));
    m1.run("trireme configure --role node");
    use_master(&lab, &m2);
    until_healthy(&[&m2, &m1]).await;
    assert_eq!(kubectl(&lab, CONTROL_PLANE), "m2");
    assert_eq!(containers(&lab), before);
    m1.run("test ! -e /etc/trireme/pki/ca.key; test ! -e /var/lib/trireme-master/log");

    assert!(m2.refused("trireme configure --role master").contains("nothing would replace the pod default/two"));
    kubectl(&lab, "delete pod two");
    m2.run("trireme configure --role master");
    assert_eq!(kubectl(&lab, "get nodes -o name"), "node/m1");
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_store_and_the_volumes_move_to_another_disk() {
    let lab = Lab::with_systemd();
    let mut m1 = lab.machine(1);
    m1.run("trireme init --zone a");
    use_master(&lab, &m1);
    load_image(&lab, &m1);
    kubectl(&lab, &format!("create -f - <<END\n---{POD_WITH_CLAIM}\nEND"));
    until_prints(&lab, "exec writer -- sh -c 'echo precious > /data/file'", "").await;
    let before = containers(&lab);

    fs::create_dir(lab.path("disk")).unwrap();
    let unit = format!("[Mount]\nWhat={}\nWhere=/var/lib/disk\nType=none\nOptions=bind\n", lab.path("disk").display());
    fs::write(lab.path("m1/units/var-lib-disk.mount"), unit).unwrap();
    m1.run("systemctl daemon-reload; systemctl start var-lib-disk.mount");
    m1.run("trireme configure --master-data-dir /var/lib/disk/master; test ! -e /var/lib/trireme-master/log");
    assert_eq!(containers(&lab), before);

    assert!(m1.refused("trireme configure --node-data-dir /var/lib/disk/node").contains("--restart-pods"));
    m1.run("trireme configure --node-data-dir /var/lib/disk/node --restart-pods; test ! -e /var/lib/trireme-node");
    until_prints(&lab, "exec writer -- cat /data/file", "precious").await;

    // Only Trireme's units ask for the disk.
    m1.reboot();
    until_prints(&lab, "exec writer -- cat /data/file", "precious").await;
    m1.run("trireme reset --yes; test ! -e /var/lib/disk/master/log");
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_worker_leaves_by_itself_and_status_lists_a_machine_without_a_node() {
    let lab = Lab::enter();
    let [m1, mut m2] = [1, 2].map(|number| lab.machine(number));
    let line = format!("{} --role node", join_line(&m1.run("trireme init --zone a --role master"), "b"));
    use_master(&lab, &m1);
    m2.run("mkdir /var/lib/disk; ln -s disk /var/lib/trireme-node");
    m2.run(&line);
    m2.run("trireme reset --yes");
    assert_eq!(m2.run("ls -A /var/lib/trireme-node/"), "");
    assert_eq!(kubectl(&lab, "get nodes -o name"), "");
    assert!(listed(&m1, "m2").is_null());

    m2.run(&line);
    m2.power_off();
    kubectl(&lab, "delete node m2");
    assert_eq!(listed(&m1, "m2")["notes"][0], "does not respond");
    m1.run("trireme node remove m2");
    until_succeeds(&m1, "! trireme status | grep m2").await;
}
