//! A machine as people have it, in a network and a mount namespace of the test's own.

use std::{
    fs::{self, File},
    net::TcpStream,
    path::{Path, PathBuf},
    process::{Child, Command},
    time::Duration,
};

use serde_json::json;
use trireme_tests::{
    cluster::Cluster,
    isolated_network::{self, configure},
    wait::until,
};

pub const TIMEOUT: Duration = Duration::from_secs(120);
/// The machine's own address. Its resolver gives it for Docker Hub and for [`OUTSIDE_NAME`].
const ADDRESS: &str = "192.0.2.2";
pub const OUTSIDE_NAME: &str = "outside.test";

/// Has a stub resolver without a file that names the servers behind it, and two registries with the same content: Docker Hub,
/// with a self-signed certificate, and `localhost:5000`.
pub struct Machine {
    dir: tempfile::TempDir,
    daemons: Vec<Child>,
}

impl Machine {
    pub async fn enter() -> Machine {
        isolated_network::enter();
        let mut machine = Machine { dir: tempfile::tempdir().expect("a directory"), daemons: Vec::new() };
        machine.run(
            "echo nameserver 127.0.0.53 > resolv.conf
            mount --bind resolv.conf /etc/resolv.conf
            for file in /run/systemd/resolve/resolv.conf /run/NetworkManager/no-stub-resolv.conf; do
              [ ! -e $file ] || mount --bind resolv.conf $file
            done
            openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout hub.key -out hub.crt \
              -subj /CN=hub -addext subjectAltName=DNS:registry-1.docker.io
            mount -t tmpfs tmpfs /etc/containerd
            install -D hub.crt /etc/containerd/certs.d/docker.io/ca.crt",
        );
        machine.start(&format!(
            "dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --bind-interfaces --listen-address=127.0.0.53 \
             --host-record=registry-1.docker.io,{OUTSIDE_NAME},{ADDRESS} --local=/#/"
        ));
        let hub = json!({ "addr": format!("{ADDRESS}:443"), "tls": { "certificate": "hub.crt", "key": "hub.key" } });
        for (name, http) in [("hub", hub), ("local", json!({ "addr": "127.0.0.1:5000" }))] {
            let storage = json!({ "filesystem": { "rootdirectory": machine.path("registry") } });
            let config = json!({ "version": "0.1", "http": http, "storage": storage });
            fs::write(machine.path(name), config.to_string()).expect("the directory is writable");
            machine.start(&format!("docker-registry serve {name}"));
            let address = http["addr"].as_str().expect("an address");
            until("the registry listens", TIMEOUT, || async { TcpStream::connect(address) }).await;
        }
        machine
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Runs a script in the machine's directory.
    pub fn run(&self, script: &str) {
        configure(&format!("cd {}\n{script}", self.dir.path().display()));
    }

    /// Starts a program that runs until the end of the test.
    pub fn start(&mut self, command: &str) {
        let log = File::options().create(true).append(true).open(self.path("daemons.log")).expect("the directory is writable");
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("exec {command}")]).current_dir(self.dir.path());
        self.daemons.push(shell.stdout(log.try_clone().expect("a descriptor")).stderr(log).spawn().expect("sh runs"));
    }

    /// Builds an image with buildah, from the one layer of a `docker save` archive and the further lines of a Containerfile, and
    /// pushes it.
    pub fn publish(&self, name: &str, base: &Path, lines: &str) {
        let containerfile = format!("FROM scratch\nADD root.tar /\nENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/bin\n{lines}\n");
        fs::write(self.path("Containerfile"), containerfile).expect("the directory is writable");
        let buildah = "buildah --root $PWD/buildah --runroot $PWD/buildah-run --storage-driver overlay \
                       --storage-opt overlay.skip_mount_home=true";
        self.run(&format!(
            "mkdir -p context
            tar -xOf {} --wildcards '*layer.tar' > context/root.tar
            {buildah} build --quiet --layers --isolation chroot --file Containerfile --tag built context
            {buildah} push --quiet --tls-verify=false built docker://localhost:5000/{name}",
            base.display()
        ));
    }

    /// Publishes busybox as `library/busybox:1`. Its containers are not root, and sleep.
    pub fn publish_busybox(&self) {
        let archive = self.path("busybox.tar");
        trireme_tests::image::busybox().write_docker_archive(&archive, "busybox:1").expect("the directory is writable");
        self.publish("library/busybox:1", &archive, "USER worker\nSTOPSIGNAL SIGKILL\nCMD [\"sleep\", \"3600\"]");
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", trireme_localcluster::layout::last_lines(&self.path("daemons.log"), 10));
        }
        for daemon in self.daemons.iter_mut().rev() {
            drop(daemon.kill().and_then(|()| daemon.wait()));
        }
    }
}

/// Starts a pod on a node, with these further fields of its spec.
pub fn run_pod(cluster: &Cluster, name: &str, image: &str, mut spec: serde_json::Value) {
    spec["containers"] = json!([{ "name": "main", "image": image }]);
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name }, "spec": spec });
    cluster.kubectl().ok_with_input(&["apply", "-f", "-"], &pod.to_string());
}

/// Repeats a script in a pod until it succeeds, and returns its output.
pub async fn until_succeeds(cluster: &Cluster, pod: &str, script: &str) -> String {
    until(&format!("`{script}` in {pod}"), TIMEOUT, || async {
        let output = cluster.kubectl().run(&["exec", pod, "--", "sh", "-c", script], "");
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
        }
        let events = cluster.kubectl().ok(&["get", "events", "--field-selector=type=Warning"]);
        Err(format!("{}{events}", String::from_utf8_lossy(&output.stderr)))
    })
    .await
}

/// Checks from a pod that the cluster's DNS, the machine's resolver and the API response.
pub async fn assert_connected(cluster: &Cluster, pod: &str) {
    until_succeeds(cluster, pod, &format!("nslookup -type=a {OUTSIDE_NAME}. | grep {ADDRESS}")).await;
    until_succeeds(cluster, pod, "nc -w 2 kubernetes.default.svc.cluster.local 443 -e true").await;
}
