//! The installed kubectl with each of its protocols, and an old one if `TRIREME_KUBECTL_OLD` names it.

use std::process::{Output, Stdio};

use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    process::Command,
};

use crate::pod;

struct Kubectl {
    name: &'static str,
    program: String,
    websockets: &'static str,
}

fn clients() -> Vec<Kubectl> {
    let installed = |name, websockets| Kubectl { name, program: "kubectl".to_owned(), websockets };
    let old = std::env::var("TRIREME_KUBECTL_OLD").ok().map(|program| Kubectl { name: "old", program, websockets: "true" });
    [installed("WebSocket", "true"), installed("SPDY", "false")].into_iter().chain(old).collect()
}

impl Kubectl {
    fn command(&self, server: &str, home: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.env("HOME", home).env_remove("KUBECONFIG").args(["--server", server]).args(arguments).kill_on_drop(true);
        command.env("KUBECTL_REMOTE_COMMAND_WEBSOCKETS", self.websockets).env("KUBECTL_PORT_FORWARD_WEBSOCKETS", self.websockets);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }
}

fn text(output: &Output) -> (String, String) {
    (String::from_utf8_lossy(&output.stdout).into_owned(), String::from_utf8_lossy(&output.stderr).into_owned())
}

/// Some releases of kubectl, such as 1.32, start to read a WebSocket before they have opened their streams. On a busy machine
/// they can discard a quick response, and say so. No server can prevent it: the protocol has no message for "my streams are
/// open".
fn discarded_an_early_response(output: &Output) -> bool {
    text(output).1.contains("Unknown stream id")
}

#[tokio::test]
async fn exec() {
    let server = pod::start().await;
    let home = tempfile::tempdir().unwrap();
    for client in clients() {
        let run = async |arguments: &[&str], input: Vec<u8>| {
            let once = async || {
                let mut process = client.command(&server, home.path().to_str().unwrap(), arguments).spawn().unwrap();
                let (mut stdin, input) = (process.stdin.take().unwrap(), &input);
                let write = async move { drop(stdin.write_all(input).await) };
                tokio::join!(process.wait_with_output(), write).0.unwrap()
            };
            let output = once().await;
            if discarded_an_early_response(&output) { once().await } else { output }
        };
        let output = run(&["exec", "web", "--", "sh", "-c", "echo out; echo err >&2; exit 3"], Vec::new()).await;
        let (stdout, stderr) = text(&output);
        assert_eq!((output.status.code(), stdout.as_str()), (Some(3), "out\n"), "{}: {stderr}", client.name);
        assert!(stderr.starts_with("err\n") && stderr.contains("exit code 3"), "{}: {stderr}", client.name);

        // The command ends only if it sees the end of its input.
        let output =
            run(&["exec", "-i", "web", "--", "sh", "-c", "wc -c; head -c 3000000 /dev/zero"], vec![b'x'; 3_000_000]).await;
        assert!(output.status.success() && output.stdout.starts_with(b"3000000\n"), "{}: {}", client.name, text(&output).1);
        assert_eq!(output.stdout.len(), 3_000_000 + "3000000\n".len(), "{}", client.name);

        let output = run(&["exec", "web", "--", "missing"], Vec::new()).await;
        let (_, stderr) = text(&output);
        assert!(!output.status.success() && stderr.contains("no such command"), "{}: {stderr}", client.name);
    }
}

#[tokio::test]
async fn port_forward() {
    let (server, echo, greeter) = (pod::start().await, pod::start_echo().await, pod::start_greeter().await);
    let home = tempfile::tempdir().unwrap();
    for client in clients() {
        let ports = [echo, greeter].map(|port| format!(":{port}"));
        let arguments = ["port-forward", "--address=127.0.0.1", "pod/web", &ports[0], &ports[1]];
        let mut process = client.command(&server, home.path().to_str().unwrap(), &arguments).spawn().unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let mut address = async || {
            let line = lines.next_line().await.unwrap().unwrap_or_default();
            let local = line.strip_prefix("Forwarding from ").and_then(|rest| rest.split(' ').next());
            local.unwrap_or_else(|| panic!("{}: {line}", client.name)).to_owned()
        };
        let (echo, greeter) = (address().await, address().await);
        let request = async |length: usize| {
            let mut stream = TcpStream::connect(&echo).await.unwrap();
            stream.write_all(&vec![b'a'; length]).await.unwrap();
            stream.shutdown().await.unwrap();
            let mut response = Vec::new();
            stream.read_to_end(&mut response).await.unwrap();
            assert!(response.len() == length && response.iter().all(|byte| *byte == b'A'), "{}: {}", client.name, response.len());
        };
        tokio::join!(request(1_000_000), request(10), request(100_000));
        for _ in 0..20 {
            request(1).await;
        }
        let mut greeting = String::new();
        TcpStream::connect(&greeter).await.unwrap().read_to_string(&mut greeting).await.unwrap();
        assert_eq!(greeting, "hello", "{}: the pod closes the connection first", client.name);
        process.kill().await.unwrap();
    }
}
