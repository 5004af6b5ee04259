//! Client programs with a kubeconfig for a server of their own.

use std::{path::PathBuf, process::Output, sync::Arc, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use rcgen::ExtendedKeyUsagePurpose;
use tempfile::TempDir;
use tokio::{process::Command, time::Instant};

use super::{CertificateAuthority, TestServer, empty_store};

/// How long a client may take for one step.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// A program with its own home directory. It runs there, and sees the directories `examples` and `clients` of the repository.
#[derive(Clone)]
pub struct Program {
    path: PathBuf,
    home: Arc<TempDir>,
    /// The server runs until its last program is dropped.
    pub server: Arc<TestServer>,
}

/// A file that `cargo xtask packages test` installs.
fn in_cache(path: &str) -> PathBuf {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).or_else(|| Some(std::env::home_dir()?.join(".cache")));
    cache.expect("a home directory").join("trireme").join(path)
}

impl Program {
    /// Starts a server, and returns the installed kubectl for it.
    pub async fn kubectl() -> Self {
        // Python does not repeat a write if the server closes its connection at the same moment.
        let server = TestServer::configured(empty_store(), |config| config.connection_age = STEP_TIMEOUT).await.leading();
        Self::kubectl_for(server, &CertificateAuthority::new()).await
    }

    pub async fn kubectl_for(server: TestServer, ca: &CertificateAuthority) -> Self {
        let address = server.listen(ca).await;
        let (certificate, key) = ca.issue("admin", Some("system:masters"), &[], ExtendedKeyUsagePurpose::ClientAuth);
        let kubeconfig = format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: t\ncontexts:\n- name: t\n  context: {{cluster: t, user: t}}\n\
             clusters:\n- name: t\n  cluster:\n    server: https://{address}\n    certificate-authority-data: {}\n\
             users:\n- name: t\n  user:\n    client-certificate-data: {}\n    client-key-data: {}\n",
            STANDARD.encode(&ca.certificate),
            STANDARD.encode(certificate),
            STANDARD.encode(key),
        );
        let home = tempfile::tempdir().expect("a directory");
        for (name, dir) in [("examples", "../../examples"), ("clients", "tests/api/clients")] {
            std::os::unix::fs::symlink(std::env::current_dir().unwrap().join(dir), home.path().join(name)).expect("a link");
        }
        let kubectl = Self { path: "kubectl".into(), home: Arc::new(home), server: Arc::new(server) };
        kubectl.file("kubeconfig", &kubeconfig);
        kubectl
    }

    /// The distribution's kubectl (1.20 in Debian 12), for the same server.
    pub fn old_kubectl(&self) -> Self {
        let path = std::env::var_os("TRIREME_KUBECTL_OLD").map_or_else(|| in_cache("kubectl-old/usr/bin/kubectl"), PathBuf::from);
        Self { path, ..self.clone() }
    }

    pub fn python(&self) -> Self {
        Self { path: in_cache("python/bin/python"), ..self.clone() }
    }

    pub fn helm(&self) -> Self {
        let cached = in_cache("helm/bin/helm");
        Self { path: if cached.is_file() { cached } else { "helm".into() }, ..self.clone() }
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.home.path().join("kubeconfig")
    }

    pub fn file(&self, name: &str, content: &str) -> PathBuf {
        let path = self.home.path().join(name);
        std::fs::write(&path, content).expect("a file");
        path
    }

    /// The environment is empty, so that no proxy, cache or namespace of the developer applies.
    pub fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(&self.path);
        command.args(arguments.split_whitespace()).current_dir(self.home.path()).kill_on_drop(true);
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default()).env("PYTHONUNBUFFERED", "1");
        command.env("KUBECONFIG", self.kubeconfig()).env("HOME", self.home.path()).env("TMPDIR", self.home.path());
        command
    }

    fn cannot_start(&self, error: &std::io::Error) -> ! {
        panic!("cannot run {}: {error}; install it, or run `cargo xtask packages test`", self.path.display())
    }

    /// Starts a program that runs until the result is dropped.
    pub fn spawn(&self, arguments: &str) -> tokio::process::Child {
        self.command(arguments).spawn().unwrap_or_else(|error| self.cannot_start(&error))
    }

    pub async fn output(&self, arguments: &str) -> Output {
        let ended = tokio::time::timeout(STEP_TIMEOUT, self.command(arguments).output()).await;
        ended.unwrap_or_else(|_| panic!("{arguments} does not end")).unwrap_or_else(|error| self.cannot_start(&error))
    }

    /// Runs a command that must succeed. Returns its output.
    pub async fn run(&self, arguments: &str) -> String {
        let output = self.output(arguments).await;
        assert!(output.status.success(), "{} {arguments}: {}", self.path.display(), String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Runs a command that must fail. Returns its error output.
    pub async fn fail(&self, arguments: &str) -> String {
        let output = self.output(arguments).await;
        assert!(!output.status.success(), "{} {arguments} should fail", self.path.display());
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    /// Repeats a command until it prints `expected`.
    pub async fn wait_for(&self, arguments: &str, expected: &str) {
        let started = Instant::now();
        loop {
            let output = self.output(arguments).await;
            if output.stdout == expected.as_bytes() {
                return;
            }
            assert!(started.elapsed() < STEP_TIMEOUT, "{arguments} does not print {expected:?}: {output:?}");
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
    }

    /// Lets kubectl create the CustomResourceDefinition of an example, and waits until its kind is served.
    pub async fn define(&self, example: &str) {
        self.run(&format!("apply -f examples/{example}/definition.yaml")).await;
        self.wait_for(r#"get crd -o jsonpath={..conditions[?(@.type=="Established")].status}"#, "True").await;
    }
}
