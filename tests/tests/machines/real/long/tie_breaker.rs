//! Two machines and a tie-breaker.

use std::fs;

use super::{listed, until_healthy};
use crate::real::{
    lab::{Lab, join_line},
    runs_binary,
    user::{Writes, kubectl, load_image, until_prints},
    write_new_binary,
};

const RUNNING_PODS: &str = r#"get pods -o 'jsonpath={.items[?(@.status.containerStatuses[0].ready==true)].spec.nodeName}'"#;

#[tokio::test]
#[ignore = "needs root"]
async fn two_machines_and_a_tie_breaker_survive_the_loss_of_each_one() {
    let lab = Lab::with_systemd();
    let mut hosts = [1, 2, 3].map(|number| lab.machine(number));
    let [m1, m2, m3] = &hosts;
    let printed = m1.run("trireme init --zone a --shared-address 192.0.2.100");
    assert!(m2.run(&join_line(&printed, "b")).contains("--role tie-breaker"));
    m3.run(&format!("{} --role tie-breaker", join_line(&printed, "c")));
    fs::write(lab.path("kubeconfig"), m1.run("trireme kubeconfig")).unwrap();
    load_image(&lab, m1);
    assert_eq!(listed(m1, "m3")["role"], "tie-breaker");
    assert_eq!(kubectl(&lab, "get nodes -o name"), "node/m1\nnode/m2");
    until_prints(&lab, "get endpointslice kubernetes -o jsonpath={.endpoints[*].addresses[0]}", "192.0.2.11 192.0.2.12").await;
    assert_eq!(m3.run("ls /etc/trireme/pki | grep key; ss -Hltn | grep -E ':(6443|2379) ' || true"), "peer.key");
    kubectl(&lab, "create deployment web --image app:1 --replicas 2 -- sleep 4242");
    kubectl(&lab, "rollout status deployment web");

    let mut writes = Writes::default();
    for (lost, survivor) in [(0, Some("m2")), (1, Some("m1")), (2, None)] {
        writes.during(&lab, || hosts[lost].power_off());
        until_prints(&lab, &format!("create namespace without-{lost} -o name"), &format!("namespace/without-{lost}")).await;
        if let Some(node) = survivor {
            until_prints(&lab, &format!("{RUNNING_PODS} --field-selector spec.nodeName={node}"), &format!("{node} {node}")).await;
        }
        hosts[lost].power_on();
        until_healthy(&hosts.each_ref()).await;
    }

    let [m1, _, m3] = &hosts;
    writes.failures.clear();
    write_new_binary(&lab, "new");
    writes.during(&lab, || m1.run("trireme upgrade new"));
    assert_eq!(writes.failures, Vec::<String>::new());
    assert!(runs_binary(m3, "new"));
    m1.run("trireme rotate-authority; trireme rotate-authority --finish");
    until_healthy(&hosts.each_ref()).await;
    fs::write(lab.path("kubeconfig"), m1.run("trireme kubeconfig")).unwrap();
    m3.run("trireme reset --yes");
    assert_eq!(m1.run("trireme member list").matches("voter").count(), 2);
    writes.assert_none_is_lost(&lab);
}
