//! The rarer events in the life of a cluster.

mod addresses;
mod configure;
mod ec2;
mod maintenance;
mod networks;
mod random;
mod restore;
mod tie_breaker;
mod versions;

use std::{fs, process::Stdio, time::Duration};

use serde_json::Value;
use trireme_tests::wait::until;

use super::{
    READY_NODES, has_shared_address,
    lab::{Host, Lab, attempt, join_line, succeeds},
    runs_binary, stop_service, until_succeeds,
    user::{self, TIMEOUT, Writes, containers, kubectl, run_pod, until_prints},
    write_new_binary,
};

/// Passes the checks of an upgrade, and fails as a service.
const BROKEN_BINARY: &str = r#"#include <stdio.h>
#include <string.h>
int main(int count, char **words) {
    if (!strcmp(words[1], "version") || !strcmp(words[1], "config")) return puts("trireme 9.9.9") < 0;
    fputs("trireme: it is broken\n", stderr);
    return 1;
}"#;

/// Three masters with nodes, and then `m4` with only a node.
fn four_machines<'a>(lab: &'a Lab, flags: &str) -> [Host<'a>; 4] {
    let hosts = [1, 2, 3, 4].map(|number| lab.machine(number));
    let printed = hosts[0].run(&format!("trireme init --zone a {flags}"));
    hosts[1].run(&join_line(&printed, "b"));
    hosts[2].run(&join_line(&printed, "c"));
    assert!(hosts[3].run(&join_line(&printed, "b")).contains("as a node in"));
    assert!(
        hosts[3].run("grep -A1 ^masters: /etc/trireme/node.yaml").contains(&hosts[1].address),
        "the master of its zone is first"
    );
    fs::write(lab.path("kubeconfig"), hosts[0].run("trireme kubeconfig")).unwrap();
    user::load_image(lab, &hosts[0]);
    hosts
}

/// The machine in `trireme status`.
fn listed(master: &Host, name: &str) -> Value {
    let status: Value = serde_json::from_str(&master.run("trireme status -o json")).unwrap();
    status["machines"].as_array().unwrap().iter().find(|machine| machine["name"] == name).cloned().unwrap_or_default()
}

/// Waits until `trireme doctor` finds no failure on any of the machines, and no machine is silent or has missed a change.
async fn until_healthy(hosts: &[&Host<'_>]) {
    for host in hosts {
        until_succeeds(host, "trireme doctor").await;
    }
    until_succeeds(
        hosts[0],
        "trireme status > status; ! grep -E 'not respond|no answer|waits for|failed|no record|NotReady' status",
    )
    .await;
}

/// The balancer that the kubeconfig's plugin starts on the user's machine ends only after minutes.
struct Balancers<'a>(&'a Lab);

