//! The client for container runtimes, and the server, over real sockets.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use trireme_transport::streams::{Reader, StreamOptions, TerminalSize, client};

use crate::pod;

fn exec_url(server: &str, query: &str) -> String {
    format!("{server}/api/v1/namespaces/default/pods/web/exec?{query}")
}

async fn read(reader: Option<Reader>) -> String {
    let mut text = String::new();
    reader.unwrap().read_to_string(&mut text).await.unwrap();
    text
}

#[tokio::test]
async fn a_command_gets_its_input_and_returns_its_output_and_exit_code() {
    let server = pod::start().await;
    let url = exec_url(&server, "stdin=true&stdout=true&stderr=true&command=sh&command=-c&command=cat;echo+bad+%3E%262;exit+7");
    let options = StreamOptions { stdin: true, stdout: true, stderr: true, tty: false };
    let command = client::command(&url, options).await.unwrap();
    let mut stdin = command.stdin.unwrap();
    let input = "0123456789".repeat(200_000);
    let write = async {
        stdin.write_all(input.as_bytes()).await.unwrap();
        stdin.shutdown().await.unwrap();
    };
    let ((), stdout, stderr, code) = tokio::join!(write, read(command.stdout), read(command.stderr), command.exit);
    assert_eq!(stdout.len(), input.len());
    assert!(stdout == input, "the output is not the input");
    assert_eq!((stderr.as_str(), code.unwrap()), ("bad\n", 7));
}

#[tokio::test]
async fn a_command_that_cannot_start_gives_its_reason() {
    let server = pod::start().await;
    let options = StreamOptions { stdout: true, ..StreamOptions::default() };
    let command = client::command(&exec_url(&server, "stdout=true&command=missing"), options).await.unwrap();
    assert_eq!(command.exit.await.unwrap_err().to_string(), "Internal error occurred: no such command");
}

#[tokio::test]
async fn a_terminal_gets_its_size() {
    let server = pod::start().await;
    let options = StreamOptions { stdout: true, tty: true, ..StreamOptions::default() };
    let command = client::command(&exec_url(&server, "stdout=true&tty=true&command=print-size"), options).await.unwrap();
    command.resize.unwrap().send(TerminalSize { width: 120, height: 40 }).await.unwrap();
    let (stdout, code) = tokio::join!(read(command.stdout), command.exit);
    assert_eq!((stdout.as_str(), code.unwrap()), ("120x40", 0));
}

#[tokio::test]
async fn a_port_is_forwarded_in_both_directions() {
    let (server, port) = (pod::start().await, pod::start_echo().await);
    let url = format!("{server}/api/v1/namespaces/default/pods/web/portforward");
    let (reader, mut writer) = client::forward(&url, port).await.unwrap();
    writer.write_all(b"hello").await.unwrap();
    writer.shutdown().await.unwrap();
    assert_eq!(read(Some(reader)).await, "HELLO", "the server answers after the end of the request");

    let (mut reader, _writer) = client::forward(&url, 1).await.unwrap();
    let error = reader.read_u8().await.unwrap_err();
    assert_eq!(error.to_string(), "error forwarding port 1 to pod: Connection refused (os error 111)");
}
