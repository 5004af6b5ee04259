//! A guest with cgroup v2, systemd, swap and AppArmor, for tests that the machine itself may not be able to run. It is Debian's
//! user-mode Linux, which needs no virtualization. It has no network, and no nftables.

use std::{
    collections::BTreeSet,
    env,
    fmt::Write,
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::{clients, packages, process, workspace};

const BUILD_SCRIPT: &str = include_str!("../guest/build.sh");
const SWAP_BYTES: u64 = 512 << 20;
const KERNEL_ARGUMENTS: &str = "mem=3G root=/dev/ubda rw apparmor=1 security=apparmor quiet systemd.show_status=0 \
                                systemd.default_timeout_start_sec=600 con=null con0=null,fd:1";
/// Debian 12's. The guest cannot use this machine's virtual environment, whose interpreter is not in the cache.
const PYTHON_VERSION: &str = "3.11";
/// The directory in the cache with the packages for the guest's Python.
const PYTHON_PACKAGES: &str = "guest-python";
/// A command that ends with this code runs again after a reboot, with the disk as it left it.
const REBOOT: &str = "75";
/// Its one processor is slow.
const GUEST_SETTINGS: [(&str, &str); 2] = [("TRIREME_CASES_AT_ONCE", "8"), ("TRIREME_STEP_TIMEOUT", "240")];

#[derive(Debug, Args)]
pub struct GuestArgs {
    /// The command to run as root. It sees the current directory, the workspace, the cache and the variables `TRIREME_…`. If it
    /// ends with 75, it runs again after a reboot. Without one, the guest is only built.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub command: Vec<String>,
}

/// Builds the guest unless it is in the cache, and runs the command in it. Changes to the guest's disk are dropped.
///
/// # Errors
/// When the guest cannot be built or started, or the command fails.
pub fn run(args: &GuestArgs) -> Result<()> {
    let guest = workspace::cache()?.join("guest");
    workspace::install_once(&guest, BUILD_SCRIPT, build).context("cannot build the guest")?;
    clients::install_python_packages_for(PYTHON_VERSION, &workspace::cache()?.join(PYTHON_PACKAGES))?;
    if args.command.is_empty() {
        return Ok(());
    }
    let exchange = env::temp_dir().join(format!("trireme-guest-{}", std::process::id()));
    fs::create_dir(&exchange).with_context(|| format!("cannot make {}", exchange.display()))?;
    let outcome = run_to_end(&guest, &exchange, &args.command);
    fs::remove_dir_all(&exchange).with_context(|| format!("cannot delete {}", exchange.display()))?;
    outcome
}

fn build(dir: &Path) -> Result<()> {
    ensure!(cfg!(target_arch = "x86_64"), "Debian has user-mode Linux only for x86-64");
    packages::provide_program("mmdebstrap", "mmdebstrap")?;
    packages::provide_file("/usr/share/keyrings/debian-archive-keyring.gpg", "debian-archive-keyring")?;
    fs::create_dir_all(dir)?;
    process::run(packages::as_root("bash", &["-eu", "-o", "pipefail", "-c", BUILD_SCRIPT])?.current_dir(dir))
}

fn run_to_end(guest: &Path, exchange: &Path, command: &[String]) -> Result<()> {
    fs::write(exchange.join("command"), script(command)?)?;
    let mut code = boot(guest, exchange)?;
    while code == REBOOT {
        code = boot(guest, exchange)?;
    }
    ensure!(code == "0", "the command in the guest ended with {code}");
    Ok(())
}

/// Returns the command's exit code. The guest then loses its power.
fn boot(guest: &Path, exchange: &Path) -> Result<String> {
    File::create(exchange.join("swap"))?.set_len(SWAP_BYTES)?;
    let dir = exchange.display();
    // The kernel and its processes wake each other for every system call, which is much faster on one core. At its end, the
    // kernel signals its whole process group.
    let mut kernel = Command::new("setsid");
    kernel.args(["--wait", "setpriv", "--pdeathsig", "TERM", "taskset", "--cpu-list", &last_core()?]).arg(guest.join("linux"));
    kernel.arg(format!("ubd0={dir}/changes,{}", guest.join("disk.img").display())).arg(format!("ubd1={dir}/swap"));
    kernel.arg(format!("uml_dir={dir}")).arg(format!("exchange={dir}")).args(KERNEL_ARGUMENTS.split_whitespace());
    // It would make a terminal of ours raw and non-blocking.
    let mut running = kernel.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().context("cannot start the guest")?;
    if let Some(mut console) = running.stdout.take() {
        std::io::copy(&mut console, &mut std::io::stdout())?;
    }
    running.wait()?;
    let code = fs::read_to_string(exchange.join("exit-code")).context("the guest stopped before the end of the command")?;
    fs::remove_file(exchange.join("exit-code"))?;
    Ok(code.trim().to_owned())
}

/// The last of the cores that this process may use.
fn last_core() -> Result<String> {
    let status = fs::read_to_string("/proc/self/status")?;
    let cores = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    let last = cores.and_then(|list| list.trim().rsplit([',', '-']).next());
    last.map(str::to_owned).context("/proc/self/status lists no cores")
}

/// What the guest runs: it mounts directories of this machine at the same paths, and runs the command.
fn script(command: &[String]) -> Result<String> {
    let current = env::current_dir()?;
    let cache = workspace::cache()?;
    let programs = [Some(PathBuf::from(&command[0])), env::var_os("TRIREME_BIN").map(PathBuf::from)];
    let mut dirs = BTreeSet::from([current.clone(), workspace::root(), cache.clone()]);
    dirs.extend(programs.iter().flatten().filter(|path| path.is_absolute()).filter_map(|path| path.parent()).map(Path::to_owned));

    let mut script = String::from("set -e\n");
    for dir in &dirs {
        writeln!(script, "mkdir -p {0}; busybox mount -t hostfs -o {0} host {0}", quote(&dir.to_string_lossy()))?;
    }
    writeln!(script, "export XDG_CACHE_HOME={}", quote(&cache.parent().unwrap_or(&cache).to_string_lossy()))?;
    writeln!(script, "export TRIREME_PYTHON=python3 PYTHONPATH={}", quote(&cache.join(PYTHON_PACKAGES).to_string_lossy()))?;
    let defaults = GUEST_SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let inherited = env::vars().filter(|(name, _)| name.starts_with("TRIREME_"));
    for (name, value) in defaults.into_iter().chain(inherited) {
        writeln!(script, "export {}", quote(&format!("{name}={value}")))?;
    }
    let words: Vec<String> = command.iter().map(|word| quote(word)).collect();
    writeln!(script, "cd {}\nexec {}", quote(&current.to_string_lossy()), words.join(" "))?;
    Ok(script)
}

/// One word for the shell.
fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_word_reaches_the_program_as_it_is() {
        let word = "it's $HOME `a` \"b\" \\ \n*";
        let printed = process::output(Command::new("sh").args(["-c", &format!("printf %s {}", quote(word))])).unwrap();
        assert_eq!(printed, word);
    }
}
