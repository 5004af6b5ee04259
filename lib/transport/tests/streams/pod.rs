//! A server that answers like an API server with one pod, `default/web`.

use std::{convert::Infallible, io, process::Stdio};

use http::{Request, Response};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    process::Command,
    sync::mpsc,
};
use trireme_transport::streams::{
    Connection, StreamOptions,
    port_forward::{self, Dial},
    remote_command::{self, Outcome, Streams},
    upgrade::Refusal,
};

/// Serves on localhost, and returns the URL.
pub async fn start() -> String {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            tokio::spawn(serve(stream, mpsc::channel(1).0));
        }
    });
    url
}

/// Serves one connection. Sends the result of each session, after it has ended.
pub async fn serve(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, ended: mpsc::Sender<io::Result<()>>) {
    let response = service_fn(move |request| {
        let response = respond(request, ended.clone());
        async { Ok::<_, Infallible>(response.unwrap_or_else(|refusal| *refusal)) }
    });
    let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), response).with_upgrades().await;
}

fn respond(mut request: Request<Incoming>, ended: mpsc::Sender<io::Result<()>>) -> Result<Response<String>, Refusal> {
    let query = request.uri().query().unwrap_or_default().to_owned();
    let values = |name: &str| -> Vec<String> {
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        pairs.filter(|(own, _)| *own == name).map(|(_, value)| decode(value)).collect()
    };
    match request.uri().path() {
        "/api/v1/namespaces/default/pods/web/exec" => {
            let is_set = |name| values(name) == ["true"];
            let tty = is_set("tty");
            let stderr = is_set("stderr") && !tty;
            let options = StreamOptions { stdin: is_set("stdin"), stdout: is_set("stdout"), stderr, tty };
            let (response, session) = remote_command::accept(&mut request, options)?;
            let command = values("command");
            tokio::spawn(async move { ended.send(session.serve(|client| run(command, client)).await).await });
            Ok(response.map(|()| String::new()))
        }
        "/api/v1/namespaces/default/pods/web/portforward" => {
            let ports = values("port");
            let ports: Vec<&str> = ports.iter().map(String::as_str).collect();
            let (response, session) = port_forward::accept(&mut request, &ports)?;
            tokio::spawn(async move { ended.send(session.serve(Localhost, std::future::pending()).await).await });
            Ok(response.map(|()| String::new()))
        }
        path => Ok(Response::builder().header("content-type", "application/json").body(object(path).to_string()).unwrap()),
    }
}

/// What kubectl reads before it opens streams.
fn object(path: &str) -> Value {
    let pods = json!({ "name": "pods", "singularName": "pod", "namespaced": true, "kind": "Pod", "verbs": ["get"] });
    match path {
        "/api" => json!({ "kind": "APIVersions", "versions": ["v1"] }),
        "/apis" => json!({ "kind": "APIGroupList", "apiVersion": "v1", "groups": [] }),
        "/api/v1" => json!({ "kind": "APIResourceList", "groupVersion": "v1", "resources": [pods] }),
        _ => json!({
            "kind": "Pod", "apiVersion": "v1", "metadata": { "name": "web", "namespace": "default" },
            "spec": { "containers": [{ "name": "c", "image": "i" }] }, "status": { "phase": "Running" },
        }),
    }
}

fn decode(value: &str) -> String {
    let mut parts = value.split('%');
    let mut bytes = parts.next().unwrap().replace('+', " ").into_bytes();
    for part in parts {
        bytes.push(u8::from_str_radix(&part[..2], 16).unwrap());
        bytes.extend(part[2..].replace('+', " ").bytes());
    }
    String::from_utf8(bytes).unwrap()
}

/// Runs a command of this machine, or one of the pretended ones.
async fn run(command: Vec<String>, mut client: Streams) -> Outcome {
    let (program, arguments) = command.split_first().unwrap();
    match program.as_str() {
        "missing" => return Outcome::Failed("no such command".to_owned()),
        "print-size" => {
            client.size.changed().await.unwrap();
            let size = *client.size.borrow_and_update();
            client.stdout.unwrap().write_all(format!("{}x{}", size.width, size.height).as_bytes()).await.unwrap();
            return Outcome::Exited(0);
        }
        _ => {}
    }
    let mut process = Command::new(program);
    process.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut process = process.spawn().unwrap();
    let (mut stdin, mut stdout, mut stderr) =
        (process.stdin.take().unwrap(), process.stdout.take().unwrap(), process.stderr.take().unwrap());
    let input = async {
        if let Some(mut client) = client.stdin {
            let _ = tokio::io::copy(&mut client, &mut stdin).await;
        }
        drop(stdin);
        std::future::pending::<()>().await;
    };
    let output = async {
        let copy = async |from: &mut (dyn AsyncRead + Send + Unpin), to| {
            if let Some(mut to) = to {
                let _ = tokio::io::copy(from, &mut to).await;
            }
        };
        tokio::join!(process.wait(), copy(&mut stdout, client.stdout), copy(&mut stderr, client.stderr)).0
    };
    tokio::select! {
        status = output => Outcome::Exited(status.unwrap().code().unwrap()),
        () = input => unreachable!(),
    }
}

struct Localhost;

impl Dial for Localhost {
    type Error = io::Error;

    async fn dial(&self, port: u16) -> io::Result<Connection> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        let (reader, writer) = stream.into_split();
        Ok(Connection { reader: Box::pin(reader), writer: Box::pin(writer) })
    }
}

/// A server in the pod. It reads a request to its end, and then returns it in capital letters.
pub async fn start_echo() -> u16 {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut request = Vec::new();
                stream.read_to_end(&mut request).await.unwrap();
                stream.write_all(&request.to_ascii_uppercase()).await.unwrap();
            });
        }
    });
    port
}

/// A server in the pod that speaks first, and then closes the connection.
pub async fn start_greeter() -> u16 {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            stream.write_all(b"hello").await.unwrap();
        }
    });
    port
}
