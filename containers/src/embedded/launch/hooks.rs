//! Runs the `createContainer` hooks of the runtime specification: programs of the machine, in the container's namespaces, after
//! its mounts are made and before its root is entered.

use std::{
    io::{self, PipeReader, Read, Write},
    os::{fd::AsFd, unix::process::CommandExt},
    path::Path,
    process::{Child, Command, ExitStatus},
};

use jiff::SignedDuration;
use nix::poll::{PollFd, PollFlags, poll};
use serde_json::json;
use trireme_primitives::clock::{Clock, SystemClock};

use crate::embedded::{
    edits::Hook,
    failure::{LaunchContext, LaunchError},
    handlers::PROGRAM_DIRS,
    signals,
    state::ContainerDir,
};

/// For a hook that names no limit. Less than the shim waits for a start, so that the error names the hook.
const DEFAULT_TIMEOUT_SECONDS: u32 = 60;
/// How much of the end of a failed hook's output the error has.
const OUTPUT_BYTES: usize = 1024;
const EXIT_CHECK_MS: u8 = 2;

pub fn run_all(hooks: &[Hook], bundle: &ContainerDir) -> Result<(), LaunchError> {
    // Hooks find the container's root through `config.json` in the bundle.
    let id = bundle.0.file_name().unwrap_or_default().to_string_lossy();
    let state = json!({ "ociVersion": "1.0.2", "id": id, "status": "creating", "pid": std::process::id(), "bundle": bundle.0 });
    for hook in hooks {
        run(hook, &state.to_string(), &bundle.root())
            .step(format_args!("run the createContainer hook {}", hook.path.display()))?;
    }
    Ok(())
}

fn run(hook: &Hook, state: &str, root: &Path) -> io::Result<()> {
    let (input, mut input_writer) = io::pipe()?;
    input_writer.write_all(state.as_bytes())?;
    drop(input_writer);
    // The writer stays open here, so the output never ends: the hook's exit counts, not the exit of its children.
    let (mut output, output_writer) = io::pipe()?;
    let mut command = Command::new(&hook.path);
    if let Some((name, arguments)) = hook.args.split_first() {
        command.arg0(name).args(arguments);
    }
    // Never the container's variables: `LD_PRELOAD` would load the image's code (CVE-2025-23266).
    command.env_clear().env("PATH", PROGRAM_DIRS).envs(hook.env.iter().filter_map(|variable| variable.split_once('=')));
    command.current_dir(root).stdin(input).stdout(output_writer.try_clone()?).stderr(output_writer);
    let mut child = signals::restore_in(&mut command).spawn()?;
    let seconds = hook.timeout.filter(|seconds| *seconds > 0).unwrap_or(DEFAULT_TIMEOUT_SECONDS);
    let mut printed = Vec::new();
    let cause = match wait(&mut child, &mut output, &mut printed, seconds)? {
        Some(status) if status.success() => return Ok(()),
        Some(status) => status.to_string(),
        None => format!("it timed out after {seconds}s"),
    };
    let printed = String::from_utf8_lossy(&printed);
    Err(io::Error::other(if printed.trim().is_empty() { cause } else { format!("{cause}: {}", printed.trim()) }))
}

/// Keeps the end of the output in `printed`. Returns `None` if the hook was killed for taking too long.
fn wait(child: &mut Child, output: &mut PipeReader, printed: &mut Vec<u8>, seconds: u32) -> io::Result<Option<ExitStatus>> {
    let deadline = SystemClock.now() + SignedDuration::from_secs(seconds.into());
    // As much as a pipe holds, so that one read after the exit gets the rest.
    let mut chunk = vec![0; 64 << 10];
    loop {
        let status = child.try_wait()?;
        if poll(&mut [PollFd::new(output.as_fd(), PollFlags::POLLIN)], EXIT_CHECK_MS)? > 0 {
            let length = output.read(&mut chunk)?;
            printed.extend_from_slice(&chunk[..length]);
            printed.drain(..printed.len().saturating_sub(OUTPUT_BYTES));
        }
        if status.is_some() {
            return Ok(status);
        }
        if SystemClock.now() > deadline {
            child.kill()?;
            child.wait()?;
            return Ok(None);
        }
    }
}
