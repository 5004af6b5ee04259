//! Machines in one subnet. Each has its own network, processes, host name, and the directories that Trireme writes to.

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

const BOOT: &str = include_str!("boot.sh");

pub struct Lab {
    dir: tempfile::TempDir,
    has_systemd: bool,
    _lock: Flock<fs::File>,
}

impl Lab {
    /// This thread is then at 192.0.2.2.
    pub fn enter() -> Lab {
        let lock = lock_network();
        isolated_network::enter();
        let lab = Lab { dir: tempfile::tempdir().unwrap(), has_systemd: false, _lock: lock };
        // A disk of their own, so that the nodes evict nothing because this machine's is full.
        configure(&format!("mount -t tmpfs -o size=20g tmpfs {}", lab.dir.path().display()));
        fs::create_dir(lab.path("package")).unwrap();
        // Machines copy, send and hash the binary, and symbols are much of a development build.
        succeeds(Command::new("strip").arg("-o").arg(lab.path("package/trireme")).arg(binary()));
        lab
    }

    /// Its machines start systemd, so their services return after a crash or a reboot.
    pub fn with_systemd() -> Lab {
        let mut lab = Lab::enter();
        lab.has_systemd = true;
        lab
    }

    /// All machines see these files, and run their commands in this directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// `m1` is at 192.0.2.11, and so on.
    pub fn machine(&self, number: u8) -> Host<'_> {
        self.machine_with_network(number, "ip addr add $ADDRESS/24 dev eth0; ip route add default via 192.0.2.1")
    }

    /// The script `network` runs at each boot, and configures `eth0`.
    pub fn machine_with_network(&self, number: u8, network: &str) -> Host<'_> {
        let address = format!("192.0.2.{}", 10 + number);
        let mut host = Host { lab: self, name: format!("m{number}"), address, network: network.to_owned(), running: None };
        host.power_on();
        host
    }

    /// A program on the machine of a user, which is in no cluster.
    pub fn shell(&self, script: &str) -> Command {
        self.prepare(Command::new("sh"), "user", script)
    }

    fn prepare(&self, mut command: Command, home: &str, script: &str) -> Command {
        let path = format!("/usr/local/bin:{}:{}", self.path("package").display(), std::env::var("PATH").unwrap());
        command.args(["-ec", &format!("cd {}\n{script}", self.dir.path().display())]).stdin(Stdio::null());
        command.env("PATH", path).env("HOME", self.path(&format!("home/{home}"))).env_remove("KUBECONFIG");
        command
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        configure(&format!("umount --lazy {}", self.dir.path().display()));
    }
}

pub struct Host<'a> {
    lab: &'a Lab,
    pub name: String,
    pub address: String,
    network: String,
    /// `unshare`, and the pid of the machine's first process.
    running: Option<(Child, String)>,
}

impl Host<'_> {
    pub fn power_on(&mut self) {
        let Host { name, address, network, .. } = &*self;
        // The machine has a network of its own, so nothing else would stop it if the test is killed.
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "unshare"]);
        command.args(["--net", "--mount", "--uts", "--pid", "--mount-proc", "--kill-child", "sh", "-c", BOOT]);
        command.env("INIT", if self.lab.has_systemd { "systemd" } else { "none" });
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
            ADDRESS={address} nsenter --target {pid} --net sh -ec 'ip link set eth0 up; {network}'"
        ));
        self.running = Some((child, pid));
        if self.lab.has_systemd {
            self.run("timeout 60 sh -c 'until systemctl is-active --quiet systemd-journald.socket; do sleep 0.1; done'");
        }
    }

    pub fn reboot(&mut self) {
        self.power_off();
        self.power_on();
    }

    /// As a DHCP client does with a new lease.
    pub fn replace_address(&mut self, address: &str) {
        self.address = address.to_owned();
        self.run(&format!("ip addr flush dev eth0; ADDRESS={address}; {}", self.network));
    }

    /// Moves the other end of this machine's cable from the lab's switch to `router`, where it is the interface `home`.
    pub fn plug_into(&self, router: &Host) {
        configure(&format!("ip link set {} netns {}", self.name, router.pid()));
        router.run(&format!("ip link set {} name home up", self.name));
    }

    fn pid(&self) -> &str {
        &self.running.as_ref().expect("the machine is on").1
    }

    /// No other machine hears that its connections have ended.
    pub fn power_off(&mut self) {
        let Some((mut child, pid)) = self.running.take() else { return };
        configure(&format!("nsenter --target {pid} --net ip link delete eth0 || true; kill -KILL {pid}"));
        child.wait().unwrap();
        let of_systemd = format!("find /sys/fs/cgroup -depth -type d -path '*/trireme-lab-{}*' -delete", self.name);
        drop(attempt(&mut self.lab.shell(&of_systemd)));
    }

    pub fn command(&self, script: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--target", self.pid(), "--net", "--mount", "--uts", "--pid", "--cgroup", "sh"]);
        self.lab.prepare(command, &self.name, script)
    }

    /// Returns what the script prints.
    pub fn run(&self, script: &str) -> String {
        succeeds(&mut self.command(script))
    }

    /// Returns the one line with which the script fails.
    pub fn refused(&self, script: &str) -> String {
        let Output { status, stderr, stdout } = self.command(script).output().unwrap();
        let problem = String::from_utf8_lossy(&stderr).into_owned();
        assert!(!status.success() && problem.lines().count() == 1, "{script}: {}{problem}", String::from_utf8_lossy(&stdout));
        problem
    }

    fn print_logs(&self) {
        let name = &self.name;
        for service in ["master", "node"] {
            let script = if self.lab.has_systemd {
                format!("journalctl --directory {name}/var/log/journal --output cat --lines 25 --unit trireme-{service}")
            } else {
                format!("tail --lines 25 {name}/var/log/trireme-{service}.log")
            };
            eprintln!("--- the {service} of {name}\n{}", attempt(&mut self.lab.shell(&script)).unwrap_or_default());
        }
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
            self.print_logs();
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
