//! Masters that lose their data, and commands that could delete the last copy of a cluster.

use super::{
    has_shared_address,
    lab::{Host, Lab, join_line},
    stop_service, until_succeeds,
};

const KUBECTL: &str = "kubectl --kubeconfig /etc/trireme/admin.kubeconfig --server https://127.0.0.1:6443";
const INIT: &str = "trireme init --zone a --role master --shared-address 192.0.2.100";

async fn assert_has_the_namespace(host: &Host<'_>) {
    until_succeeds(host, &format!("{KUBECTL} get namespace precious")).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_first_master_without_its_data_refuses_to_start_and_joins_again() {
    let lab = Lab::enter();
    let [m1, m2, m3] = [1, 2, 3].map(|number| lab.machine(number));
    let printed = m1.run(INIT);
    m2.run(&format!("{} --role master", join_line(&printed, "b")));
    m3.run(&format!("{} --role master", join_line(&printed, "c")));
    m1.run(&format!("{KUBECTL} create namespace precious"));
    stop_service(&m1, "master");
    m1.run("rm -r /var/lib/trireme-master");

    // The second time as on a machine of release 0.3.0, which wrote no marker.
    for preparation in ["true", "rm /etc/trireme/pki/member-*"] {
        m1.run(preparation);
        let refusal = m1.refused(INIT);
        assert!(refusal.contains("has no data; mount its disk") && refusal.contains("`trireme token`"), "{refusal}");
        assert!(!has_shared_address(&m1));
    }
    // As a master with settings that were written by hand, on a machine that was installed again.
    let by_hand = "sed '/^managed:/d' /etc/trireme/master.yaml > by-hand.yaml; timeout 60 trireme master --config by-hand.yaml";
    assert!(m1.run(&format!("{by_hand} 2>&1 || true")).contains("has a different data directory than the cluster has on record"));
    m1.run("rm -r /var/lib/trireme-master");

    m1.run(&join_line(&m2.run("trireme token"), "a"));
    assert_has_the_namespace(&m1).await;
    assert_eq!(m2.run("trireme member list").matches("voter").count(), 3);
    m2.run("trireme status; trireme doctor");

    // Somebody starts a cluster of its own in the place of a master.
    stop_service(&m3, "master");
    m3.run(
        "sed -e '/^managed:/d; /^member-id:/d; /^shared-address:/d; /^- m[12]=/d; s,/var/lib/trireme-master,/var/lib/other,' \
         /etc/trireme/master.yaml > other.yaml; trireme master --config other.yaml > other.log 2>&1 &",
    );
    until_succeeds(&m3, &format!("{KUBECTL} get namespace default")).await;
    assert!(m2.refused("trireme status").contains("m3 have different histories"));
    assert!(m2.run("! trireme doctor").contains("the cluster is split"));
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_last_master_can_be_brought_back_after_a_reset_even_if_the_recovery_is_interrupted() {
    let lab = Lab::enter();
    let m1 = lab.machine(1);
    // The store has a disk of its own.
    m1.run("mkdir /var/lib/trireme-master; mount -t tmpfs tmpfs /var/lib/trireme-master; touch /var/lib/trireme-master/notes");
    m1.run(INIT);
    m1.run(&format!("{KUBECTL} create namespace precious"));

    // As if the first `init` had been killed at its end, and the second one fails.
    m1.run(
        "cp /etc/trireme/machine.yaml finished.yaml; sed -i 's/^is-finished: true/is-finished: false/' /etc/trireme/machine.yaml",
    );
    m1.run("cp /etc/trireme/master.yaml good.yaml; echo 'no-such-setting: 1' >> /etc/trireme/master.yaml");
    assert!(m1.refused(INIT).contains("no-such-setting"));
    assert_has_the_namespace(&m1).await;
    m1.run("cp finished.yaml /etc/trireme/machine.yaml; cp good.yaml /etc/trireme/master.yaml");

    let printed = m1.run("trireme reset");
    assert_eq!(m1.run("ls /var/lib/trireme-master; ls -d /etc/trireme 2>/dev/null || true"), "notes");
    let command = |start: &str| printed.lines().map(str::trim).find(|line| line.starts_with(start)).expect(&printed);
    m1.run(command("cp -aT "));

    // The recovery fails when the new data are in place, and the settings are still the old ones.
    m1.run("mkdir /etc/trireme/master.yaml.partial");
    assert!(m1.refused(command("trireme recover ")).contains("cannot write /etc/trireme/master.yaml"));
    m1.run("rmdir /etc/trireme/master.yaml.partial");
    assert!(
        m1.run("trireme master --config /etc/trireme/master.yaml 2>&1 || true").contains("run `trireme recover` to finish it")
    );
    assert!(m1.refused("trireme reset").contains("was interrupted"));
    assert!(m1.run("trireme recover").contains("Finishing the recovery"));
    assert_has_the_namespace(&m1).await;
}
