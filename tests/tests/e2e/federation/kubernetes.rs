//! A control plane of Kubernetes itself: etcd, kube-apiserver and kube-controller-manager. Its ports are fixed, so it needs a
//! network of its own.

use std::{
    fs::{self, File},
    path::PathBuf,
    process::{Child, Command},
};

use trireme_tests::{cache, kubectl::Kubectl};

const ETCD: &str = "--data-dir etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379";
const API_SERVER: &str = "--etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --cert-dir . --token-auth-file tokens \
    --service-account-key-file key --service-account-signing-key-file key --service-account-issuer https://member \
    --authorization-mode RBAC --service-cluster-ip-range 10.200.0.0/24";
const CONTROLLERS: &str = "--kubeconfig kubeconfig --leader-elect=false --secure-port 0 --service-account-private-key-file key";
/// `Kubectl` uses the context `trireme`.
const KUBECONFIG: &str = "
apiVersion: v1
kind: Config
current-context: trireme
clusters: [{name: member, cluster: {server: 'https://127.0.0.1:6443', certificate-authority: apiserver.crt}}]
users: [{name: admin, user: {token: admin-token}}]
contexts: [{name: trireme, context: {cluster: member, user: admin}}]
";

pub struct Kubernetes {
    dir: tempfile::TempDir,
    processes: Vec<Child>,
}

impl Kubernetes {
    pub async fn start() -> Self {
        let programs = cache::dir().join("kubernetes/bin");
        assert!(programs.exists(), "run `cargo xtask kubernetes`");
        let mut plane = Self { dir: tempfile::tempdir().unwrap(), processes: Vec::new() };
        fs::write(plane.dir.path().join("tokens"), "admin-token,admin,1,system:masters\n").unwrap();
        fs::write(plane.kubeconfig(), KUBECONFIG).unwrap();
        assert!(
            Command::new("openssl").args(["genrsa", "-out", "key", "2048"]).current_dir(&plane.dir).status().unwrap().success()
        );
        plane.spawn("etcd".into(), ETCD);
        plane.spawn(programs.join("kube-apiserver"), API_SERVER);
        plane.kubectl().until("get --raw /readyz", |response| response == "ok").await;
        plane.spawn(programs.join("kube-controller-manager"), CONTROLLERS);
        plane.kubectl().until_shows("serviceaccount/default", "{.metadata.name}", "default").await;
        plane
    }

    fn spawn(&mut self, program: PathBuf, arguments: &str) {
        let log = File::create(self.dir.path().join(program.file_name().unwrap()).with_extension("log")).unwrap();
        let mut command = Command::new(program);
        command.args(arguments.split_whitespace()).current_dir(&self.dir).stdout(log.try_clone().unwrap()).stderr(log);
        self.processes.push(command.spawn().unwrap());
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.dir.path().join("kubeconfig")
    }

    pub fn kubectl(&self) -> Kubectl {
        Kubectl::installed(self.kubeconfig(), self.dir.path())
    }
}

impl Drop for Kubernetes {
    fn drop(&mut self) {
        for process in &mut self.processes {
            drop(process.kill());
            drop(process.wait());
        }
    }
}
