//! The proxy's process, as its agent sees it. Dropping this does not end it.

use std::{ffi::OsString, io, path::Path, process::Stdio, time::Duration};

use tokio::{
    io::BufReader,
    process::{ChildStdin, ChildStdout, Command},
    time::timeout,
};

use crate::messages::{self, Reply, Update};

/// A proxy that takes longer is replaced. It compiles 5,000 routes in a second.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Child {
    process: tokio::process::Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Child {
    pub fn start(command: &[OsString], dir: &Path) -> io::Result<Child> {
        let (program, arguments) = command.split_first().ok_or_else(|| io::Error::other("the gateway's command is empty"))?;
        let mut command = Command::new(program);
        command
            .arg0("trireme")
            .args(arguments)
            .arg(std::path::absolute(dir)?)
            .current_dir("/")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        // Ctrl-C in the agent's terminal must not end it.
        let mut process = command.process_group(0).spawn()?;
        let (Some(input), Some(output)) = (process.stdin.take(), process.stdout.take()) else {
            return Err(io::Error::other("the proxy has no pipes"));
        };
        Ok(Child { process, input, output: BufReader::new(output) })
    }

    /// Returns the ports that it cannot open, and why.
    pub async fn update(&mut self, update: Update) -> io::Result<Vec<String>> {
        match self.ask(&messages::Command::Update(update)).await? {
            Reply::Updated(failures) => Ok(failures),
            Reply::Metrics(_) => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    pub async fn metrics(&mut self) -> io::Result<String> {
        match self.ask(&messages::Command::Metrics).await? {
            Reply::Metrics(text) => Ok(text),
            Reply::Updated(_) => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    pub async fn ended(&mut self) {
        drop(self.process.wait().await);
    }

    async fn ask(&mut self, command: &messages::Command) -> io::Result<Reply> {
        let conversation = async {
            messages::send(&mut self.input, command).await?;
            messages::receive(&mut self.output).await
        };
        let replied = timeout(REPLY_TIMEOUT, conversation).await;
        // It would keep its share of the connections, and serve none of them.
        replied.inspect_err(|_| drop(self.process.start_kill()))?
    }
}
