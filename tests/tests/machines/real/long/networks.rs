//! Networks other than one flat IPv4 subnet.

use std::fs;

use serde_json::Value;

use super::until_healthy;
use crate::real::{
    lab::{Host, Lab, join_line, succeeds},
    runs_binary, until_succeeds,
    user::{kubectl, load_image, run_pod, use_master},
    write_new_binary,
};

const KUBECTL: &str = "kubectl --kubeconfig /etc/trireme/admin.kubeconfig";
const WITHOUT_DEFAULT_ROUTE: &str = "ip addr add $ADDRESS/24 dev eth0";
/// Every machine of Vagrant has this first network card, which leads only to the outside.
const AS_IN_VAGRANT: &str =
    "ip addr add $ADDRESS/24 dev eth0; ip link add nat type veth peer name outside; ip link set outside up
    ip link set nat up; ip addr add 10.0.2.15/24 dev nat; ip route add default via 10.0.2.2";

/// The level that `trireme doctor` gives to a check.
fn diagnosis(host: &Host, check: &str) -> String {
    let findings: Vec<Value> = serde_json::from_str(&host.run("trireme doctor -o json || true")).unwrap();
    let finding = findings.iter().find(|finding| finding["check"] == check).unwrap_or_else(|| panic!("{findings:?}"));
    finding["level"].as_str().unwrap().to_owned()
}

