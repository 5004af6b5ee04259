//! Starts and stops this machine's master and node: as units where systemd runs, else as processes in the background.

use std::{
    fs::{self, File},
    os::unix::{fs::PermissionsExt, process::CommandExt},
    path::{Path, PathBuf},
    process::Stdio,
};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use tokio::process::Command;
use trireme_admin::{
    installed::DIR,
    settings_file::{self, flag_value},
};
use trireme_containers::{
    embedded::{cgroup_root, remove_node_cgroup},
    files::{remove_tree, write_atomically},
};
use trireme_localcluster::{launch, process::ProcessId};

use crate::{binary, environment};

/// How many lines of the log are searched for the reason of an exit.
const LAST_WORDS_LINES: u32 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Service {
    Master,
    Node,
}

/// The test of `sd_booted(3)`.
pub fn has_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

impl Service {
    /// Also the command that runs it.
    pub fn name(self) -> &'static str {
        match self {
            Service::Master => "master",
            Service::Node => "node",
        }
    }

    pub fn settings_file(self) -> String {
        format!("{DIR}/{}.yaml", self.name())
    }

    pub fn has_settings(self) -> bool {
        Path::new(&self.settings_file()).exists()
    }

    /// The data directory in its settings.
    pub fn data_dir(self) -> PathBuf {
        let configured =
            settings_file::read(Path::new(&self.settings_file())).ok().and_then(|settings| flag_value(settings.get("data-dir")?));
        configured.map_or_else(|| self.default_data_dir(), PathBuf::from)
    }

    pub fn default_data_dir(self) -> PathBuf {
        format!("/var/lib/trireme-{}", self.name()).into()
    }

    fn unit(self) -> String {
        format!("trireme-{}.service", self.name())
    }

    fn unit_file(self) -> PathBuf {
        Path::new("/etc/systemd/system").join(self.unit())
    }

    /// Has the parts of the unit that follow the settings. Users keep their own changes of the unit.
    fn drop_in_file(self) -> PathBuf {
        self.unit_file().with_extension("service.d").join("10-trireme.conf")
    }

    /// Only without systemd.
    pub fn log_file(self) -> PathBuf {
        format!("/var/log/trireme-{}.log", self.name()).into()
    }

    fn pid_file(self) -> PathBuf {
        format!("/run/trireme-{}.pid", self.name()).into()
    }

    /// A service may fail for a long time, for example without its disk, so the unit retries without a limit. Containers outlive
    /// the agent, and the process that upgrades the machine outlives both, so systemd must stop only the main process.
    fn unit_text(self) -> String {
        let after = match self {
            Service::Master => "",
            Service::Node => " remote-fs.target containerd.service crio.service trireme-master.service",
        };
        format!(
            "[Unit]\nDescription=Trireme {name}\nWants=network-online.target\nAfter=network-online.target{after}\n\
             StartLimitIntervalSec=0\n\n\
             [Service]\nExecStart={program} {name} --config {settings}\nRestart=always\nRestartSec=2\nKillMode=process\n\
             LimitNOFILE=1048576\nTasksMax=infinity\n\n\
             [Install]\nWantedBy=multi-user.target\n",
            name = self.name(),
            program = binary::INSTALLED,
            settings = self.settings_file(),
        )
    }

    fn drop_in_text(self) -> String {
        format!("[Unit]\nRequiresMountsFor={}\n\n[Service]\nEnvironmentFile=-{}\n", self.data_dir().display(), environment::FILE)
    }

    /// Fails if `program` refuses this service's settings.
    pub async fn check_settings(self, program: &str) -> Result<()> {
        binary::run(program, &["config", self.name(), "--config", &self.settings_file()]).await.map(drop)
    }

    /// Starts it unless it runs, and makes it start with the machine.
    pub async fn start(self) -> Result<()> {
        if !has_systemd() {
            return if self.is_running().await { Ok(()) } else { self.start_in_background() };
        }
        let mut outdated = Vec::new();
        if !self.unit_file().exists() {
            outdated.push((self.unit_file(), self.unit_text()));
        }
        if fs::read_to_string(self.drop_in_file()).ok() != Some(self.drop_in_text()) {
            outdated.push((self.drop_in_file(), self.drop_in_text()));
        }
        for (path, text) in &outdated {
            write_public(path, text).with_context(|| format!("cannot write {}", path.display()))?;
        }
        if !outdated.is_empty() {
            systemctl(&["daemon-reload"]).await?;
        }
        systemctl(&["enable", "--now", &self.unit()]).await.map(drop)
    }

    fn start_in_background(self) -> Result<()> {
        let path = self.log_file();
        let log = File::options().create(true).append(true).open(&path);
        let log = log.with_context(|| format!("cannot open {}", path.display()))?;
        let mut command = launch::command(Path::new(binary::INSTALLED), None, &[]);
        command.args([self.name(), "--config", &self.settings_file()]).current_dir("/");
        if let Some(variables) = environment::read()? {
            for name in environment::PROXY_VARIABLES {
                command.env_remove(name).env_remove(name.to_lowercase());
            }
            command.envs(variables);
        }
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).process_group(0);
        let child = Command::from(command).spawn().with_context(|| format!("cannot start {}", binary::INSTALLED))?;
        let id = child.id().and_then(|pid| ProcessId::from_pid(pid.cast_signed())).context("the process exited immediately")?;
        id.save(&self.pid_file())
    }

    pub async fn stop(self) -> Result<()> {
        if has_systemd() && self.unit_file().exists() {
            systemctl(&["stop", &self.unit()]).await?;
        }
        if let Some(id) = ProcessId::load(&self.pid_file()) {
            id.stop().await?;
        }
        remove(self.pid_file())
    }

    /// Stops it, and no longer starts it with the machine.
    pub async fn uninstall(self) -> Result<()> {
        self.stop().await?;
        if has_systemd() && self.unit_file().exists() {
            systemctl(&["disable", &self.unit()]).await?;
            remove(self.drop_in_file())?;
            let _has_files_of_the_user = self.drop_in_file().parent().map(fs::remove_dir);
            remove(self.unit_file())?;
            systemctl(&["daemon-reload"]).await?;
        }
        Ok(())
    }

    pub async fn is_running(self) -> bool {
        if has_systemd() {
            let state = systemctl(&["show", "--property=SubState", "--value", &self.unit()]).await;
            return state.is_ok_and(|state| state == "running");
        }
        ProcessId::load(&self.pid_file()).is_some_and(|id| id.is_running())
    }

    /// Why it has exited, as far as its log says.
    pub async fn last_words(self) -> String {
        let printed = log_command(&[self], LAST_WORDS_LINES, Follow::No).output().await;
        let text = printed.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default();
        let reason = text.lines().rev().find_map(|line| line.strip_prefix("trireme: "));
        reason.unwrap_or("its log does not say why").to_owned()
    }
}

