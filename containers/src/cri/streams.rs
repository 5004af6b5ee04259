//! Commands in containers, attachments and connections to ports. For each of them the runtime returns a URL of its own streaming
//! server.

use std::io;

use tonic::transport::Channel;
use trireme_transport::streams::client::{self, Command};

use super::{
    api::{self, runtime_service_client::RuntimeServiceClient},
    call::{REQUEST_TIMEOUT, failed, with_timeout},
};
use crate::runtime::{Connection, Process, RuntimeError, StreamOptions};

type Client = RuntimeServiceClient<Channel>;

pub async fn exec(mut runtime: Client, id: &str, command: &[String], options: StreamOptions) -> Result<Process, RuntimeError> {
    let StreamOptions { stdin, stdout, stderr, tty } = without_stderr_of_terminals(options);
    let request = api::ExecRequest { container_id: id.to_owned(), cmd: command.to_vec(), tty, stdin, stdout, stderr };
    let response = runtime.exec(with_timeout(request, REQUEST_TIMEOUT)).await.map_err(failed("container", REQUEST_TIMEOUT))?;
    open(&response.into_inner().url, options).await
}

pub async fn attach(mut runtime: Client, id: &str, options: StreamOptions) -> Result<Process, RuntimeError> {
    let StreamOptions { stdin, stdout, stderr, tty } = without_stderr_of_terminals(options);
    let request = api::AttachRequest { container_id: id.to_owned(), stdin, tty, stdout, stderr };
    let response = runtime.attach(with_timeout(request, REQUEST_TIMEOUT)).await.map_err(failed("container", REQUEST_TIMEOUT))?;
    open(&response.into_inner().url, options).await
}

pub async fn dial(mut runtime: Client, sandbox_id: &str, port: u16) -> Result<Connection, RuntimeError> {
    let request = api::PortForwardRequest { pod_sandbox_id: sandbox_id.to_owned(), port: vec![i32::from(port)] };
    let response = runtime.port_forward(with_timeout(request, REQUEST_TIMEOUT)).await;
    let url = response.map_err(failed("sandbox", REQUEST_TIMEOUT))?.into_inner().url;
    let connected = client::forward(&url, port).await;
    let (reader, writer) = connected.map_err(RuntimeError::io(format!("connect to port {port} of the pod")))?;
    Ok(Connection { reader, writer })
}

/// The runtimes refuse requests for both a terminal and an error output.
fn without_stderr_of_terminals(options: StreamOptions) -> StreamOptions {
    StreamOptions { stderr: options.stderr && !options.tty, ..options }
}

async fn open(url: &str, options: StreamOptions) -> Result<Process, RuntimeError> {
    let opened = client::command(url, options).await;
    let Command { stdin, stdout, stderr, resize, exit } =
        opened.map_err(RuntimeError::io("open the streams of the container"))?;
    let exit = Box::pin(async move { exit.await.map_err(|error: io::Error| RuntimeError::Container(error.to_string())) });
    Ok(Process { stdin, stdout, stderr, resize, exit })
}
