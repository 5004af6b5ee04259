//! Full disks: each master's directory is on its own small file system, which is filled and freed again.

use std::{
    collections::BTreeMap,
    fs,
    path::PathBuf,
    process::{Command, Output},
    sync::Mutex,
    time::Duration,
};

use nix::unistd::Pid;
use serde_json::Value;
use tokio::time::sleep;
use trireme_jepsen::cluster::Filler;
use trireme_tests::{
    cluster::{Cluster, Pods},
    etcdctl::Etcdctl,
    wait::until,
};

const TIMEOUT: Duration = Duration::from_secs(60);
const DISK_SIZE: &str = "size=256m";
/// The error that etcd's clients get from a full disk.
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

/// The file systems of the masters' directories.
struct Disks<'c> {
    cluster: &'c Cluster,
    mounted: Vec<PathBuf>,
    /// The file that fills the disk of each master whose disk is full.
    fillers: Mutex<BTreeMap<String, Filler>>,
}

fn run(program: &str, arguments: &[&str]) {
    let output = Command::new(program).args(arguments).output().unwrap_or_else(|error| panic!("cannot run {program}: {error}"));
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} {}: {stderr}", arguments.join(" "));
}

impl<'c> Disks<'c> {
    /// Stops a cluster, moves the directory of each master to its own file system, and starts the cluster again.
    fn mount_under(cluster: &'c Cluster) -> Self {
        cluster.trireme(&["down"]);
        let mut disks = Self { cluster, mounted: Vec::new(), fillers: Mutex::default() };
        for master in cluster.masters() {
            let dir = disks.dir(&master);
            let (target, aside) = (dir.display().to_string(), format!("{}.aside", dir.display()));
            fs::rename(&dir, &aside).expect("the directory can be moved");
            fs::create_dir(&dir).expect("the directory can be created");
            run("mount", &["-t", "tmpfs", "-o", DISK_SIZE, "trireme-test", &target]);
            disks.mounted.push(dir);
            run("cp", &["-a", &format!("{aside}/."), &target]);
            fs::remove_dir_all(&aside).expect("the directory can be removed");
        }
        cluster.up();
        disks
    }

    fn dir(&self, master: &str) -> PathBuf {
        self.cluster.layout().process(master)
    }

    /// Fills a master's disk to the last byte, and keeps it full.
    fn fill(&self, master: &str) {
        let filler = Filler::start(self.dir(master).join("filler")).expect("the file can be created");
        self.fillers.lock().expect("the lock is not poisoned").insert(master.to_owned(), filler);
    }

    fn free(&self, master: &str) {
        let filler = self.fillers.lock().expect("the lock is not poisoned").remove(master);
        drop(filler.expect("the disk was filled"));
    }

    fn resize(&self, master: &str, size: &str) {
        run("mount", &["-o", &format!("remount,size={size}"), &self.dir(master).display().to_string()]);
    }
}

impl Drop for Disks<'_> {
    fn drop(&mut self) {
        self.fillers.get_mut().into_iter().for_each(BTreeMap::clear);
        // A file system cannot be unmounted while a process uses it.
        let _ = self.cluster.try_trireme(&["down"]);
        for dir in &self.mounted {
            let _ = Command::new("umount").arg("-l").arg(dir).output();
        }
    }
}

fn pids(cluster: &Cluster) -> Vec<Pid> {
    cluster.masters().iter().map(|name| cluster.pid(name)).collect()
}

/// The members with an alarm, as etcdctl lists them.
fn alarms(etcdctl: &Etcdctl) -> Vec<String> {
    etcdctl.ok(&["alarm", "list"]).lines().filter(|line| line.contains("NOSPACE")).map(str::to_owned).collect()
}

async fn wait_for_alarms(etcdctl: &Etcdctl, count: usize) {
    until(&format!("{count} members are out of space"), TIMEOUT, || async {
        let raised = alarms(etcdctl);
        if raised.len() == count { Ok(()) } else { Err(raised) }
    })
    .await;
}

/// Repeats a put until it succeeds.
async fn put(etcdctl: &Etcdctl, key: &str, value: &str) {
    until("a put succeeds", TIMEOUT, || async {
        let output = etcdctl.run(&["put", key, value], "");
        if output.status.success() { Ok(()) } else { Err(printed(&output)) }
    })
    .await;
}