fn write_public(path: &Path, text: &str) -> std::io::Result<()> {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    write_atomically(path, text.as_bytes())?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o644))
}

/// Stops the containers of this machine's node, and removes their network, mounts and cgroup. The agent must have stopped.
pub async fn stop_pods(node: &str) -> Result<()> {
    let dir = Service::Node.data_dir();
    if Service::Node.has_settings() && dir.exists() {
        let stopping = binary::run(binary::OWN, &["stop-pods", "--config", &Service::Node.settings_file()]).await;
        stopping.context("cannot stop the pods")?;
        let cgroup = cgroup_root(&dir, node);
        remove_node_cgroup(&cgroup).with_context(|| format!("cannot remove the cgroup {}", cgroup.display()))?;
    }
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Follow {
    Yes,
    No,
}

/// A command that prints the end of the logs of these services.
pub fn log_command(services: &[Service], lines: u32, follow: Follow) -> Command {
    if !has_systemd() {
        return tail_command(services.iter().map(|service| service.log_file()), lines, follow);
    }
    let mut command = Command::new("journalctl");
    command.args(["--no-pager", "--output=cat", &format!("--lines={lines}")]);
    command.args(services.iter().map(|service| format!("--unit={}", service.unit())));
    if follow == Follow::Yes {
        command.arg("--follow");
    }
    command.kill_on_drop(true);
    command
}

pub fn tail_command(files: impl IntoIterator<Item = PathBuf>, lines: u32, follow: Follow) -> Command {
    let mut command = Command::new("tail");
    command.args(["-n", &lines.to_string()]);
    if follow == Follow::Yes {
        command.arg("-F");
    }
    command.args(files).kill_on_drop(true);
    command
}

/// Removes a file or a directory, if it exists.
pub fn remove(path: impl AsRef<Path>) -> Result<()> {
    remove_tree(path.as_ref()).with_context(|| format!("cannot delete {}", path.as_ref().display()))
}

/// As [`remove`], but a directory is only emptied if it stands for another disk, as a mount point or a link.
pub fn remove_or_empty(path: &Path) -> Result<()> {
    if path.is_dir() && (path.is_symlink() || trireme_containers::mounts::is_mount_point(path)?) {
        for entry in fs::read_dir(path)? {
            remove(entry?.path())?;
        }
        return Ok(());
    }
    remove(path)
}

/// Copies files and directories into `target`, with their owners, modes and holes.
pub async fn copy_into(sources: &[PathBuf], target: &Path) -> Result<()> {
    let copied =
        Command::new("cp").args(["-a", "--reflink=auto"]).args(sources).arg(target).output().await.context("cannot run cp")?;
    let problem = String::from_utf8_lossy(&copied.stderr);
    ensure!(copied.status.success(), "cannot copy the data: {}", problem.lines().next().unwrap_or_default());
    Ok(())
}

async fn systemctl(arguments: &[&str]) -> Result<String> {
    let output = Command::new("systemctl").args(arguments).output().await.context("cannot run systemctl")?;
    let problem = String::from_utf8_lossy(&output.stderr).replace('\n', " ");
    ensure!(output.status.success(), "`systemctl {}` failed: {}", arguments.join(" "), problem.trim());
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
