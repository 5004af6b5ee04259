//! The procedures of `docs/operations/maintenance.md` that need real machines.

use super::{
    super::{
        READY_NODES,
        lab::{Lab, join_line},
        until_succeeds,
        user::{kubectl, run_pod, until_prints},
    },
    four_machines,
};

const NODE_NAMES: &str = "get nodes -o jsonpath={.items[*].metadata.name}";

#[tokio::test]
#[ignore = "needs root"]
async fn a_cluster_restarts_after_a_shutdown_and_keeps_its_names() {
    let lab = Lab::enter();
    let mut hosts = four_machines(&lab, "--shared-address 192.0.2.100");
    run_pod(&lab, "one", "m4").await;

    for host in &mut hosts {
        host.power_off();
    }
    for host in hosts.iter_mut().rev() {
        host.power_on();
        host.run("hostname renamed");
        // As systemd would.
        host.run(
            "for service in master node; do
               [ -e /etc/trireme/$service.yaml ] || continue
               setsid sh -c \"until /usr/local/bin/trireme $service --config /etc/trireme/$service.yaml; do sleep 2; done\" \
                 >>/var/log/trireme-$service.log 2>&1 &
             done",
        );
    }
    until_prints(&lab, "get pod one -o 'jsonpath={..restartCount} {..ready}'", "1 true").await;
    until_prints(&lab, READY_NODES, "True True True True").await;
    assert_eq!(kubectl(&lab, NODE_NAMES), "m1 m2 m3 m4", "a new hostname renames no node");
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_master_joins_again_with_another_name_and_address() {
    let lab = Lab::enter();
    let [m1, _m2, mut m3, _m4] = four_machines(&lab, "--shared-address 192.0.2.100");

    m1.run("trireme node remove m3");
    m3.run("trireme reset --yes");
    m3.power_off();
    m3.address = "192.0.2.33".to_owned();
    m3.power_on();
    let printed = m3.run(&format!("{} --name db-1", join_line(&m1.run("trireme token"), "c")));

    assert!(printed.contains("as a master and a node"), "{printed}");
    until_prints(&lab, READY_NODES, "True True True True").await;
    assert_eq!(kubectl(&lab, NODE_NAMES), "db-1 m1 m2 m4");
    until_succeeds(&m1, "trireme member list | grep 'db-1.*192.0.2.33'").await;
    m3.run("trireme reset --yes");
}