fn printed(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// Waits until all members return the same hash of all keys.
async fn wait_for_equal_hashes(etcdctl: &Etcdctl) {
    until("all members have the same data", TIMEOUT, || async {
        let response: Value = serde_json::from_str(&etcdctl.ok(&["get", "kept/0001", "-w", "json"])).expect("JSON");
        let revision = response["header"]["revision"].to_string();
        let output = etcdctl.run(&["endpoint", "hashkv", "--rev", &revision, "-w", "json"], "");
        let hashes: Vec<Value> =
            serde_json::from_slice(&output.stdout).map_err(|error| format!("{error}: {}", printed(&output)))?;
        let hashes: Vec<String> = hashes.iter().map(|one| one["HashKV"]["hash"].to_string()).collect();
        if hashes.len() == 3 && hashes.iter().all(|hash| *hash == hashes[0]) { Ok(()) } else { Err(format!("{hashes:?}")) }
    })
    .await;
}

/// An etcdctl that uses only one master.
fn only(etcdctl: &Etcdctl, cluster: &Cluster, master: &str) -> Etcdctl {
    let position = cluster.masters().iter().position(|name| name == master).expect("it is a master");
    etcdctl.clone().with("ENDPOINTS", &etcdctl.endpoints()[position])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "mounting file systems needs root"]
async fn masters_survive_full_disks() {
    let cluster = Cluster::start(Pods::Hollow, 1);
    let disks = Disks::mount_under(&cluster);
    let before = pids(&cluster);
    let (kubectl, etcdctl) = (cluster.kubectl(), Etcdctl::new(&cluster));
    let mut acknowledged: Vec<(String, String)> = Vec::new();
    let mut number = 0;
    let mut next = || {
        number += 1;
        (format!("kept/{number:04}"), format!("value {number}"))
    };

    // The leader's disk is full: another master becomes leader, and writes succeed.
    let leader = cluster.leader().await;
    disks.fill(&leader);
    for _ in 0..20 {
        let (key, value) = next();
        put(&etcdctl, &key, &value).await;
        acknowledged.push((key, value));
    }
    until("another master leads", TIMEOUT, || async {
        let now = cluster.leader().await;
        if now == leader { Err(now) } else { Ok(()) }
    })
    .await;
    wait_for_alarms(&etcdctl, 1).await;
    assert!(
        only(&etcdctl, &cluster, &leader).ok(&["get", "kept/0001"]).contains("value 1"),
        "a master with a full disk serves reads"
    );
    disks.free(&leader);
    wait_for_alarms(&etcdctl, 0).await;
    wait_for_equal_hashes(&etcdctl).await;

    // A follower's disk is full: the leader serves writes.
    let leader = cluster.leader().await;
    let follower = cluster.masters().into_iter().find(|name| *name != leader).expect("there are three masters");
    disks.fill(&follower);
    wait_for_alarms(&etcdctl, 1).await;
    for _ in 0..20 {
        let (key, value) = next();
        only(&etcdctl, &cluster, &leader).ok(&["put", &key, &value]);
        acknowledged.push((key, value));
    }
    disks.free(&follower);
    wait_for_alarms(&etcdctl, 0).await;
    wait_for_equal_hashes(&etcdctl).await;

    // All disks are full.
    for master in cluster.masters() {
        disks.fill(&master);
    }
    wait_for_alarms(&etcdctl, 3).await;
    until("writes are refused", TIMEOUT, || async {
        let output = etcdctl.run(&["put", "filling", "up"], "");
        if printed(&output).contains(NO_SPACE) { Ok(()) } else { Err(printed(&output)) }
    })
    .await;
    let refused = kubectl.refused(&["create", "configmap", "too-much"], "");
    assert!(refused.contains("no space left"), "{refused}");
    for master in cluster.masters() {
        let (key, value) = acknowledged.last().expect("something was written");
        assert!(only(&etcdctl, &cluster, &master).ok(&["get", key]).contains(value.as_str()), "{master} still answers");
        kubectl.context(&master).ok(&["get", "nodes"]);
    }
    // This is far longer than the election timeout.
    let leader = cluster.leader().await;
    let term = cluster.status()["masters"][0]["term"].clone();
    sleep(Duration::from_secs(5)).await;
    assert_eq!((cluster.leader().await, cluster.status()["masters"][0]["term"].clone()), (leader, term), "heartbeats continue");
    for master in cluster.masters() {
        disks.free(&master);
    }
    put(&etcdctl, "resumed", "by itself").await;
    wait_for_alarms(&etcdctl, 0).await;
    wait_for_equal_hashes(&etcdctl).await;

    // The writes themselves fill the disks.
    let large = "x".repeat(1_000_000);
    let mut written = 0;
    let refusal = loop {
        let output = etcdctl.run(&["put", &format!("large/{written:04}")], &large);
        if !output.status.success() {
            break printed(&output);
        }
        written += 1;
        assert!(written < 1000, "the disks do not fill");
    };
    assert!(written > 20, "{written} values of 1 MB fill a disk of 256 MiB: {refusal}");
    until("writes are refused", TIMEOUT, || async {
        let output = etcdctl.run(&["put", "large/too-much"], &large);
        if printed(&output).contains(NO_SPACE) { Ok(()) } else { Err(printed(&output)) }
    })
    .await;
    for master in cluster.masters() {
        disks.resize(&master, "1g");
    }
    put(&etcdctl, "resumed", "with larger disks").await;
    wait_for_alarms(&etcdctl, 0).await;
    wait_for_equal_hashes(&etcdctl).await;

    assert_eq!(pids(&cluster), before, "no process died");
    for (key, value) in &acknowledged {
        assert!(etcdctl.ok(&["get", key, "--print-value-only"]).trim_end() == value, "{key} was lost");
    }
    let found = etcdctl.ok(&["get", "large/", "--prefix", "--keys-only"]).matches("large/").count();
    assert!(found >= written, "{written} were acknowledged: {found}");

    // A master starts although its disk is full.
    let follower = cluster.masters().into_iter().next().expect("there are three masters");
    disks.fill(&follower);
    wait_for_alarms(&etcdctl, 1).await;
    cluster.trireme(&["kill", &follower]);
    cluster.trireme(&["start", &follower]);
    put(&etcdctl, "meanwhile", "the others go on").await;
    disks.free(&follower);
    wait_for_equal_hashes(&etcdctl).await;
}
