//! The packages that building, running and testing need. Lists the missing ones with their reasons, then installs them with apt.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, bail};
use clap::{Args, ValueEnum};

use crate::{clients, process, workspace};

#[derive(Debug, Args)]
pub struct PackagesArgs {
    /// What the packages are for.
    #[arg(value_enum)]
    pub purpose: Purpose,
}

/// What a package is for. Each purpose includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Purpose {
    /// To compile the project.
    Build,
    /// To run a cluster on this machine and use it.
    Up,
    /// To measure a cluster.
    Bench,
    /// To compile and lint the tests.
    Check,
    /// To run every test.
    Test,
    /// To measure the store beside etcd.
    BenchStore,
    /// To measure the gateway beside nginx.
    BenchGateway,
    /// To run real programs around the gateway.
    TestApps,
    /// To test the packages of Trireme.
    TestPackages,
}

/// A package, and how to find out whether it is installed.
struct Package {
    name: &'static str,
    content: Content,
    purpose: Purpose,
    reason: &'static str,
}

/// A part of a package. If it exists, the package or a replacement is installed.
enum Content {
    Program(&'static str),
    File(&'static str),
    /// Below a directory in `/usr/lib` whose name varies, for example with the machine's architecture.
    Library(&'static str),
}

const PACKAGES: &[Package] = &[
    package("g++", Content::Program("c++"), Purpose::Build, "compiles RocksDB"),
    package("gcc", Content::Program("cc"), Purpose::Build, "links programs"),
    package(
        "ca-certificates",
        Content::File("/etc/ssl/certs/ca-certificates.crt"),
        Purpose::Build,
        "trusts registries of crates and images",
    ),
    package("iproute2", Content::Program("ip"), Purpose::Up, "makes the local nodes' network namespaces"),
    package("nftables", Content::Program("nft"), Purpose::Up, "lets local nodes and pods reach other machines"),
    package("wireguard-tools", Content::Program("wg"), Purpose::Up, "encrypts the traffic between local nodes, if asked to"),
    package("util-linux", Content::Program("nsenter"), Purpose::Up, "starts local nodes in their namespaces"),
    package("xfsprogs", Content::Program("mkfs.xfs"), Purpose::Up, "gives provisioned volumes the size of their claims"),
    package("busybox-static", Content::Program("busybox"), Purpose::Up, "gives a small image to try the cluster with"),
    package("kubernetes-client", Content::Program("kubectl"), Purpose::Up, "kubectl, to use the cluster"),
    package("curl", Content::Program("curl"), Purpose::Bench, "writes to the masters that are measured"),
    package("linux-perf", Content::Program("perf"), Purpose::Bench, "counts the system calls of the masters"),
    package("dnsmasq-base", Content::Program("dnsmasq"), Purpose::Bench, "the DNS server is compared with it"),
    package("nginx-light", Content::Program("nginx"), Purpose::Test, "the gateway is compared with it"),
    package("wrk", Content::Program("wrk"), Purpose::BenchGateway, "sends the requests for that"),
    package("etcd-server", Content::Program("etcd"), Purpose::BenchStore, "the store is compared with it"),
    package("protobuf-compiler", Content::Program("protoc"), Purpose::Check, "compiles the client of etcd that tests use"),
    package(
        "libprotobuf-dev",
        Content::File("/usr/include/google/protobuf/descriptor.proto"),
        Purpose::Check,
        "has a file that the protocol of that client imports",
    ),
    package("git", Content::Program("git"), Purpose::Check, "lists the project's files"),
    package("etcd-client", Content::Program("etcdctl"), Purpose::Test, "etcdctl, to use the store"),
    package("e2fsprogs", Content::Program("mkfs.ext4"), Purpose::Test, "masters get small disks, which are filled"),
    package("strace", Content::Program("strace"), Purpose::Test, "the syncs of masters are made to fail"),
    package("libfaketime", Content::Library("faketime/libfaketimeMT.so.1"), Purpose::Test, "masters are shown another time"),
    package("containerd", Content::Program("containerd"), Purpose::Test, "the CRI runtime's tests run against it"),
    package("docker-registry", Content::Program("docker-registry"), Purpose::Test, "pods pull private images from it"),
    package("buildah", Content::Program("buildah"), Purpose::Test, "builds and pushes the images that nodes pull"),
    package("runc", Content::Program("runc"), Purpose::Test, "containerd runs containers with it"),
    package("crun", Content::Program("crun"), Purpose::Test, "a second handler of RuntimeClasses"),
    package(
        "containernetworking-plugins",
        Content::File("/usr/lib/cni/bridge"),
        Purpose::Test,
        "the tests of CNI networks run them",
    ),
    package("redis-tools", Content::Program("redis-cli"), Purpose::Test, "the guestbook's images contain Redis"),
    package("php-cli", Content::Program("php"), Purpose::Test, "the guestbook's images contain PHP"),
    package("iptables", Content::Program("iptables"), Purpose::Test, "tests add the rules of other programs with it"),
    package("openssl", Content::Program("openssl"), Purpose::Test, "tests make keys and certificate requests with it"),
    package("procps", Content::Program("sysctl"), Purpose::Test, "tests configure their networks with sysctl"),
    package("apache2-bin", Content::Program("apache2"), Purpose::Test, "the guestbook's images contain Apache"),
    package("tinyproxy-bin", Content::Program("tinyproxy"), Purpose::Test, "machines reach registries through it"),
    package("systemd", Content::File("/lib/systemd/systemd"), Purpose::Test, "the machines of some tests start it"),
    package("bind9", Content::Program("named"), Purpose::Test, "the names of Ingresses are kept in its zone"),
    package("bind9-dnsutils", Content::Program("dig"), Purpose::Test, "reads that zone"),
    package("chromium", Content::Program("chromium"), Purpose::Test, "tests use the console with it"),
    package("python3-venv", Content::Library("ensurepip/__init__.py"), Purpose::Test, "installs the Python clients of the API"),
    package("gunicorn", Content::Program("gunicorn"), Purpose::TestApps, "serves a site behind the gateway"),
    package("python3-django", Content::Program("django-admin"), Purpose::TestApps, "that site is written with it"),
    package("python3-grpcio", Content::Library("dist-packages/grpc"), Purpose::TestApps, "streams through the gateway"),
    package("haproxy", Content::Program("haproxy"), Purpose::TestApps, "sends the PROXY protocol to the gateway"),
    package(
        "libgcc-s1-arm64-cross",
        Content::File("/usr/aarch64-linux-gnu/lib/libgcc_s.so.1"),
        Purpose::TestPackages,
        "the arm64 binary runs with it and its C library",
    ),
];

/// The package with an old kubectl, for tests of the oldest supported version.
const OLD_KUBECTL: &str = "kubernetes-client";

const fn package(name: &'static str, content: Content, purpose: Purpose, reason: &'static str) -> Package {
    Package { name, content, purpose, reason }
}

impl Content {
    fn exists(&self) -> bool {
        match self {
            Self::Program(name) => process::find_program(name).is_some(),
            Self::File(path) => Path::new(path).exists(),
            Self::Library(path) => {
                let dirs = std::fs::read_dir("/usr/lib").into_iter().flatten().flatten();
                dirs.into_iter().any(|dir| dir.path().join(path).exists())
            }
        }
    }
}

/// The packages for a purpose that are not installed.
fn missing(purpose: Purpose, exists: impl Fn(&Content) -> bool) -> Vec<&'static Package> {
    PACKAGES.iter().filter(|package| package.purpose <= purpose && !exists(&package.content)).collect()
}

/// Installs the missing packages.
///
/// # Errors
/// When a package cannot be installed. The message says how to install it manually.
pub fn run(args: &PackagesArgs) -> Result<()> {
    let missing = missing(args.purpose, Content::exists);
    if !missing.is_empty() {
        eprintln!("Missing packages:");
        for package in &missing {
            eprintln!("  {:<28} {}", package.name, package.reason);
        }
        install(&missing)?;
    }
    if args.purpose >= Purpose::Test {
        fetch_old_kubectl()?;
        fetch_prometheus()?;
        clients::install_python_packages()?;
        clients::install_helm()?;
        clients::install_go()?;
    }
    Ok(())
}

fn install(packages: &[&Package]) -> Result<()> {
    let by_hand: Vec<&str> = packages.iter().map(|package| package.name).collect();
    let by_hand = by_hand.join(" ");
    if process::find_program("apt-get").is_none() {
        bail!("there is no apt-get; install the equivalents of these Debian packages: {by_hand}");
    }
    let advice = || format!("install them yourself: apt-get install {by_hand}");
    process::run(&mut as_root("apt-get", &["update", "-qq"])?).with_context(advice)?;
    let (found, absent): (Vec<&Package>, Vec<&Package>) = packages.iter().partition(|package| has_candidate(package.name));
    if !found.is_empty() {
        let names: Vec<&str> = found.iter().map(|package| package.name).collect();
        apt_install(&names).with_context(advice)?;
    }
    for package in absent {
        install_without_apt(package)?;
    }
    Ok(())
}

fn apt_install(names: &[&str]) -> Result<()> {
    process::run(&mut as_root("apt-get", &[&["install", "--yes", "--no-install-recommends"], names].concat())?)
}

/// The path of a program whose name depends on the machine. Installs its package if it is missing.
pub fn provide_program(program: &str, package: &str) -> Result<PathBuf> {
    if process::find_program(program).is_none() && can_download(package)? {
        apt_install(&[package])?;
    }
    process::find_program(program).with_context(|| format!("apt has no package {package} that contains it"))
}

/// Installs a package unless its file exists.
pub fn provide_file(path: &str, package: &str) -> Result<()> {
    if Path::new(path).exists() { Ok(()) } else { apt_install(&[package]) }
}

/// Ubuntu has no package for kubectl, but a snap.
fn install_without_apt(package: &Package) -> Result<()> {
    if package.name == OLD_KUBECTL && process::find_program("snap").is_some() {
        return process::run(&mut as_root("snap", &["install", "kubectl", "--classic"])?);
    }
    bail!("apt has no package {} ({}); install it another way and run this again", package.name, package.reason)
}

/// Whether apt can install the package.
fn has_candidate(name: &str) -> bool {
    let policy = process::output(Command::new("apt-cache").args(["policy", name]).env("LC_ALL", "C"));
    policy.is_ok_and(|text| {
        text.lines().any(|line| line.trim().strip_prefix("Candidate: ").is_some_and(|version| version != "(none)"))
    })
}

/// Whether this machine has apt, and apt has the package.
pub fn can_download(name: &str) -> Result<bool> {
    if process::find_program("apt-get").is_none() {
        return Ok(false);
    }
    if has_candidate(name) {
        return Ok(true);
    }
    // A new machine has no package lists yet.
    process::run(&mut as_root("apt-get", &["update", "-qq"])?)?;
    Ok(has_candidate(name))
}

/// A command that runs as root: with sudo, unless we are root.
pub fn as_root(program: &str, arguments: &[&str]) -> Result<Command> {
    let user = process::output(Command::new("id").arg("-u"))?;
    let mut command = Command::new("env");
    if user.trim() != "0" {
        if process::find_program("sudo").is_none() {
            bail!("installing packages needs root, and there is no sudo; run as root: {program} {}", arguments.join(" "));
        }
        command = Command::new("sudo");
        command.arg("env");
    }
    command.arg("DEBIAN_FRONTEND=noninteractive").arg(program).args(arguments);
    Ok(command)
}

/// The path of the old kubectl. It does not replace the installed one.
fn old_kubectl() -> Result<PathBuf> {
    Ok(workspace::cache()?.join("kubectl-old/usr/bin/kubectl"))
}

/// Unpacks the distribution's kubectl (1.20 in Debian 12) into the cache, without installing it. If there is no such package,
/// prints that the tests use only the installed kubectl.
fn fetch_old_kubectl() -> Result<()> {
    let program = old_kubectl()?;
    if program.is_file() {
        return Ok(());
    }
    if !can_download(OLD_KUBECTL)? {
        eprintln!("apt has no package {OLD_KUBECTL}: the tests use only the installed kubectl.");
        return Ok(());
    }
    unpack(OLD_KUBECTL, &workspace::cache()?.join("kubectl-old"))
}

/// Installing the package would start a server.
fn fetch_prometheus() -> Result<()> {
    let root = workspace::cache()?.join("prometheus");
    if root.join("usr/bin/promtool").is_file() {
        return Ok(());
    }
    if !can_download("prometheus")? {
        eprintln!("The test of the alerts will fail: put prometheus and promtool into {}/usr/bin.", root.display());
        return Ok(());
    }
    unpack("prometheus", &root)
}

/// Puts the files of a package into a directory.
fn unpack(package: &str, root: &Path) -> Result<()> {
    let download = root.join("download");
    std::fs::create_dir_all(&download).with_context(|| format!("cannot make {}", download.display()))?;
    process::run(Command::new("apt-get").args(["download", "-qq", package]).current_dir(&download))?;
    let fetched = std::fs::read_dir(&download)?.filter_map(Result::ok).map(|entry| entry.path());
    let archive = fetched.into_iter().find(|path| path.extension().is_some_and(|extension| extension == "deb"));
    let archive = archive.with_context(|| format!("apt-get did not download a package to {}", download.display()))?;
    process::run(Command::new("dpkg-deb").arg("--extract").arg(&archive).arg(root))?;
    std::fs::remove_dir_all(&download).with_context(|| format!("cannot delete {}", download.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(packages: &[&Package]) -> Vec<&'static str> {
        packages.iter().map(|package| package.name).collect()
    }

    #[test]
    fn a_purpose_includes_the_earlier_ones() {
        let all_of = |purpose| names(&missing(purpose, |_| false));
        assert!(all_of(Purpose::Build).contains(&"g++"));
        assert!(!all_of(Purpose::Build).contains(&"iproute2"));
        assert!(all_of(Purpose::Up).contains(&"kubernetes-client") && !all_of(Purpose::Up).contains(&"containerd"));
        assert_eq!(all_of(Purpose::TestPackages).len(), PACKAGES.len());
    }

    #[test]
    fn installed_packages_are_not_missing() {
        assert!(missing(Purpose::TestPackages, |_| true).is_empty());
        let without_kubectl = missing(Purpose::Up, |content| !matches!(content, Content::Program("kubectl")));
        assert_eq!(names(&without_kubectl), ["kubernetes-client"]);
    }

    #[test]
    fn no_package_is_listed_twice() {
        let mut all: Vec<&str> = PACKAGES.iter().map(|package| package.name).collect();
        all.sort_unstable();
        let count = all.len();
        all.dedup();
        assert_eq!(all.len(), count);
    }
}
