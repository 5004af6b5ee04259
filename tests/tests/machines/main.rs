//! Trireme on the machines that people have: `trireme up` with a stub resolver, a firewall, a strict umask and few open files,
//! and clusters of several machines (`real`).

mod applications;
mod machine;
mod real;

use std::{fs, path::Path, process::Command};

use nix::sys::{
    resource::{Resource, getrlimit, setrlimit},
    stat::{Mode, umask},
};
use serde_json::json;
use trireme_containers::embedded::cgroup_root;
use trireme_tests::{
    cluster::{Cluster, Pods},
    isolated_network::configure,
    wait::until,
};

use self::machine::{Machine, TIMEOUT, assert_connected, run_pod, until_succeeds};

/// What ufw's defaults come down to, with outgoing packets denied too.
const DENY_BY_DEFAULT: &str = "for chain in INPUT OUTPUT; do
      iptables -P $chain DROP
      iptables -A $chain -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
    done
    iptables -A INPUT -i lo -j ACCEPT
    iptables -A OUTPUT -o lo -j ACCEPT";
/// From `util/linuxfw/iptables_runner.go` in Tailscale.
const TAILSCALE: &str = "iptables -N ts-input
    iptables -A ts-input ! -i tailscale0 -s 100.64.0.0/10 -j DROP
    iptables -I INPUT 1 -j ts-input";
const DOCKER: &str = "iptables -P FORWARD DROP";

fn iptables_rules() -> String {
    String::from_utf8_lossy(&Command::new("iptables").arg("-S").output().expect("this test needs iptables").stdout).into_owned()
}

fn open_files(cluster: &Cluster, process: &str) -> u64 {
    let limits = fs::read_to_string(format!("/proc/{}/limits", cluster.pid(process))).expect("the process runs");
    let soft = limits.lines().find_map(|line| line.strip_prefix("Max open files")?.split_whitespace().next()?.parse().ok());
    soft.expect("the limit is a number")
}

#[tokio::test]
async fn a_cluster_works_on_a_hardened_machine() {
    let machine = Machine::enter().await;
    machine.publish_busybox();
    configure(&format!("{DENY_BY_DEFAULT}\n{TAILSCALE}"));
    umask(Mode::from_bits_truncate(0o027));
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).expect("a limit");
    setrlimit(Resource::RLIMIT_NOFILE, 1024, hard).expect("a limit can be lowered");
    let cluster = Cluster::start_with(Pods::Real, 2, &["--masters", "1"]);
    // Docker starts, and Tailscale starts again.
    configure(&format!("{DOCKER}\niptables -D INPUT -j ts-input\niptables -I INPUT 1 -j ts-input"));
    // The second node stands for a real machine with a firewall of its own.
    let ports = "iptables -A INPUT -p tcp --dport 10250 -j ACCEPT\niptables -A OUTPUT -o eth0 -j ACCEPT";
    configure(&format!("nsenter --net --target {} sh -ec '{DENY_BY_DEFAULT}\n{DOCKER}\n{ports}'", cluster.pid("node-2")));
    cluster.trireme(&["stop", "node-2"]);
    cluster.trireme(&["start", "node-2"]);

    run_pod(&cluster, "by-name", "busybox:1", json!({ "nodeName": "node-2" }));
    run_pod(&cluster, "on-node", "localhost:5000/library/busybox:1", json!({ "nodeName": "node-1", "hostNetwork": true }));
    assert_eq!(until_succeeds(&cluster, "by-name", "id -un").await, "worker");
    assert_connected(&cluster, "by-name").await;
    assert_eq!(until_succeeds(&cluster, "on-node", "hostname").await, "node-1");
    until_succeeds(&cluster, "on-node", "nslookup -type=a outside.test. 127.0.0.53").await;
    until("forwarding is allowed", TIMEOUT, || async { iptables_rules().find("-A FORWARD -i tri").ok_or_else(iptables_rules) })
        .await;
    assert!(open_files(&cluster, "master-1") > 1024 && open_files(&cluster, "node-1") > 1024);

    let cgroup = cgroup_root(&cluster.layout().process("node-1"), "node-1");
    let cgroup = cgroup.parent().and_then(|dir| dir.strip_prefix("/").ok()).expect("the cgroup of the node's directory");
    let has_cgroup = || ["/sys/fs/cgroup", "/sys/fs/cgroup/memory"].iter().any(|root| Path::new(root).join(cgroup).exists());
    assert!(has_cgroup());
    cluster.trireme(&["down", "--purge"]);
    assert!(!has_cgroup());
    let left = iptables_rules();
    assert!(!left.contains(" tri") && !left.contains("/32"), "{left}");
}

#[test]
fn a_firewall_that_cannot_be_opened_is_named_with_the_command_that_helps() {
    trireme_tests::isolated_network::enter();
    let cluster = Cluster::start_with(Pods::Real, 1, &["--masters", "1"]);
    configure("nft 'table inet mine { chain in { type filter hook input priority 0; policy drop; iif lo accept; }; }'");
    let refused = cluster.try_trireme(&["up", "--detach"]);
    let message = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && message.contains("node-1 cannot connect to master-1"), "{message}");
    let (_, command) = message.split_once("the nftables chain `inet mine in` drops the packets; run `").expect(&message);
    configure(command.trim_end().trim_end_matches('`'));
    cluster.up();
}