/// Starts a web server on each node. Each must reach the other at every one of its addresses, and the API's Service by name.
async fn assert_pods_communicate(lab: &Lab, master: &Host<'_>, nodes: [&str; 2], addresses_per_pod: usize) {
    load_image(lab, master);
    for node in nodes {
        let spec = format!(r#"{{"spec": {{"nodeName": "{node}"}}}}"#);
        master.run(&format!("{KUBECTL} run on-{node} --image app:1 --overrides '{spec}' --command -- busybox httpd -f -p 8080"));
        master.run(&format!("{KUBECTL} wait pod on-{node} --for condition=Ready --timeout 60s"));
    }
    for (from, to) in [(nodes[0], nodes[1]), (nodes[1], nodes[0])] {
        let addresses = master.run(&format!("{KUBECTL} get pod on-{to} -o jsonpath={{.status.podIPs[*].ip}}"));
        assert_eq!(addresses.split(' ').count(), addresses_per_pod, "{addresses}");
        let targets = addresses.split(' ').map(|address| format!("{address} 8080"));
        for target in targets.chain(["kubernetes.default.svc.cluster.local 443".to_owned()]) {
            until_succeeds(master, &format!("{KUBECTL} exec on-{from} -- busybox nc -w 2 {target} -e true")).await;
        }
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn commands_obey_the_proxy_of_the_shell_and_the_services_keep_it() {
    let lab = Lab::with_systemd();
    let [m1, m2, proxy] = [1, 2, 3].map(|number| lab.machine(number));
    fs::write(lab.path("proxy.conf"), "Port 3128\nLogLevel Connect\n").unwrap();
    proxy.run("tinyproxy -d -c proxy.conf > proxy.log 2>&1 &");
    let shell = "unset NO_PROXY no_proxy https_proxy; export HTTPS_PROXY=http://192.0.2.13:3128;";
    let line = join_line(&m1.run(&format!("{shell} trireme init --zone a --role master")), "b");
    m2.run(&format!("{shell} {line} --role node; trireme doctor"));
    use_master(&lab, &m1);
    assert!(!proxy.run("cat proxy.log").contains("CONNECT 192.0.2."), "machines reach each other directly");

    kubectl(&lab, "run one --image registry.example/app");
    until_succeeds(&proxy, "grep 'CONNECT registry.example:443' proxy.log").await;
    succeeds(&mut lab.shell(&format!("{shell} NO_PROXY=192.0.2.0/24 trireme image list --kubeconfig kubeconfig")));
    assert!(!proxy.run("cat proxy.log").contains("CONNECT 192.0.2.11:6443"));
    succeeds(&mut lab.shell(&format!("{shell} trireme image list --kubeconfig kubeconfig")));
    until_succeeds(&proxy, "grep 'CONNECT 192.0.2.11:6443' proxy.log").await;

    m1.run(r#"trireme configure --cluster --env 'https_proxy=http://ann:a$b%22c@192.0.2.13:3129'"#);
    let environment = m2.run("cat /proc/$(systemctl show --value --property MainPID trireme-node)/environ");
    assert!(environment.contains(r#"HTTPS_PROXY=http://ann:a$b%22c@192.0.2.13:3129"#), "{environment}");
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_cluster_works_with_only_ipv6() {
    let lab = Lab::enter();
    let [m1, m2] = [1, 2].map(|number| {
        lab.machine_with_network(
            number,
            &format!("ip addr add 2001:db8::{number}/64 dev eth0 nodad; ip route add default via 2001:db8::99"),
        )
    });
    m2.run(&join_line(&m1.run("trireme init --zone a"), "b"));
    assert_pods_communicate(&lab, &m1, ["m1", "m2"], 1).await;
    until_healthy(&[&m1, &m2]).await;
    assert_eq!([diagnosis(&m2, "pod network"), diagnosis(&m2, "services")], ["fine", "fine"]);
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_cluster_works_with_both_ip_families() {
    let lab = Lab::enter();
    let [m1, m2] = [1, 2].map(|number| {
        lab.machine_with_network(number, &format!("{WITHOUT_DEFAULT_ROUTE}; ip addr add 2001:db8::{number}/64 dev eth0 nodad"))
    });
    let ranges = "--set pod-cidr=10.244.0.0/16,fd00:1::/48 --set service-cidr=10.96.0.0/12,fd00:2::/112";
    let printed = m1.run(&format!("trireme init --zone a {ranges} --set second-address=2001:db8::1"));
    m2.run(&format!("{} --role node --set second-address=2001:db8::2", join_line(&printed, "b")));
    assert_pods_communicate(&lab, &m1, ["m1", "m2"], 2).await;
    until_healthy(&[&m1, &m2]).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn with_two_network_cards_init_names_the_choice_and_join_the_remedy() {
    let lab = Lab::enter();
    let [m1, m2] = [1, 2].map(|number| lab.machine_with_network(number, AS_IN_VAGRANT));
    let untouched = m2.state();
    let printed = m1.run("trireme init --zone a");
    assert!(printed.contains("also has 192.0.2.11 (eth0)"), "{printed}");
    let line = join_line(&printed, "b").replace("10.0.2.15", "192.0.2.11");
    let refusal = m2.refused(&line);
    assert!(refusal.contains("10.0.2.15") && refusal.contains("trireme configure --address"), "{refusal}");
    assert_eq!(m2.state(), untouched);

    m1.run("trireme configure --address 192.0.2.11");
    m2.run(&line);
    assert_pods_communicate(&lab, &m1, ["m1", "m2"], 1).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_worker_behind_nat_is_reached_through_its_tunnel() {
    let lab = Lab::enter();
    let [m1, router] = [1, 2].map(|number| lab.machine(number));
    let m3 = lab.machine_with_network(3, "ip addr add 192.168.1.10/24 dev eth0; ip route add default via 192.168.1.1");
    m3.plug_into(&router);
    router.run(
        "ip addr add 192.168.1.1/24 dev home; sysctl net.ipv4.ip_forward=1
        nft 'add table nat; add chain nat out { type nat hook postrouting priority 100; }; add rule nat out oif eth0 masquerade random'",
    );
    let line = join_line(&m1.run("trireme init --zone a"), "b");
    assert!(m3.refused(&line).contains("join with --role node"));
    let refusal = m3.refused(&format!("{line} --role node"));
    m1.run(refusal.split('`').nth(1).expect(&refusal));
    assert!(m3.run(&format!("{line} --role node")).contains("opens a tunnel"));

    assert_pods_communicate(&lab, &m1, ["m1", "m3"], 1).await;
    assert!(m1.run("trireme logs m3").contains("node"));
    write_new_binary(&lab, "new");
    m1.run("trireme upgrade new");
    assert!(runs_binary(&m3, "new"));
    until_healthy(&[&m1, &m3]).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_ranges_avoid_the_lan_and_no_default_route_is_needed() {
    let lab = Lab::enter();
    let [m1, m2] = [1, 2].map(|number| lab.machine_with_network(number, &format!("ip addr add 10.100.0.{number}/8 dev eth0")));
    assert!(m1.refused("trireme init --zone a --set service-cidr=10.96.0.0/12").contains("give another range"));
    let printed = m1.run("trireme init --zone a");
    assert!(printed.contains("pod-cidr is 172.28.0.0/16") && printed.contains("service-cidr is 172.29.0.0/16"), "{printed}");
    m2.run(&format!("{} --role node", join_line(&printed, "b")));
    assert_pods_communicate(&lab, &m1, ["m1", "m2"], 1).await;
    assert_eq!([diagnosis(&m1, "services"), diagnosis(&m2, "services")], ["fine", "fine"]);
}

#[tokio::test]
#[ignore = "needs root"]
async fn doctor_finds_a_firewall_in_either_direction() {
    let lab = Lab::enter();
    let [m1, m2] = [1, 2].map(|number| lab.machine(number));
    let drop_on_m2 = |hook: &str, packets: &str| {
        m2.run(&format!(
            "nft 'add table inet wall; delete table inet wall; add table inet wall
            add chain inet wall drops {{ type filter hook {hook} priority 0; }}; add rule inet wall drops {packets} drop'"
        ))
    };
    assert_eq!(diagnosis(&m1, "network"), "unknown");
    let line = join_line(&m1.run("trireme init --zone a"), "b");
    assert_eq!(diagnosis(&m1, "pod network"), "unknown");
    drop_on_m2("input", "iifname eth0 tcp dport 2380");
    assert!(m2.refused(&line).contains("on TCP port 2380; open that in the firewall"));
    m2.run(&format!("{line} --role node"));
    until_healthy(&[&m1, &m2]).await;

    drop_on_m2("input", "iifname eth0 tcp dport 10250");
    assert_eq!([diagnosis(&m2, "master 192.0.2.11"), diagnosis(&m1, "machines")], ["failure", "warning"]);
    m2.run("trireme configure --set tunnel=true");
    until_healthy(&[&m1, &m2]).await;
    // As a cloud does that checks the source addresses of packets.
    drop_on_m2("prerouting", "iifname eth0 ip saddr 10.244.0.0/16");
    assert_eq!(diagnosis(&m1, "pod network"), "failure");
    drop_on_m2("prerouting", "iifname eth0 ip daddr 10.244.0.0/16");
    assert_eq!(diagnosis(&m2, "pod network"), "failure");
    use_master(&lab, &m1);
    load_image(&lab, &m1);
    run_pod(&lab, "one", "m2").await;
    assert_eq!(kubectl(&lab, "exec one -- echo reached"), "reached");
}
