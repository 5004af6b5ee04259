//! Runs the machine's programs for storage, with limits on their time and their output.

use std::{
    ffi::OsStr,
    io,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncReadExt},
    process::Command,
};

use crate::drivers::error::{DriverError, shortened};

const TIMEOUT: Duration = Duration::from_secs(120);
const MAX_OUTPUT_BYTES: u64 = 1 << 20;

pub struct ProgramOutput {
    pub status: ExitStatus,
    pub output: String,
    pub problems: String,
}

pub struct Program<'a> {
    pub path: &'a OsStr,
    /// What to do if it is missing.
    pub remedy: &'a str,
}

impl Program<'_> {
    /// The arguments may contain passwords, so no error has them.
    pub async fn run<S: AsRef<OsStr>>(&self, arguments: &[S]) -> Result<ProgramOutput, DriverError> {
        let name = self.path.display();
        let mut command = Command::new(self.path);
        command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut child =
            command.spawn().map_err(|error| DriverError::Refused(format!("failed to run {name}: {error}; {}", self.remedy)))?;
        let finishing = async {
            let (output, problems) = tokio::join!(read(child.stdout.take()), read(child.stderr.take()));
            Ok(ProgramOutput { status: child.wait().await?, output: output?, problems: problems? })
        };
        match tokio::time::timeout(TIMEOUT, finishing).await {
            Ok(finished) => finished,
            Err(_) => Err(DriverError::Uncertain(format!("{name} timed out after {} s", TIMEOUT.as_secs()))),
        }
    }

    /// Like [`Self::run`], and fails unless the exit code is zero or one of `harmless`.
    pub async fn succeed<S: AsRef<OsStr>>(&self, arguments: &[S], harmless: &[i32]) -> Result<(), DriverError> {
        let ProgramOutput { status, problems, .. } = self.run(arguments).await?;
        if status.success() || status.code().is_some_and(|code| harmless.contains(&code)) {
            return Ok(());
        }
        let line = problems.split_whitespace().collect::<Vec<_>>().join(" ");
        Err(DriverError::Uncertain(format!("{} failed with {status}: {}", self.path.display(), shortened(&line))))
    }
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<String> {
    let mut bytes = Vec::new();
    pipe.ok_or(io::ErrorKind::BrokenPipe)?.take(MAX_OUTPUT_BYTES).read_to_end(&mut bytes).await?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_problems_of_a_program_become_one_line() {
        let shell = Program { path: OsStr::new("sh"), remedy: "" };
        let error = shell.succeed(&["-c", "echo no route >&2; echo login failed >&2; exit 8"], &[]).await.unwrap_err();
        assert_eq!(error.to_string(), "sh failed with exit status: 8: no route login failed");
    }
}
