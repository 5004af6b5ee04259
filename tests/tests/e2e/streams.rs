//! What people do with running pods: exec, cp, logs, attach, port-forward, proxy and debug. With kubectl 1.20, which uses SPDY,
//! and the installed one, which uses WebSocket.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    process::{Child, ChildStdout, Stdio},
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use trireme_containers::{choice::CONTAINERD_SOCKET, testing::containerd::Containerd};
use trireme_tests::{
    cluster::{Cluster, Pods},
    image::{self, BUSYBOX},
    isolated_network,
    kubectl::Kubectl,
    pods::{self, web},
    wait::until,
};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Prints the size of the terminal, which clients set when the command runs already.
const WAIT_FOR_SIZE: &str = r#"until stty size 2>/dev/null | grep "30 100"; do sleep 0.1; done"#;
/// `kubectl run` attaches to the pod that it starts.
const RUN: [&str; 6] = ["run", "shell", "--rm", "--restart=Never", "--image", BUSYBOX];

#[test]
fn people_can_work_in_running_pods() {
    isolated_network::enter();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let cluster = Cluster::start(Pods::Real, 2);
        image::load(&cluster);
        work_in_a_pod(&cluster).await;
        for kubectl in [&Kubectl::old(cluster.kubeconfig(), cluster.dir()), &cluster.kubectl()] {
            pipe_through_a_pod(kubectl);
        }
    });
}

#[test]
fn people_can_work_in_the_pods_of_containerd() {
    isolated_network::enter();
    // Hides the machine's own containerd. Volumes in memory need shared mounts.
    isolated_network::configure("mkdir -p /run/containerd; mount -t tmpfs tmpfs /run/containerd; mount --make-rshared /");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let dir = tempfile::tempdir().expect("a directory");
        let _containerd = Containerd::start(dir.path(), CONTAINERD_SOCKET.as_ref(), BUSYBOX).await;
        work_in_a_pod(&Cluster::start_with(Pods::Containerd, 1, &["--masters", "1"])).await;
    });
}

async fn work_in_a_pod(cluster: &Cluster) {
    let kubectl = cluster.kubectl();
    kubectl.ok_with_input(&["apply", "-f", "-"], &web(1, "one").to_string());
    kubectl.ok(&["expose", "deployment/web", "--port=80", "--target-port=8080"]);
    let pods = pods::wait_until_ready(&cluster.client("trireme").await, 1, &[], TIMEOUT).await;
    let pod = pods[0].metadata.name.clone().expect("a pod has a name");
    for kubectl in [&Kubectl::old(cluster.kubeconfig(), cluster.dir()), &kubectl] {
        run_commands(kubectl, &pod);
        copy_files(kubectl, &pod, cluster);
        follow_a_log(kubectl, &pod);
        attach(kubectl);
        forward_a_port(kubectl, &pod).await;
        proxy(kubectl, &pod).await;
    }
    // Kubernetes has changed this part of the API since kubectl 1.20.
    debug(&kubectl, &pod);
    assert_eq!(kubectl.ok(&["exec", &pod, "--", "wget", "-qO-", "http://web"]), format!("{pod}\n"), "by the Service's name");
}

fn run_commands(kubectl: &Kubectl, pod: &str) {
    assert_eq!(kubectl.ok(&["exec", pod, "--", "hostname"]), format!("{pod}\n"));
    assert_eq!(kubectl.ok_with_input(&["exec", "-i", pod, "--", "tr", "a-z", "A-Z"], "input"), "INPUT");
    let failed = kubectl.run(&["exec", pod, "--", "sh", "-c", "echo out; echo err >&2; exit 7"], "");
    assert_eq!((failed.status.code(), failed.stdout.as_slice()), (Some(7), b"out\n".as_slice()));
    assert!(String::from_utf8_lossy(&failed.stderr).starts_with("err\n"), "{failed:?}");
    let missing = kubectl.refused(&["exec", pod, "-c", "db", "--", "true"], "");
    assert!(missing.contains(&format!("container db is not valid for pod {pod}")), "{missing}");
    let script = format!("{WAIT_FOR_SIZE}; tty");
    assert_eq!(in_terminal(kubectl, &["exec", "-it", pod, "--", "sh", "-c", &script]), "30 100\r\n/dev/pts/0\r\n");
}

