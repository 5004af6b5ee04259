//! Machines whose binaries differ.

use std::fs;

use trireme_tests::cache;

use super::{four_machines, listed, until_healthy};
use crate::real::{
    lab::{Lab, join_line, succeeds},
    runs_binary, until_succeeds,
    user::{Writes, containers, kubectl, load_image, run_pod, until_prints},
    write_new_binary,
};

#[tokio::test]
#[ignore = "needs root"]
async fn an_upgrade_goes_round_machines_that_are_off_and_they_catch_up() {
    let lab = Lab::with_systemd();
    let [m1, m2, mut m3, mut m4] = four_machines(&lab, "--shared-address 192.0.2.100");
    let mut writes = Writes::default();
    m3.power_off();
    m4.power_off();
    write_new_binary(&lab, "new");
    let printed = writes.during(&lab, || m1.run("trireme upgrade new"));
    assert!(["Skipping m3", "Skipping m4", "[2/2] m1 in a is upgraded"].iter().all(|line| printed.contains(line)), "{printed}");
    assert!(listed(&m1, "m4")["notes"].to_string().contains("waits for the masters' binary"));

    m3.power_on();
    m4.power_on();
    let m5 = lab.machine(5);
    assert!(m5.run(&join_line(&m1.run("trireme token"), "a")).contains("The masters run another binary"));
    until_healthy(&[&m1, &m2, &m3, &m4, &m5]).await;
    assert!([&m1, &m2, &m3, &m4, &m5].iter().all(|host| runs_binary(host, "new")));
    assert_eq!(listed(&m1, "m5")["version"], env!("CARGO_PKG_VERSION"));

    m4.power_off();
    writes.during(&lab, || m1.run("trireme upgrade --back"));
    m4.power_on();
    until_healthy(&[&m1, &m2, &m3, &m4, &m5]).await;
    assert!([&m1, &m2, &m3, &m4, &m5].iter().all(|host| runs_binary(host, "package/trireme")));
    writes.assert_none_is_lost(&lab);
}

#[tokio::test]
#[ignore = "needs root"]
async fn machines_of_0_3_0_are_upgraded_and_can_then_be_changed() {
    let lab = Lab::with_systemd();
    let released = cache::dir().join("released/0.3.0/trireme");
    assert!(released.exists(), "run `cargo xtask released`");
    succeeds(&mut lab.shell(&format!("mkdir old; strip -o old/trireme {}", released.display())));
    let [mut m1, m2, mut m3, m4] = [1, 2, 3, 4].map(|number| lab.machine(number));
    let line = join_line(&m1.run("old/trireme init --zone a --shared-address 192.0.2.100"), "b");
    m2.run(&format!("old/{line}"));
    m3.run(&format!("old/{line} --role node"));
    fs::write(lab.path("kubeconfig"), m1.run("trireme kubeconfig")).unwrap();
    load_image(&lab, &m1);
    run_pod(&lab, "one", "m1").await;
    run_pod(&lab, "two", "m3").await;
    let before = containers(&lab);
    assert!(m4.refused(&line).contains("run `trireme upgrade` on a master first"));
    assert!(m1.refused("package/trireme configure --cluster --set max-pods=77").contains("run `trireme upgrade` first"));

    m1.run("trireme upgrade package/trireme");
    assert!(m1.refused("trireme upgrade old/trireme").contains("--allow-downgrade"));
    m4.run(&format!("{} --role tie-breaker", join_line(&m1.run("trireme token"), "c")));
    m1.run("trireme configure --cluster --set max-pods=77 --env HTTPS_PROXY=http://192.0.2.1:3128 --api-name k8s.example.com");
    m3.run("grep --quiet HTTPS_PROXY /proc/$(systemctl show --value --property MainPID trireme-node)/environ");
    m1.replace_address("192.0.2.41");
    m3.replace_address("192.0.2.43");
    m2.run("trireme configure --master-data-dir /var/lib/store");
    until_succeeds(&m2, "trireme status | grep -c '192.0.2.4[13] ' | grep 2").await;
    until_healthy(&[&m1, &m2, &m3, &m4]).await;
    until_prints(&lab, "get nodes -o jsonpath={..capacity.pods}", "77 77 77").await;
    m1.run("trireme snapshot save backup; trireme recover --snapshot backup --yes");
    until_healthy(&[&m1, &m2, &m3, &m4]).await;
    kubectl(&lab, "--tls-server-name k8s.example.com get namespace default");
    assert_eq!(containers(&lab), before);
}
