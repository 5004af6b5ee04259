//! Clusters that `trireme init` and `trireme join` set up.

mod access;
mod bad_input;
mod cni_plugin;
mod lab;
mod long;
mod lost_data;
mod migration;
mod user;

use std::{cell::RefCell, collections::BTreeSet, fs};

use trireme_tests::wait::until;

use self::{
    lab::{Host, Lab, attempt, join_line},
    user::{TIMEOUT, Writes, containers, kubectl, run_pod, try_kubectl, until_prints},
};

const GUIDE: &str = include_str!("../../../../docs/install/machines.md");
const READY_NODES: &str = r#"get nodes -o 'jsonpath={..conditions[?(@.type=="Ready")].status}'"#;

/// The commands of the guide that have not run yet.
struct Guide(RefCell<BTreeSet<&'static str>>);

impl Guide {
    fn read() -> Self {
        let blocks = GUIDE.split("```sh\n").skip(1).map(|rest| rest.split("```").next().unwrap());
        let commands = blocks.flat_map(str::lines).map(|line| line.split(" #").next().unwrap().trim());
        Self(RefCell::new(commands.collect()))
    }

    /// The whole command that starts like this.
    fn take(&self, start: &str) -> &'static str {
        let command = *self.0.borrow().iter().find(|command| command.starts_with(start)).expect(start);
        self.0.borrow_mut().remove(command);
        command
    }

    fn run(&self, host: &Host, start: &str) -> String {
        host.run(self.take(start))
    }

    fn join(&self, host: &Host, printed: &str, zone: &str) {
        let line = join_line(printed, zone);
        let token = line.split(' ').nth(4).unwrap();
        assert_eq!(self.take(&line.replace(token, "TOKEN")).replace("TOKEN", token), line);
        assert!(host.run(&line).contains("as a master and a node"));
    }
}

/// Another binary that behaves the same.
fn write_new_binary(lab: &Lab, name: &str) {
    lab::succeeds(&mut lab.shell(&format!("cp package/trireme {name}; echo {name} >> {name}")));
}

fn runs_binary(host: &Host, file: &str) -> bool {
    // With `--silent`, cmp reads nothing if the sizes differ.
    let script = format!(
        "pids=$(pgrep --full '^/usr/local/bin/trireme (master|node)'); for pid in $pids; do cmp --silent {file} /proc/$pid/exe; done"
    );
    attempt(&mut host.command(&script)).is_ok()
}

async fn until_succeeds(host: &Host<'_>, script: &str) -> String {
    until(script, TIMEOUT, || async { attempt(&mut host.command(script)) }).await
}

/// Without systemd, nothing starts it again.
fn stop_service(host: &Host, service: &str) {
    host.run(&format!(
        "kill $(cut -d' ' -f1 /run/trireme-{service}.pid); while pgrep --full '^/usr/local/bin/trireme {service}'; do sleep 0.1; done"
    ));
}

fn has_shared_address(host: &Host) -> bool {
    host.run("ip -brief addr").contains("192.0.2.100/")
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_guide_gives_a_cluster_that_survives_a_lost_master_an_upgrade_and_a_recovery() {
    let lab = Lab::enter();
    let guide = Guide::read();
    let [mut m1, m2, mut m3] = [1, 2, 3].map(|number| lab.machine(number));
    let untouched = m2.state();
    let printed = guide.run(&m1, "trireme init");
    guide.join(&m2, &printed, "b");
    guide.join(&m3, &printed, "c");
    guide.run(&m1, "trireme kubeconfig --merge");
    assert_eq!(guide.run(&m1, "kubectl get nodes").matches(" Ready ").count(), 3);
    fs::write(lab.path("kubeconfig"), m1.run("trireme kubeconfig")).unwrap();
    user::build_image(&lab);
    assert!(guide.run(&m1, "trireme image load").contains("app:1 is on 3 nodes"));
    run_pod(&lab, "stays", "m2").await;
    let before = containers(&lab);

    let mut writes = Writes::default();
    assert!(has_shared_address(&m1));
    writes.during(&lab, || m1.power_off());
    until_prints(&lab, "create namespace after-the-loss -o name", "namespace/after-the-loss").await;
    assert!(m2.run("trireme status").lines().any(|line| line.contains("m1") && line.contains("no response")));
    assert!(m2.refused("trireme recover").contains("has a quorum"));
    m1.power_on();
    m1.run("trireme init --zone a");
    assert_eq!([&m1, &m2, &m3].map(has_shared_address).iter().filter(|has| **has).count(), 1);

    writes.failures.clear();
    write_new_binary(&lab, "trireme-new");
    writes.during(&lab, || guide.run(&m1, "trireme upgrade"));
    assert_eq!(writes.failures, Vec::<String>::new());
    assert!([&m1, &m2, &m3].iter().all(|host| runs_binary(host, "trireme-new")));
    assert_eq!(containers(&lab), before);
    assert_eq!(guide.run(&m1, "trireme status").matches("running").count(), 6);
    assert!(guide.run(&m1, "trireme doctor").contains("master 192.0.2.13"));
    assert!(guide.run(&m1, "trireme logs").contains("master is running"));
    guide.run(&m1, "trireme support-bundle");
    assert!(m1.run("tar -tzf trireme-support-*.tar.gz").contains("machines/m3/node.log"));

    // Only a master that has caught up has every write.
    m2.run("kubectl --kubeconfig /etc/trireme/admin.kubeconfig --server https://127.0.0.1:6443 get namespaces");
    m1.power_off();
    m3.power_off();
    let printed = guide.run(&m2, "trireme recover");
    assert!(printed.contains("May be missing"), "{printed}");
    until("the API responds", TIMEOUT, || async { try_kubectl(&lab, "get namespaces") }).await;
    writes.assert_none_is_lost(&lab);
    run_pod(&lab, "after-the-recovery", "m2").await;
    assert!(containers(&lab).contains(&before));
    m1.power_on();
    assert!(m1.run("trireme init --zone a").contains("The cluster was recovered at 192.0.2.12; joining it"));
    guide.run(&m2, "trireme token");
    guide.run(&m2, "trireme token list");
    guide.run(&m2, "trireme token revoke");
    guide.run(&m2, "trireme node remove");
    until_prints(&lab, READY_NODES, "True True").await;

    assert!(guide.run(&m2, "trireme reset").contains("Data from before a recovery"));
    m2.run("rm -r /var/lib/trireme-master/before-recovery-*; rmdir /var/lib/trireme-master");
    assert_eq!(m2.state(), untouched);
    until_prints(&lab, "get nodes -o name", "node/m1").await;
    kubectl(&lab, "create namespace after-the-reset");
    assert_eq!(guide.0.take(), BTreeSet::new());
}
