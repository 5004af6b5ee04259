//! Runs the example drivers.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::PathBuf,
    process::{Child, Command},
};

use serde_json::Value;
use trireme_tests::{cache, cluster::Cluster};

use crate::workloads::namespace::{eventually, require};

pub const CSI_DRIVER: &str = "zonal.csi.trireme.io";

pub fn example(file: &str) -> PathBuf {
    std::env::current_dir().unwrap().join("../examples").join(file)
}

/// What a node has instead of `/var/lib/kubelet`.
pub fn kubelet_dir(cluster: &Cluster, node: &str) -> PathBuf {
    cluster.layout().process(node).join("pods")
}

/// Is killed when it is dropped.
pub struct Driver {
    child: Child,
    /// Has the log, and the files that hold calls.
    pub dir: PathBuf,
}

impl Driver {
    /// `arguments` may name the driver's directory as `DIR`.
    pub fn start(cluster: &Cluster, name: &str, program: &str, arguments: &str) -> Self {
        let dir = cluster.dir().join("drivers").join(name);
        fs::create_dir_all(&dir).unwrap();
        let log = File::create(dir.join("log")).unwrap();
        let mut command = Command::new(cache::dir().join("python/bin/python"));
        command.arg(example(program)).args(arguments.replace("FOLDER", &dir.to_string_lossy()).split(' '));
        command.env("KUBECONFIG", cluster.kubeconfig()).env("NO_PROXY", "*").env("PYTHONDONTWRITEBYTECODE", "1");
        let child =
            command.stdout(log.try_clone().unwrap()).stderr(log).spawn().expect("`cargo xtask packages test` installs Python");
        Self { child, dir }
    }

    pub fn on_node(cluster: &Cluster, node: &str, program: &str, arguments: &str) -> Self {
        let arguments = format!("{arguments} --hold-dir FOLDER --kubelet-dir {}", kubelet_dir(cluster, node).display());
        Self::start(cluster, &format!("{node}-{}", program.replace('/', "-")), program, &arguments)
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.join("log")).unwrap()
    }

    /// Starts `trigger`, and returns when the driver is stuck `before` or `after` the effect of a call. It goes on when the
    /// result is dropped.
    pub async fn hold(&self, call: &str, moment: &str, trigger: impl Future<Output = ()>) -> Hold {
        let held = || self.log().matches(&format!("{call} held {moment}")).count();
        let earlier = held();
        let hold = Hold(self.dir.join(format!("{call}.{moment}")));
        File::create(&hold.0).unwrap();
        trigger.await;
        eventually(&format!("{call} is held {moment} its effect"), async || require(held(), |count| *count > earlier)).await;
        hold
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
        if std::thread::panicking() {
            let log = self.log();
            let lines: Vec<&str> = log.lines().collect();
            eprintln!("{}:\n{}", self.dir.display(), lines[lines.len().saturating_sub(20)..].join("\n"));
        }
    }
}

pub struct Hold(PathBuf);

impl Drop for Hold {
    fn drop(&mut self) {
        drop(fs::remove_file(&self.0));
    }
}

/// The CSI driver with all its processes.
pub struct Storage {
    pub controller: Driver,
    pub nodes: BTreeMap<&'static str, Driver>,
}

impl Storage {
    pub const MAX_VOLUMES: usize = 4;

    pub async fn start(cluster: &Cluster, nodes: &[(&'static str, &str)]) -> Self {
        cluster.kubectl().ok(&["apply", "--filename", &example("csi/driver.yaml").to_string_lossy()]);
        let disks = format!("--storage {}", cluster.dir().join("disks").display());
        let controller = Driver::start(cluster, "controller", "csi/controller.py", &disks);
        let start = |(node, zone): &(&'static str, &str)| {
            let arguments = format!("{disks} --node {node} --zone {zone} --max-volumes {}", Self::MAX_VOLUMES);
            (*node, Driver::on_node(cluster, node, "csi/node.py", &arguments))
        };
        let storage = Self { controller, nodes: nodes.iter().map(start).collect() };
        eventually("the driver has registered on its nodes", async || {
            let all: Value = serde_json::from_str(&cluster.kubectl().ok(&["get", "csinodes", "--output", "json"])).unwrap();
            let has_driver = |node: &&Value| node["spec"]["drivers"][0]["name"] == CSI_DRIVER;
            require(all["items"].as_array().unwrap().iter().filter(has_driver).count(), |count| *count == nodes.len())
        })
        .await;
        storage
    }
}

/// Kills a node's agent, and starts it again after `meanwhile`. Its containers run on.
pub async fn restart_agent(cluster: &Cluster, node: &str, meanwhile: impl FnOnce()) {
    let run = async |command: &str| {
        let output = tokio::process::Command::from(cluster.command(&[command, node])).output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    run("kill").await;
    meanwhile();
    run("start").await;
}
