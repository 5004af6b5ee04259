//! What `init`, `join` and `upgrade` refuse. The machine must be as it was.

use std::{fs, time::Duration};

use super::{
    lab::{Lab, join_line, succeeds},
    runs_binary,
};

#[test]
#[ignore = "needs root"]
fn a_mistake_gets_one_line_and_changes_nothing() {
    let lab = Lab::enter();
    let [m1, m2, other] = [1, 2, 3].map(|number| lab.machine(number));
    let untouched = m2.state();
    let line = join_line(&m1.run("trireme init --zone a"), "b");
    let expired = join_line(&m1.run("trireme token --valid-for 1s"), "b");
    let for_nodes = join_line(&m1.run("trireme token --nodes-only"), "b");
    other.run("trireme init --zone a --role master");
    std::thread::sleep(Duration::from_secs(1));
    let signature = line.split('.').nth(5).unwrap();
    let faketime = "LD_PRELOAD=$(ls /usr/lib/*/faketime/libfaketimeMT.so.1) FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME=-2h";
    let listening =
        "busybox nc -l -p 10250 >/dev/null 2>&1 & trap \"kill $!\" EXIT; until ss -ltn | grep -q 10250; do sleep 0.1; done;";
    for (command, expected) in [
        (line.replace(signature, &"0".repeat(32)), "the token is wrong"),
        (line.replace(signature, "0"), "the token is incomplete"),
        (expired, "the token expired"),
        (format!("{for_nodes} --role both"), "admits only nodes"),
        (line.replace(&m1.address, &other.address), "CA that does not match the token"),
        (line.replace(&m1.address, &m2.address), "check the address"),
        (line.replace("--zone b", "--zone ZONE"), "replace ZONE"),
        (format!("{line} --name m1"), "has a machine with the name m1"),
        (format!("{for_nodes} --name kubernetes"), "reserved for the masters"),
        (format!("{line} --address 192.0.2.99"), "does not have the address"),
        (format!("{listening} {line}"), "10250 is in use"),
        (format!("{faketime} {line}"), "behind the clock of 192.0.2.11"),
        (format!("{line} --set max-pods=many"), "max-pods: invalid value"),
        // This one is a member by the time it fails.
        (format!("{line} --set scheduler-config=/missing"), "the master has stopped: --scheduler-config"),
        ("trireme init --zone a --shared-address 192.0.2.11".to_owned(), "another machine has the address"),
        ("trireme init --zone a --shared-address 198.51.100.1".to_owned(), "in 192.0.2.0/24"),
        ("trireme init --zone a --set pod-cidr=10.96.0.0/16".to_owned(), "overlaps"),
        ("trireme upgrade package/trireme".to_owned(), "not in a cluster"),
    ] {
        let problem = m2.refused(&command);
        assert!(problem.contains(expected), "{command}: {problem}");
        assert_eq!(m2.state(), untouched, "{command}");
    }
    let kubectl = "kubectl --kubeconfig /etc/trireme/admin.kubeconfig";
    assert_eq!(m1.run(&format!("{kubectl} get --raw /trireme/v1/machines")).matches("name").count(), 1);
    assert_eq!(m1.run("trireme member list").lines().count(), 2);
    assert!(m1.refused("trireme init --zone b").contains("run `trireme configure --zone b`"));
    assert!(other.refused(&line.replace("--zone b", "--zone a")).contains("in another cluster"));

    m1.run(&format!("{kubectl} create clusterrolebinding all --clusterrole cluster-admin --user ann"));
    for path in ["/trireme/v1/machine/report", "/trireme/v1/machines", "/api/v1/nodes/m1/proxy/trireme/v1/machine/report"] {
        assert!(m1.refused(&format!("{kubectl} --as ann get --raw {path}")).contains("only members of system:masters"), "{path}");
    }

    let mut header = fs::read("/bin/true").unwrap();
    header[18] = if cfg!(target_arch = "x86_64") { 183 } else { 62 };
    fs::write(lab.path("foreign"), header).unwrap();
    succeeds(&mut lab.shell("echo text > text"));
    for (file, expected) in
        [("foreign", "specify a binary for that architecture"), ("text", "not a binary"), ("/bin/true", "is not trireme")]
    {
        let problem = m1.refused(&format!("trireme upgrade {file}"));
        assert!(problem.contains(expected), "{problem}");
    }
    assert!(runs_binary(&m1, "package/trireme"));
}
