//! Machines that use a CNI plugin instead of the built-in pod network.

use super::lab::Lab;

#[test]
#[ignore = "needs root"]
fn init_succeeds_before_a_cni_plugin_is_installed() {
    let lab = Lab::enter();
    let m1 = lab.machine(1);
    let printed = m1.run("trireme init --zone a --set cni-conf-dir=/etc/trireme-test-cni 2>&1");
    assert!(printed.contains("NotReady until a CNI plugin runs"), "{printed}");
    assert!(m1.run("kubectl --kubeconfig /etc/trireme/admin.kubeconfig get nodes").contains("NotReady"));
}
