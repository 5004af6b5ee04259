//! One start of a process: a child of this program, or a process of the simulator.

use std::{
    ffi::OsString,
    fs::File,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::Arc,
};

use anyhow::{Context, Result, bail};
use nix::{
    errno::Errno,
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use trireme_localcluster::launch;

use super::machine::Machine;
use crate::simulated::SimulatedMachine;

/// How a process is started.
#[derive(Clone, Default)]
pub struct Launch {
    pub program: PathBuf,
    pub arguments: Vec<OsString>,
    pub environment: Vec<(String, String)>,
    /// `None` is this machine.
    pub machine: Option<Machine>,
}

pub enum Instance {
    Real(Child),
    Simulated(Arc<SimulatedMachine>, trireme_simulator::Process),
}

impl Instance {
    pub fn start(launch: &Launch, log: File) -> Result<Self> {
        let namespace = match &launch.machine {
            None => None,
            Some(Machine::Namespace { name, .. }) => Some(Path::new("/run/netns").join(name)),
            Some(Machine::Simulated(machine)) => {
                return Ok(Self::Simulated(machine.clone(), machine.start(&launch.arguments, log)?));
            }
        };
        let mut command = real_command(launch, namespace.as_deref());
        command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log);
        command.spawn().map(Self::Real).with_context(|| format!("cannot run {}", launch.program.display()))
    }

    pub fn child(&mut self) -> Option<&mut Child> {
        match self {
            Self::Real(child) => Some(child),
            Self::Simulated(..) => None,
        }
    }

    pub fn has_ended(&mut self) -> bool {
        match self {
            Self::Real(child) => !matches!(child.try_wait(), Ok(None)),
            Self::Simulated(_, process) => process.has_ended(),
        }
    }

    /// Does nothing if the process has ended.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        match (self, signal) {
            (Self::Real(child), _) => match kill(Pid::from_raw(i32::try_from(child.id())?), signal) {
                Ok(()) | Err(Errno::ESRCH) => {}
                Err(error) => return Err(error.into()),
            },
            (Self::Simulated(machine, _), Signal::SIGKILL) => machine.kill(),
            (Self::Simulated(_, process), Signal::SIGSTOP) => process.pause(),
            (Self::Simulated(_, process), Signal::SIGCONT) => process.resume(),
            (Self::Simulated(..), _) => bail!("the simulator has no such signal"),
        }
        Ok(())
    }

    /// Kills the process. Its ports are free for the next one that starts.
    pub fn destroy(self) {
        match self {
            Self::Real(mut child) => {
                // It may have ended already.
                let _ = child.kill();
                let _ = child.wait();
            }
            Self::Simulated(machine, _) => machine.kill(),
        }
    }
}

/// `setpriv` makes the system kill the program when this process ends.
fn real_command(launch: &Launch, namespace: Option<&Path>) -> Command {
    let mut command = launch::command(Path::new("setpriv"), namespace, &[]);
    command.args(["--pdeathsig", "KILL", "--"]).arg(&launch.program).args(&launch.arguments);
    command.envs(launch.environment.iter().map(|(name, value)| (name, value)));
    command
}
