//! The real ufw and firewalld. They run in a root directory of their own, because installing them would switch them on for the
//! machine.

use std::{fs, process::Command};

use serde_json::json;
use trireme_tests::{
    cluster::{Cluster, Pods},
    image::packaged,
    wait::until,
};

use crate::machine::{Machine, TIMEOUT, assert_connected, run_pod};

async fn machine_with_firewalls() -> Machine {
    let machine = Machine::enter().await;
    machine.publish_busybox();
    machine.run(&format!(
        "mkdir root && tar -xOf {} layer.tar | tar -xC root
        mknod -m 666 root/dev/null c 1 3
        mknod -m 666 root/dev/urandom c 1 9
        mount -t proc proc root/proc",
        packaged("firewalls").display()
    ));
    machine
}

#[tokio::test]
async fn a_cluster_works_behind_ufw_on_the_machine_and_on_a_node() {
    let machine = machine_with_firewalls().await;
    machine.run("chroot root ufw --force enable\niptables -S | grep -q '^-P INPUT DROP'");
    let cluster = Cluster::start_with(Pods::Real, 1, &["--masters", "1"]);
    let in_node = format!("nsenter --net --target {}", cluster.pid("node-1"));
    machine.run(&format!(
        "{in_node} chroot root sh -ec 'ufw --force enable; ufw allow 10250/tcp'
        {in_node} iptables -S | grep -q '^-P INPUT DROP'
        umount root/proc"
    ));
    run_pod(&cluster, "client", "busybox:1", json!({}));
    assert_connected(&cluster, "client").await;
}

#[tokio::test]
async fn a_cluster_works_behind_firewalld_also_after_it_reloads() {
    let mut machine = machine_with_firewalls().await;
    fs::write(
        machine.path("firewall-cmd"),
        format!("#!/bin/sh\nexec chroot {} firewall-cmd \"$@\"\n", machine.path("root").display()),
    )
    .expect("the directory is writable");
    machine.run("mount -t tmpfs tmpfs /usr/local/sbin\ninstall firewall-cmd /usr/local/sbin");
    machine.start("chroot root dbus-daemon --system --nofork --nopidfile");
    machine.start("chroot root firewalld --nofork --nopid --log-target console");
    until("firewalld runs", TIMEOUT, || async {
        let output = Command::new("firewall-cmd").arg("--state").output().expect("/usr/local/sbin is in PATH");
        if output.status.success() { Ok(()) } else { Err(format!("{output:?}")) }
    })
    .await;
    machine.run("nft list chain inet firewalld filter_INPUT | grep -q reject");
    let cluster = Cluster::start_with(Pods::Real, 1, &["--masters", "1"]);
    machine.run("firewall-cmd --complete-reload");
    run_pod(&cluster, "client", "busybox:1", json!({}));
    assert_connected(&cluster, "client").await;
    cluster.trireme(&["down"]);
    machine.run("test -z \"$(firewall-cmd --zone=trusted --list-interfaces)\"\numount root/proc");
}
