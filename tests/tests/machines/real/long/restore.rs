//! Going back to a snapshot.

use std::{fs, time::Duration};

use trireme_tests::{cache, wait::until};

use super::{four_machines, listed, until_healthy};
use crate::real::{
    lab::{Lab, join_line},
    stop_service, until_succeeds,
    user::{TIMEOUT, containers, kubectl, load_image, run_pod, try_kubectl, until_prints},
};

#[tokio::test]
#[ignore = "needs root"]
async fn a_running_cluster_goes_back_to_a_snapshot_and_takes_in_the_machines_that_it_lacks() {
    let lab = Lab::with_systemd();
    let [m1, m2, mut m3, m4] = four_machines(&lab, "--shared-address 192.0.2.100");
    run_pod(&lab, "one", "m4").await;
    let before = containers(&lab);
    kubectl(&lab, "create configmap precious");
    m1.run("trireme snapshot save backup");
    let m5 = lab.machine(5);
    m5.run(&join_line(&m1.run("trireme token"), "c"));
    kubectl(&lab, "delete configmap precious");
    m3.power_off();

    assert!(m1.refused("trireme recover --snapshot backup").contains("add --yes"));
    assert!(m1.run("trireme recover --snapshot backup --yes").contains("m2 is a master again"));
    m3.power_on();
    until_prints(&lab, "get configmap precious -o name", "configmap/precious").await;
    until_healthy(&[&m1, &m2, &m3, &m4, &m5]).await;
    until_succeeds(&m1, "[ $(trireme member list | grep -c voter) = 3 ]").await;
    assert_eq!(listed(&m1, "m5")["role"], "node");
    assert_eq!(containers(&lab), before);

    // The restore itself can be undone.
    m1.run("trireme recover --snapshot /var/lib/trireme-snapshots/before-restore-* --yes");
    until_prints(&lab, "get configmap precious --ignore-not-found", "").await;
    until_healthy(&[&m1, &m2, &m3, &m4, &m5]).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn masters_that_are_joining_a_restored_cluster_follow_the_next_restore() {
    let lab = Lab::with_systemd();
    let [m1, m2, m3, m4] = &four_machines(&lab, "--shared-address 192.0.2.100");
    m1.run("trireme snapshot save backup");
    for delay in ["0", "0.3", "0.6"] {
        m1.run(&format!(
            "cp /etc/trireme/master.yaml before.yaml; trireme recover --snapshot backup --yes &
            while cmp --silent before.yaml /etc/trireme/master.yaml; do sleep 0.05; done
            until systemctl is-active --quiet trireme-master; do sleep 0.05; done; sleep {delay}; kill -KILL $! || true"
        ));
        until_succeeds(m1, "trireme recover --snapshot backup --yes").await;
        until_healthy(&[m1, m2, m3, m4]).await;
        until_succeeds(m1, "[ $(trireme member list | grep -c voter) = 3 ]").await;
    }
}

#[test]
#[ignore = "needs root"]
fn only_the_newest_snapshots_from_before_a_restore_stay() {
    let lab = Lab::enter();
    let m1 = lab.machine(1);
    m1.run("trireme init --zone a --role master");
    m1.run("mkdir -p /var/lib/trireme-snapshots; trireme snapshot save /var/lib/trireme-snapshots/mine.snapshot");
    for _ in 0..5 {
        m1.run("sleep 1; trireme recover --snapshot /var/lib/trireme-snapshots/mine.snapshot --yes");
    }
    let files = m1.run("ls /var/lib/trireme-snapshots");
    assert!(files.matches("before-restore-").count() == 3 && files.contains("mine.snapshot"), "{files}");
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_snapshot_from_a_bucket_brings_back_a_cluster_whose_only_master_lost_its_data() {
    let lab = Lab::enter();
    let moto = cache::dir().join("moto/bin");
    assert!(moto.exists(), "run `cargo xtask moto`");
    let [m1, m2, store] = [1, 2, 3].map(|number| lab.machine(number));
    store.run(&format!("{}/moto_server --host {} --port 9000 >moto.log 2>&1 &", moto.display(), store.address));
    let endpoint = format!("http://{}:9000", store.address);
    let s3 = |code: &str| {
        let client = format!(
            "boto3.client('s3', 'us-east-1', endpoint_url='{endpoint}', aws_access_key_id='a', aws_secret_access_key='b')"
        );
        let names = "names = lambda: [it['Key'] for it in s3.list_objects_v2(Bucket='backups').get('Contents', [])]";
        format!("NO_PROXY='*' {}/python -c \"import boto3; s3 = {client}; {names}; {code}\"", moto.display())
    };
    until_succeeds(&store, &s3("s3.create_bucket(Bucket='backups'); s3.put_object(Bucket='backups', Key='my prod/notes')")).await;
    fs::write(lab.path("keys"), "[default]\r\naws_access_key_id = a\r\naws_secret_access_key = b\r\n").unwrap();
    let printed = m1.run(&format!(
        "NO_PROXY='*' trireme init --zone a --role master --shared-address 192.0.2.100 --set 'snapshot-to=s3://backups/my prod' \
         --set snapshot-s3-endpoint={endpoint} --set snapshot-s3-credentials=$PWD/keys --set snapshot-interval=2s --set snapshot-keep=2"
    ));
    m2.run(&format!("{} --role node", join_line(&printed, "b")));
    fs::write(lab.path("kubeconfig"), m1.run("trireme kubeconfig")).unwrap();
    load_image(&lab, &m1);
    run_pod(&lab, "one", "m2").await;
    let before = containers(&lab);
    tokio::time::sleep(Duration::from_secs(8)).await;
    assert!(kubectl(&lab, "get --raw /metrics").contains("trireme_snapshot_failures_total 0"));

    stop_service(&m1, "master");
    m1.run("rm -r /var/lib/trireme-master");
    let names = store.run(&s3("print(*names(), sep=chr(10))"));
    // The master may have stopped between an upload and the deletion that follows it.
    assert!((2..=3).contains(&names.matches("my prod/trireme-").count()) && names.starts_with("my prod/notes"), "{names}");
    assert!(m1.refused("trireme recover").contains("this master has no data"));
    let newest = format!("s3://backups/{}", names.lines().last().unwrap());
    assert!(m1.run("NO_PROXY='*' trireme recover --list").ends_with(&newest));
    let printed = m1.run("NO_PROXY='*' trireme recover --snapshot latest");
    assert!(printed.contains(&newest) && printed.contains("Missing: all that was written after 20"), "{printed}");
    until("the API responds", TIMEOUT, || async { try_kubectl(&lab, "get pods") }).await;
    run_pod(&lab, "two", "m2").await;
    assert!(containers(&lab).contains(&before));
}
