//! The installed kubectl, and an old one.

use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
    time::Duration,
};

use tokio::time::sleep;

use crate::{cache, wait::until};

/// How long a test waits for an output.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(90);
/// Each probe starts a process, and must leave CPU time for the cluster.
const PROBE_PAUSE: Duration = Duration::from_millis(200);

/// A kubectl with the kubeconfig of one cluster.
#[derive(Clone, Debug)]
pub struct Kubectl {
    program: PathBuf,
    kubeconfig: PathBuf,
    context: String,
    /// Its home directory, which contains its discovery cache. Each cluster has its own.
    home: PathBuf,
}

impl Kubectl {
    /// The kubectl in the `PATH`.
    pub fn installed(kubeconfig: PathBuf, home: &Path) -> Self {
        Self { program: PathBuf::from("kubectl"), kubeconfig, context: "trireme".to_owned(), home: home.join("kubectl-home") }
    }

    /// The kubectl 1.20 of Debian 12. Downloads it to the cache directory if it is missing.
    ///
    /// # Panics
    /// When the download fails.
    pub fn old(kubeconfig: PathBuf, home: &Path) -> Self {
        let home = home.join("kubectl-old-home");
        Self { program: old_program(), kubeconfig, context: "trireme".to_owned(), home }
    }

    /// The same kubectl with another context, and so with another server.
    pub fn context(&self, context: &str) -> Self {
        Self { context: context.to_owned(), ..self.clone() }
    }

    /// A command that has not been started.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.env("HOME", &self.home).env("KUBECONFIG", &self.kubeconfig).arg("--context").arg(&self.context);
        command.args(arguments);
        command
    }

    /// Runs a command that must succeed, and returns its output.
    ///
    /// # Panics
    /// When it fails.
    pub fn ok(&self, arguments: &[&str]) -> String {
        self.ok_with_input(arguments, "")
    }

    /// As [`Kubectl::ok`], with a manifest on standard input (`-f -`).
    ///
    /// # Panics
    /// When it fails.
    pub fn ok_with_input(&self, arguments: &[&str], input: &str) -> String {
        let output = self.run(arguments, input);
        let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
        assert!(
            output.status.success(),
            "{} {}: {}\n{stdout}{stderr}",
            self.program.display(),
            arguments.join(" "),
            output.status
        );
        stdout
    }

    /// `kubectl apply`.
    ///
    /// # Panics
    /// When it fails.
    pub fn apply(&self, manifests: &str) {
        self.ok_with_input(&["apply", "--filename", "-"], manifests);
    }

    /// As [`Kubectl::ok`]. Spaces separate the arguments.
    ///
    /// # Panics
    /// When it fails.
    pub fn line(&self, arguments: &str) -> String {
        self.ok(&arguments.split(' ').collect::<Vec<_>>())
    }

    /// Repeats a command until it succeeds and its output meets the condition. Spaces separate the arguments.
    ///
    /// # Panics
    /// After [`WAIT_TIMEOUT`].
    pub async fn until(&self, arguments: &str, holds: impl Fn(&str) -> bool) -> String {
        until(&format!("the expected output of `kubectl {arguments}`"), WAIT_TIMEOUT, || async {
            let output = self.run(&arguments.split(' ').collect::<Vec<_>>(), "");
            let printed = text(&output.stdout);
            if output.status.success() && holds(&printed) {
                return Ok(printed);
            }
            sleep(PROBE_PAUSE).await;
            Err(printed + &text(&output.stderr))
        })
        .await
    }

    /// Waits until a JSONPath template gives this for `objects`, which are arguments of `kubectl get`.
    ///
    /// # Panics
    /// After [`WAIT_TIMEOUT`].
    pub async fn until_shows(&self, objects: &str, template: &str, expected: &str) {
        self.until(&format!("get {objects} --output=jsonpath={template}"), |printed| printed == expected).await;
    }

    /// Runs a command that must fail, and returns its standard error.
    ///
    /// # Panics
    /// When it succeeds.
    pub fn refused(&self, arguments: &[&str], input: &str) -> String {
        let output = self.run(arguments, input);
        assert!(!output.status.success(), "{} {} was not refused", self.program.display(), arguments.join(" "));
        text(&output.stderr)
    }

    /// Runs a command to its end. It may fail.
    ///
    /// # Panics
    /// When kubectl cannot be started.
    pub fn run(&self, arguments: &[&str], input: &str) -> Output {
        let mut command = self.command(arguments);
        let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = piped.spawn().unwrap_or_else(|error| panic!("cannot run {}: {error}", self.program.display()));
        if let Some(mut stdin) = child.stdin.take() {
            // This fails if the command ends before it reads everything. Its output says why.
            let _ = stdin.write_all(input.as_bytes());
        }
        child.wait_with_output().expect("the command's output is readable")
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The program that `TRIREME_KUBECTL_OLD` names, or the one in the cache directory.
fn old_program() -> PathBuf {
    if let Some(named) = std::env::var_os("TRIREME_KUBECTL_OLD") {
        return PathBuf::from(named);
    }
    let dir = cache::dir().join("kubectl-old");
    let program = dir.join("usr/bin/kubectl");
    if !program.is_file() {
        fs::create_dir_all(&dir).expect("the cache directory can be written");
        let script = "apt-get download kubernetes-client && dpkg -x kubernetes-client_*.deb . && rm kubernetes-client_*.deb";
        let output = Command::new("sh").args(["-c", script]).current_dir(&dir).output().expect("sh runs");
        assert!(program.is_file(), "cannot download Debian's package kubernetes-client: {}", text(&output.stderr));
    }
    program
}
