//! A containerd for one test. Needs root and the packages containerd, containernetworking-plugins and busybox-static.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use serde_json::json;

use super::{busybox, require_root};
use crate::{
    cri::{CriRuntime, Owner},
    image::build::busybox_image,
    runtime::Runtime,
};

const PAUSE_IMAGE: &str = "localhost/pause:test";

/// Dropping it kills the process.
pub struct Containerd {
    process: Child,
    socket: PathBuf,
}

impl Containerd {
    /// Starts it with its data in `dir`, and with busybox under the name `image`. A CNI plugin chooses the addresses of its pods.
    pub async fn start(dir: &Path, socket: &Path, image: &str) -> Containerd {
        require_root();
        let config = write_config(dir, socket);
        let log = fs::File::create(dir.join("containerd.log")).unwrap();
        let process = Command::new("containerd").arg("--config").arg(config).stdout(Stdio::null()).stderr(log).spawn();
        let process = process.expect("this test needs the package containerd (apt-get install containerd)");
        let containerd = Containerd { process, socket: socket.to_owned() };
        let runtime = containerd.connect("loader").await;
        let busybox = busybox_image(&busybox()).unwrap();
        let pause = busybox.clone().config("Cmd", json!(["sleep", "100000"]));
        for (content, name) in [(&busybox, image), (&pause, PAUSE_IMAGE)] {
            let archive = dir.join("image.tar");
            content.write_docker_archive(&archive, name).unwrap();
            let loaded = runtime.load_image(&archive, name).await.unwrap();
            assert!(loaded.references.iter().any(|reference| reference == name), "{loaded:?}");
        }
        containerd
    }

    /// The runtime of a node.
    pub async fn connect(&self, node: &str) -> CriRuntime {
        for _ in 0..100 {
            if let Ok(runtime) = CriRuntime::connect(&self.socket, owner(node)).await {
                return runtime;
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        panic!("containerd does not answer at {}", self.socket.display())
    }
}

impl Drop for Containerd {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub fn owner(node: &str) -> Owner {
    Owner { cluster: "test".to_owned(), node: node.to_owned() }
}

fn write_config(dir: &Path, socket: &Path) -> PathBuf {
    let addresses = json!({
        "type": "host-local", "subnet": "10.88.0.0/24", "routes": [{ "dst": "0.0.0.0/0" }], "dataDir": dir.join("addresses"),
    });
    let network = json!({ "cniVersion": "0.4.0", "name": "test", "plugins": [{ "type": "ptp", "ipam": addresses }] });
    fs::create_dir(dir.join("cni")).unwrap();
    fs::write(dir.join("cni/test.conflist"), network.to_string()).unwrap();
    let path = dir.join("config.toml");
    let dir = dir.display();
    let socket = socket.display();
    let config = format!(
        "version = 2
        root = '{dir}/root'
        state = '{dir}/state'
        [grpc]
        address = '{socket}'
        [plugins.'io.containerd.grpc.v1.cri']
        sandbox_image = '{PAUSE_IMAGE}'
        restrict_oom_score_adj = true
        [plugins.'io.containerd.grpc.v1.cri'.cni]
        bin_dir = '/usr/lib/cni'
        conf_dir = '{dir}/cni'"
    );
    fs::write(&path, config).unwrap();
    path
}
