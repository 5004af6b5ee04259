//! Machines that get another IP address.

use super::{four_machines, listed, until_healthy};
use crate::real::{
    lab::{Lab, join_line},
    until_succeeds,
    user::{Writes, containers, kubectl, load_image, run_pod, until_prints, use_master},
};

const NODE_ADDRESSES: &str = r#"get nodes -o 'jsonpath={..addresses[?(@.type=="InternalIP")].address}'"#;

#[tokio::test]
#[ignore = "needs root"]
async fn the_only_master_and_a_worker_follow_their_new_leases() {
    let lab = Lab::with_systemd();
    let [mut m1, mut m2] = [1, 2].map(|number| lab.machine(number));
    m2.run(&format!("{} --role node", join_line(&m1.run("trireme init --zone a"), "b")));
    use_master(&lab, &m1);
    load_image(&lab, &m1);
    run_pod(&lab, "one", "m1").await;
    run_pod(&lab, "two", "m2").await;
    let before = containers(&lab);

    m2.replace_address("192.0.2.42");
    until_prints(&lab, NODE_ADDRESSES, "192.0.2.11 192.0.2.42").await;
    m1.replace_address("192.0.2.41");
    until_succeeds(&m1, "grep 192.0.2.41 /etc/trireme/machine.yaml").await;
    use_master(&lab, &m1);
    until_prints(&lab, NODE_ADDRESSES, "192.0.2.41 192.0.2.42").await;
    until_healthy(&[&m1, &m2]).await;
    assert_eq!(kubectl(&lab, "exec two -- echo reached"), "reached");
    assert_eq!(containers(&lab), before);

    m1.address = "192.0.2.51".to_owned();
    m1.reboot();
    until_healthy(&[&m1, &m2]).await;
    assert_eq!(listed(&m1, "m1")["address"], "192.0.2.51");
}

#[tokio::test]
#[ignore = "needs root"]
async fn doctor_names_a_lost_address_and_init_takes_the_new_one() {
    let lab = Lab::enter();
    let mut m1 = lab.machine(1);
    m1.run("trireme init --zone a");
    use_master(&lab, &m1);
    kubectl(&lab, "create namespace precious");
    m1.address = "192.0.2.41".to_owned();
    m1.reboot();
    m1.run("ip addr add 192.0.2.42/24 dev eth0");

    assert!(m1.run("! trireme doctor").contains("this machine no longer has 192.0.2.11"));
    assert!(m1.refused("trireme init --zone a").contains("give its new one with --address"));
    m1.run("trireme init --zone a --address 192.0.2.41");
    use_master(&lab, &m1);
    kubectl(&lab, "get namespace precious");
    until_prints(&lab, NODE_ADDRESSES, "192.0.2.41").await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn masters_swap_their_addresses_and_all_machines_move_at_once() {
    let lab = Lab::with_systemd();
    let mut hosts = four_machines(&lab, "--shared-address 192.0.2.100");
    let mut writes = Writes::default();
    writes.write_some(&lab);

    hosts[1].power_off();
    hosts[2].power_off();
    hosts[1].address = "192.0.2.13".to_owned();
    hosts[2].address = "192.0.2.12".to_owned();
    hosts[1].power_on();
    hosts[2].power_on();
    until_healthy(&hosts.each_ref()).await;

    for (host, number) in hosts.iter_mut().zip(41..) {
        host.power_off();
        host.address = format!("192.0.2.{number}");
    }
    for host in &mut hosts {
        host.power_on();
    }
    for host in &hosts[1..] {
        until_succeeds(host, "trireme configure --master 192.0.2.41").await;
    }
    until_healthy(&hosts.each_ref()).await;
    until_prints(&lab, NODE_ADDRESSES, "192.0.2.41 192.0.2.42 192.0.2.43 192.0.2.44").await;
    writes.assert_none_is_lost(&lab);
}