/// Runs kubectl in a terminal of 30 lines and 100 columns.
fn in_terminal(kubectl: &Kubectl, arguments: &[&str]) -> String {
    let command = kubectl.command(arguments);
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let quoted: Vec<String> = words.map(|word| format!("'{}'", word.to_string_lossy())).collect();
    let script = format!("stty rows 30 cols 100; {}", quoted.join(" "));
    let mut terminal = std::process::Command::new("script");
    terminal.args(["--quiet", "--return", "--command", &script, "/dev/null"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    terminal.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let mut terminal = terminal.spawn().expect("script runs");
    // `script` types the end of its input into the terminal, so the input must not end.
    let _input = terminal.stdin.take();
    let output = terminal.wait_with_output().expect("script runs");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn copy_files(kubectl: &Kubectl, pod: &str, cluster: &Cluster) {
    let dir = cluster.dir().join("copied");
    fs::create_dir_all(dir.join("there")).expect("the cluster's directory can be written");
    let content: Vec<u8> = (0..3_000_000_u32).map(|number| (number % 251) as u8).collect();
    fs::write(dir.join("there/file"), &content).expect("the cluster's directory can be written");
    let path = |name: &str| dir.join(name).to_string_lossy().into_owned();
    kubectl.ok(&["cp", &path("there"), &format!("{pod}:/tmp/copy")]);
    kubectl.ok(&["cp", &format!("{pod}:/tmp/copy"), &path("back")]);
    assert!(fs::read(dir.join("back/file")).expect("it was copied") == content);
    kubectl.ok(&["exec", pod, "--", "rm", "-r", "/tmp/copy"]);
    fs::remove_dir_all(dir).expect("the cluster's directory can be written");
}

fn attach(kubectl: &Kubectl) {
    let output = ask_attached_shell(kubectl, &RUN, "echo $HOSTNAME");
    assert!(output.contains("shell\n"), "{output}");
    let script = ["-it", "--", "sh", "-c", WAIT_FOR_SIZE];
    let output = in_terminal(kubectl, &[&RUN[..], &script].concat());
    assert!(output.contains("30 100\r\n"), "{output}");
}

/// The built-in runtime also delivers what a container prints right after the attachment, and right before its exit.
fn pipe_through_a_pod(kubectl: &Kubectl) {
    let script = ["-i", "--", "sh", "-c", "read word; echo got $word"];
    let output = kubectl.ok_with_input(&[&RUN[..], &script].concat(), "it\n");
    assert!(output.contains("got it\n"), "{output}");
}

/// Looks into a container from another one, which has the tools.
fn debug(kubectl: &Kubectl, pod: &str) {
    let output =
        ask_attached_shell(kubectl, &["debug", pod, "--image", BUSYBOX, "--target", "web", "--container", "tools"], "ps");
    assert!(output.contains("httpd -f -p 8080"), "{output}");
}

/// Starts a container with `arguments`, types `command` into it, and returns the response.
///
/// containerd passes on input before it has attached the output, and may detach the output before an exiting container's last
/// lines. So this types when the first output has arrived, and lets the container exit when the response is complete.
fn ask_attached_shell(kubectl: &Kubectl, arguments: &[&str], command: &str) -> String {
    let script = "while echo waiting; do sleep 0.1; done & read command; kill $!; eval $command; echo done; read goodbye";
    let mut shell = Running::start(kubectl, &[arguments, &["-i", "--", "sh", "-c", script]].concat());
    shell.lines_before("waiting\n");
    shell.type_line(command);
    let response = shell.lines_before("done\n");
    shell.type_line("");
    // kubectl ends because the container exits. `wait` would close its input first, which detaches it.
    shell.lines_before("");
    assert!(shell.process.wait().expect("kubectl runs").success());
    response
}

/// A command that runs until this is dropped.
struct Running {
    process: Child,
    /// Kept, because a command ends when nobody can read its output.
    output: BufReader<ChildStdout>,
}

impl Running {
    fn start(kubectl: &Kubectl, arguments: &[&str]) -> Self {
        let mut process = kubectl.command(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("kubectl runs");
        let output = BufReader::new(process.stdout.take().expect("it is piped"));
        Self { process, output }
    }

    fn type_line(&mut self, line: &str) {
        writeln!(self.process.stdin.as_mut().expect("it is piped"), "{line}").expect("kubectl reads its input");
    }

    /// Reads up to the line `last`.
    fn lines_before(&mut self, last: &str) -> String {
        let mut lines = String::new();
        loop {
            let line = self.line();
            if line == last {
                return lines;
            }
            assert!(!line.is_empty(), "the output ended before {last:?}: {lines}");
            lines += &line;
        }
    }

    /// Empty at the end of the output.
    fn line(&mut self) -> String {
        let mut line = String::new();
        self.output.read_line(&mut line).expect("a line");
        line
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn follow_a_log(kubectl: &Kubectl, pod: &str) {
    let mut log = Running::start(kubectl, &["logs", "--follow", pod]);
    assert_eq!(log.line(), "started one\n");
    kubectl.ok(&["exec", pod, "--", "sh", "-c", "echo more > /proc/1/fd/1"]);
    assert_eq!(log.line(), "more\n");
}

/// Starts a command that says on which port of this machine it listens.
fn listen(kubectl: &Kubectl, arguments: &[&str]) -> (Running, u16) {
    let mut command = Running::start(kubectl, arguments);
    let line = command.line();
    let rest = line.split_once("127.0.0.1:").map(|(_, rest)| rest).unwrap_or_else(|| panic!("{line}"));
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    (command, digits.parse().expect("a port"))
}

/// Sends an HTTP request, and returns the whole response.
async fn get(port: u16, path: &str) -> Result<String, std::io::Error> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

async fn forward_a_port(kubectl: &Kubectl, pod: &str) {
    let (_forwarding, port) = listen(kubectl, &["port-forward", pod, ":8080"]);
    for response in futures::future::join_all((0..10).map(|_| get(port, "/"))).await {
        let response = response.expect("a response");
        assert!(response.ends_with(&format!("\r\n\r\n{pod}\n")), "{response}");
    }
}

async fn proxy(kubectl: &Kubectl, pod: &str) {
    let (_proxy, port) = listen(kubectl, &["proxy", "--port=0"]);
    let namespace = "/api/v1/namespaces/default";
    for path in [format!("{namespace}/pods/{pod}:8080/proxy/"), format!("{namespace}/services/web/proxy/index.html")] {
        until("the response of the pod", TIMEOUT, || async {
            let response = get(port, &path).await.map_err(|error| error.to_string())?;
            if response.ends_with(&format!("{pod}\n")) { Ok(()) } else { Err(response) }
        })
        .await;
    }
}
