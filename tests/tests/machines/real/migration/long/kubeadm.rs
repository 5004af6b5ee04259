//! A cluster of kubeadm in the lab: the control plane on `m1`, kubelets on `m1` and `m2`, and the API at 192.0.2.100.

use std::{fs, path::PathBuf};

use serde_json::json;
use trireme_tests::{
    cache,
    image::{busybox, packaged, programs_layer},
};

use crate::real::lab::{Host, Lab, succeeds};

pub const IMPORT: &str = "trireme migrate import --zone a --shared-address 192.0.2.100";
pub const STOP_CONTROLLERS: &str = "mkdir -p /etc/kubernetes/manifests-before-trireme
    mv /etc/kubernetes/manifests/kube-controller-manager.yaml /etc/kubernetes/manifests/kube-scheduler.yaml \
        /etc/kubernetes/manifests-before-trireme
    while pgrep --full '^kube-(controller-manager|scheduler)'; do sleep 0.2; done";

/// The directory with the programs of a task of `cargo xtask`.
pub fn programs(task: &str) -> PathBuf {
    let directory = cache::dir().join(task).join("bin");
    assert!(directory.exists(), "run `cargo xtask {task}`");
    directory
}

/// Afterwards, the lab's `kubeconfig` is kubeadm's `admin.conf`.
pub fn create(lab: &Lab) -> [Host<'_>; 2] {
    let kubernetes = programs("kubernetes");
    copy_files(lab);
    build_images(lab);
    let hosts = [1, 2].map(|number| lab.machine(number));
    for host in &hosts {
        let mut prepare = host.command(". files/prepare-machine.sh");
        succeeds(prepare.env("ADDRESS", &host.address).env("KUBELET", programs("kubelet")).env("KUBERNETES", &kubernetes));
    }
    let [m1, m2] = &hosts;
    m1.run(
        "ip addr add 192.0.2.100/32 dev eth0
        install -D files/encryption.yaml /etc/kubernetes/pki/encryption.yaml
        kubeadm init --config files/kubeadm.yaml
        cp /etc/kubernetes/admin.conf kubeconfig",
    );
    let join = m1.run("kubeadm token create --print-join-command");
    m2.run(&format!("mkdir /var/lib/shop; {join} --ignore-preflight-errors all"));
    as_user(lab, ". files/deploy-shop.sh");
    hosts
}

/// Gives the lab the directory `files`.
pub fn copy_files(lab: &Lab) {
    let files = std::env::var("CARGO_MANIFEST_DIR").unwrap() + "/tests/machines/real/migration/files";
    let version = format!("$({}/kubeadm version --output short)", programs("kubernetes").display());
    succeeds(&mut lab.shell(&format!(r#"cp -r {files} files; sed -i "s/\$VERSION/{version}/" files/kubeadm.yaml"#)));
}

/// Runs a script in which kubectl and helm use the lab's kubeconfig.
pub fn as_user(lab: &Lab, script: &str) -> String {
    let script = format!("PATH={}:$PATH\n{script}", programs("helm").display());
    succeeds(lab.shell(&script).env("KUBECONFIG", lab.path("kubeconfig")))
}

fn build_images(lab: &Lab) {
    let in_directory = |task: &str, name: &str| programs(task).join(name).to_string_lossy().into_owned();
    let mut control_plane = vec![(in_directory("kubelet", "etcd"), "usr/local/bin/etcd".to_owned())];
    for name in ["iptables", "iptables-save", "iptables-restore"] {
        control_plane.push(("/usr/sbin/xtables-nft-multi".to_owned(), format!("usr/local/bin/{name}")));
    }
    for extension in fs::read_dir(format!("/usr/lib/{}-linux-gnu/xtables", std::env::consts::ARCH)).unwrap() {
        let path = extension.unwrap().path().to_string_lossy().into_owned();
        control_plane.push((path.clone(), path[1..].to_owned()));
    }
    for name in ["kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy"] {
        control_plane.push((in_directory("kubernetes", name), format!("usr/local/bin/{name}")));
    }
    let control_plane: Vec<(&str, &str)> = control_plane.iter().map(|(path, name)| (path.as_str(), name.as_str())).collect();
    let control_plane = programs_layer(&control_plane).finish().unwrap();
    let core_dns = programs_layer(&[(&in_directory("kubelet", "coredns"), "coredns")]).finish().unwrap();
    let images = [
        ("kubernetes", busybox().layer(control_plane).config("Env", json!(["PATH=/usr/local/bin:/bin"]))),
        ("coredns", busybox().layer(core_dns).config("Entrypoint", json!(["/coredns"]))),
        ("pause", busybox().config("Cmd", json!(["sleep", "inf"]))),
    ];
    fs::create_dir(lab.path("images")).unwrap();
    for (name, image) in images {
        image.write_docker_archive(&lab.path(&format!("images/{name}.tar")), &format!("example.test/{name}:1")).unwrap();
    }
    fs::copy(packaged("python"), lab.path("images/python.tar")).unwrap();
}
