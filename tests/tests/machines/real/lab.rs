//! Machines in one subnet. Each has its own network, processes, host name, and the folders that Trireme writes to.

use std::{
    fs,
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
};

use nix::fcntl::Flock;
use trireme_containers::embedded::{cgroup_root, remove_node_cgroup};
use trireme_tests::{
    cluster::{binary, lock_network},
    isolated_network::{self, configure},
};

/// `$DISK` outlives the machine. The last line reaps the orphans.
const BOOT: &str = r#"set -e
exec 2>&1
hostname $NAME
for folder in etc usr/local/bin; do
  mkdir -p $DISK/$folder $DISK/work/$folder
  mount -t overlay overlay -o lowerdir=/$folder,upperdir=$DISK/$folder,workdir=$DISK/work/$folder /$folder
done
for folder in var/lib var/log; do mkdir -p $DISK/$folder; mount --bind $DISK/$folder /$folder; done
mount -t tmpfs tmpfs /run
ip link set lo up
echo booted
while :; do sleep 3600 & wait; done"#;

pub struct Lab {
    folder: tempfile::TempDir,
    _lock: Flock<fs::File>,
}

impl Lab {
    /// This thread is then at 192.0.2.2.
    pub fn enter() -> Lab {
        let lock = lock_network();
        isolated_network::enter();
        let lab = Lab { folder: tempfile::tempdir().unwrap(), _lock: lock };
        // A disk of their own, so that the nodes evict nothing because this machine's is full.
        configure(&format!("mount -t tmpfs -o size=20g tmpfs {}", lab.folder.path().display()));
        fs::create_dir(lab.path("package")).unwrap();
        // Machines copy, send and hash the binary, and symbols are much of a development build.
        succeeds(Command::new("strip").arg("-o").arg(lab.path("package/trireme")).arg(binary()));
        lab
    }

    /// All machines see these files, and run their commands in this folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// `m1` is at 192.0.2.11, and so on.
    pub fn machine(&self, number: u8) -> Host<'_> {
        let mut host = Host { lab: self, name: format!("m{number}"), address: format!("192.0.2.{}", 10 + number), running: None };
        host.power_on();
        host
    }

    /// A program on the machine of a user, which is in no cluster.
    pub fn shell(&self, script: &str) -> Command {
        self.prepare(Command::new("sh"), "user", script)
    }

    fn prepare(&self, mut command: Command, home: &str, script: &str) -> Command {
        let path = format!("/usr/local/bin:{}:{}", self.path("package").display(), std::env::var("PATH").unwrap());
        command.args(["-ec", &format!("cd {}\n{script}", self.folder.path().display())]).stdin(Stdio::null());
        command.env("PATH", path).env("HOME", self.path(&format!("home/{home}"))).env_remove("KUBECONFIG");
        command
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        configure(&format!("umount --lazy {}", self.folder.path().display()));
    }
}

pub struct Host<'a> {
    lab: &'a Lab,
    pub name: String,
    pub address: String,
    /// `unshare`, and the pid of the machine's first process.
    running: Option<(Child, String)>,
}

impl Host<'_> {
    pub fn power_on(&mut self) {
        let Host { name, address, .. } = &*self;
        // The machine has a network of its own, so nothing else would stop it if the test is killed.
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "unshare"]);
        command.args(["--net", "--mount", "--uts", "--pid", "--mount-proc", "--kill-child", "sh", "-c", BOOT]);
        command.env("NAME", name).env("DISK", self.lab.path(name)).stdin(Stdio::null()).stdout(Stdio::piped());
        // unshare complains when its child is killed.
        let mut child = command.stderr(Stdio::null()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "booted\n");
        let pid = fs::read_to_string(format!("/proc/{0}/task/{0}/children", child.id())).unwrap().trim().to_owned();
        configure(&format!(
            "ip link add {name} type veth peer name eth0 netns {pid}
            ip link set {name} master lan up
            nsenter --target {pid} --net sh -ec 'ip addr add {address}/24 dev eth0; ip link set eth0 up; ip route add default via 192.0.2.1'"
        ));
        self.running = Some((child, pid));
    }

    /// No other machine hears that its connections have ended.
    pub fn power_off(&mut self) {
        let Some((mut child, pid)) = self.running.take() else { return };
        configure(&format!("ip link delete {}; kill -KILL {pid}", self.name));
        child.wait().unwrap();
    }

    pub fn command(&self, script: &str) -> Command {
        let (_, pid) = self.running.as_ref().expect("the machine is on");
        let mut command = Command::new("nsenter");
        command.args(["--target", pid, "--net", "--mount", "--uts", "--pid", "sh"]);
        self.lab.prepare(command, &self.name, script)
    }

    /// Returns what the script prints.
    pub fn run(&self, script: &str) -> String {
        succeeds(&mut self.command(script))
    }

    /// Returns the one line with which the script fails.
    pub fn refused(&self, script: &str) -> String {
        let Output { status, stderr, stdout } = self.command(script).output().unwrap();
        let complaint = String::from_utf8_lossy(&stderr).into_owned();
        assert!(!status.success() && complaint.lines().count() == 1, "{script}: {}{complaint}", String::from_utf8_lossy(&stdout));
        complaint
    }

    /// Everything that Trireme could leave behind: files, processes, interfaces, addresses, routes, rules and mounts.
    pub fn state(&self) -> String {
        self.run(&format!(
            "(cd {0}; find etc usr var -mindepth 1 | sort)
            find /run -name 'trireme*'
            ps -eo args= | grep -E '^[^ ]*(trireme|sleep 4242)' || true
            ip -brief -4 addr; ip -4 route; ip -4 rule; nft list ruleset; findmnt -rno TARGET | grep -E '^/(var|run)'",
            self.name
        ))
    }
}

impl Drop for Host<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for service in ["master", "node"] {
                let log = self.lab.path(&format!("{}/var/log/trireme-{service}.log", self.name));
                eprintln!("--- {}\n{}", log.display(), trireme_localcluster::layout::last_lines(&log, 20));
            }
        }
        self.power_off();
        drop(remove_node_cgroup(&cgroup_root(Path::new("/var/lib/trireme-node"), &self.name)));
    }
}

pub fn succeeds(command: &mut Command) -> String {
    attempt(command).unwrap_or_else(|printed| panic!("{:?}: {printed}", command.get_args().last()))
}

/// The standard output, or all that the command has printed.
pub fn attempt(command: &mut Command) -> Result<String, String> {
    let Output { status, stdout, stderr } = command.output().unwrap();
    let stdout = String::from_utf8_lossy(&stdout).trim_end().to_owned();
    if status.success() { Ok(stdout) } else { Err(format!("{stdout}\n{}", String::from_utf8_lossy(&stderr))) }
}

/// The line of `init` or `token` that joins a machine, for a zone.
pub fn join_line(printed: &str, zone: &str) -> String {
    let line = printed.lines().map(str::trim).find(|line| line.starts_with("trireme join ")).expect(printed);
    line.replace("ZONE", zone)
}