impl Drop for Balancers<'_> {
    fn drop(&mut self) {
        let pattern = format!("^{} connect ", self.0.path("package/trireme").display());
        drop(attempt(&mut self.0.shell(&format!("pkill --full '{pattern}'"))));
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn an_upgrade_stops_at_the_first_fault_and_can_be_interrupted_and_taken_back() {
    let lab = Lab::enter();
    let hosts = four_machines(&lab, "--shared-address 192.0.2.100");
    let [m1, m2, m3, m4] = &hosts;
    run_pod(&lab, "one", "m4").await;
    run_pod(&lab, "two", "m2").await;
    let before = containers(&lab);
    let mut writes = Writes::default();

    fs::write(lab.path("broken.c"), BROKEN_BINARY).unwrap();
    succeeds(&mut lab.shell("cc -o broken broken.c"));
    let problem = writes.during(&lab, || m1.refused("trireme upgrade broken"));
    assert!(problem.contains("stopped at m4: it has rolled back the change") && problem.contains("it is broken"), "{problem}");
    assert!(hosts.iter().all(|host| runs_binary(host, "package/trireme")));

    write_new_binary(&lab, "new");
    let mut upgrade = m1.command("exec trireme upgrade new").stdout(Stdio::null()).spawn().unwrap();
    until("the first machine is upgraded", TIMEOUT, || async { runs_binary(m4, "new").then_some(()).ok_or("not yet") }).await;
    assert!(m3.refused("trireme upgrade new").contains("a command on m1 is changing the machines"));
    m1.run("pkill -KILL --full '^trireme upgrade'");
    upgrade.wait().unwrap();
    until_succeeds(m4, "! pgrep --full '^trireme change-machine'").await;
    until_succeeds(m2, "! pgrep --full '^trireme change-machine'").await;
    writes.during(&lab, || m1.run("trireme upgrade new"));
    assert!(hosts.iter().all(|host| runs_binary(host, "new")));
    writes.during(&lab, || m3.run("trireme upgrade --back"));
    assert!(hosts.iter().all(|host| runs_binary(host, "package/trireme")));

    assert_eq!(writes.failures, Vec::<String>::new());
    writes.assert_none_is_lost(&lab);
    assert_eq!(containers(&lab), before);

    // Its kernel still answers.
    let holder = hosts.iter().find(|host| has_shared_address(host)).unwrap();
    holder.run("kill -KILL $(cut -d' ' -f1 /run/trireme-master.pid)");
    until_prints(&lab, "create namespace after-the-crash -o name", "namespace/after-the-crash").await;
    until_succeeds(holder, "! ip addr | grep 192.0.2.100/").await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn certificates_renew_themselves_and_the_ca_is_replaced() {
    let lab = Lab::enter();
    let [m1, _m2, _m3, m4] = &four_machines(&lab, "--shared-address 192.0.2.100 --certificate-seconds 45");
    fs::copy(lab.path("m1/etc/trireme/pki/ca.crt"), lab.path("old-ca.crt")).unwrap();
    let kubectl = |arguments: &str| m1.run(&format!("kubectl --kubeconfig /etc/trireme/admin.kubeconfig {arguments}"));
    kubectl(r#"run one --image app:1 --overrides '{"spec": {"nodeName": "m4"}}' --command -- sleep 4242"#);
    tokio::time::sleep(Duration::from_secs(50)).await;
    let container = kubectl("get pod one -o jsonpath={..containerID}");
    assert_eq!(kubectl("exec one -- echo renewed"), "renewed");
    assert!(!m4.run("ls /etc/trireme/pki").contains("ca.key"));

    assert!(m1.refused("trireme rotate-authority --finish").contains("on this machine first"));
    let old_line = join_line(&m1.run("trireme token"), "a");
    assert_eq!(m1.run("trireme rotate-authority").matches("trusts both").count(), 4);
    until_succeeds(
        m1,
        "kubectl --kubeconfig /etc/trireme/admin.kubeconfig get cm kube-root-ca.crt -o yaml | grep -c BEGIN | grep 2",
    )
    .await;
    assert_eq!(m1.run("trireme rotate-authority --finish").matches("trusts only the new").count(), 4);
    assert_eq!(kubectl("exec one -- echo rotated"), "rotated");
    assert_eq!(kubectl("get pod one -o jsonpath={..containerID}"), container);
    assert!(
        m4.refused("openssl verify -CAfile old-ca.crt /etc/trireme/pki/node.crt 2>/dev/null || { echo no >&2; false; }")
            .contains("no")
    );
    let m5 = lab.machine(5);
    assert!(m5.refused(&old_line).contains("CA that does not match the token"));
    m5.run(&join_line(&m1.run("trireme node add"), "a"));
}

#[tokio::test]
#[ignore = "needs root"]
async fn nodes_and_kubectl_follow_the_masters_when_all_of_them_are_replaced() {
    let lab = Lab::enter();
    let _balancers = Balancers(&lab);
    let [mut m1, m2, m3, m4] = [1, 2, 3, 4].map(|number| lab.machine(number));
    let untouched = m3.state();
    let printed = m1.run("trireme init --zone a --role master");
    m4.run(&join_line(&m1.run("trireme token --nodes-only"), "a"));
    fs::write(lab.path("kubeconfig"), m1.run("trireme kubeconfig")).unwrap();
    kubectl(&lab, "get nodes");

    // Killed as soon as it has started its master, and run again.
    let line = join_line(&printed, "b");
    m2.run(&format!("{line} & until [ -e /run/trireme-master.pid ]; do sleep 0.01; done; kill -KILL $!"));
    m2.run(&line);
    m2.run(&line);
    let line = join_line(&printed, "c");
    let problem = m3.refused(&format!("{line} & until [ -e /run/trireme-master.pid ]; do sleep 0.01; done; kill $!; wait $!"));
    assert!(problem.contains("interrupted; this machine is as it was"), "{problem}");
    assert_eq!(m3.state(), untouched);
    m3.run(&line);

    until_succeeds(&m4, "grep 192.0.2.13 /var/lib/trireme-node/masters").await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    m1.power_off();
    until_prints(&lab, "create namespace after-the-loss -o name", "namespace/after-the-loss").await;
    m2.run("trireme node remove m1");
    until_succeeds(&m4, "! grep 192.0.2.11 /var/lib/trireme-node/masters").await;
    stop_service(&m4, "node");
    m4.run(&join_line(&m2.run("trireme token"), "a"));

    user::build_image(&lab);
    succeeds(&mut lab.shell("trireme image load app.tar --kubeconfig kubeconfig"));
    assert!(m2.run("trireme image list").lines().any(|line| line.contains("app:1") && line.trim_end().ends_with(" 3")));
    kubectl(&lab, "create deployment web --image app:1 --replicas 3 -- sleep 4242");
    kubectl(&lab, r#"patch deployment web -p '{"spec": {"template": {"spec": {"terminationGracePeriodSeconds": 0}}}}'"#);
    kubectl(&lab, "rollout status deployment web");
    run_pod(&lab, "alone", "m4").await;
    assert!(m2.refused("trireme node remove m4").contains("nothing would replace the pod default/alone"));
    kubectl(&lab, "delete pod alone");
    m2.run("trireme node remove m4");
    until_succeeds(&m4, "! pgrep --full '^(/usr/local/bin/trireme|trireme change|sleep 4242)'").await;
    until_prints(&lab, "get deployment web -o jsonpath={.status.readyReplicas}", "3").await;
    assert_eq!(kubectl(&lab, READY_NODES), "True True");
    assert!(m2.run("trireme image remove app:1").contains("from 2 nodes"));
}
