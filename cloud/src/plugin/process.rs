//! Runs a plug-in's program. All that it is told goes to its standard input, so no credential is on a command line.

use std::{
    path::Path,
    process::{Output, Stdio},
};

use anyhow::{Context, Result, anyhow, ensure};
use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    process::Command,
};

use super::messages::{Answer, MAX_RESPONSE_BYTES, Operation, Request, Throttled};

/// From `sysexits.h`.
const EX_TEMPFAIL: i32 = 75;

/// Kills the program and its children when a call is given up.
struct ProcessGroup(Option<Pid>);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // It may have ended already.
            let _ = killpg(group, Signal::SIGKILL);
        }
    }
}

pub async fn call(program: &Path, operation: Operation, request: &Request) -> Result<Answer> {
    let output = run(program, &[operation.name()], &serde_json::to_vec(request)?).await?;
    if output.status.code() == Some(EX_TEMPFAIL) {
        return Err(failure(&output).context(Throttled));
    }
    if !output.status.success() {
        return Err(failure(&output));
    }
    let has_result = !matches!(operation, Operation::AddMachine | Operation::RemoveMachine | Operation::DeleteLoadBalancer);
    if has_result {
        serde_json::from_slice(&output.stdout).context("its output is not a valid JSON response")
    } else {
        Ok(Answer::default())
    }
}

pub fn failure(output: &Output) -> anyhow::Error {
    match String::from_utf8_lossy(&output.stderr).trim() {
        "" => anyhow!("{}", output.status),
        printed => anyhow!("{printed}"),
    }
}

pub async fn run(program: &Path, arguments: &[&str], input: &[u8]) -> Result<Output> {
    let mut command = tokio_command(program);
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
    let mut child = command.spawn().with_context(|| format!("cannot run {}", program.display()))?;
    let mut group = ProcessGroup(child.id().map(|id| Pid::from_raw(id.cast_signed())));
    let stdin = child.stdin.take();
    let writing = async {
        if let Some(mut stdin) = stdin {
            // A program need not read its input.
            let _ = stdin.write_all(input).await;
        }
        anyhow::Ok(())
    };
    let ((), stdout, stderr) = tokio::try_join!(writing, read(child.stdout.take()), read(child.stderr.take()))?;
    let status = child.wait().await?;
    group.0 = None;
    Ok(Output { status, stdout, stderr })
}

/// Without the master's own settings.
fn tokio_command(program: &Path) -> Command {
    trireme_localcluster::launch::command(program, None, &[]).into()
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> Result<Vec<u8>> {
    let mut content = Vec::new();
    pipe.context("the program has no output")?.take(MAX_RESPONSE_BYTES as u64 + 1).read_to_end(&mut content).await?;
    ensure!(content.len() <= MAX_RESPONSE_BYTES, "it has printed more than {} MiB", MAX_RESPONSE_BYTES >> 20);
    Ok(content)
}
