//! The last step of a start: the process becomes the container's command.

use std::{
    ffi::CString,
    io::Write,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use nix::{
    errno::Errno,
    unistd::{AccessFlags, eaccess, execve},
};
use seccompiler::BpfProgram;

use super::{
    config::{Configuration, Process},
    privileges,
};
use crate::embedded::{
    child::Report,
    failure::{CommandError, LaunchContext, LaunchError},
    os_error::describe,
    seccomp, signals,
};

pub struct Command<'a> {
    process: &'a Process,
    arguments: Vec<CString>,
    environment: Vec<CString>,
    /// The system call filters, in the order in which they must be installed.
    filters: Vec<BpfProgram>,
}

impl<'a> Command<'a> {
    pub fn new(configuration: &'a Configuration) -> Result<Command<'a>, LaunchError> {
        let process = &configuration.process;

        Ok(Command {
            process,
            arguments: process.args.iter().map(|text| argument(text)).collect::<Result<_, _>>()?,
            environment: process.env.iter().map(|text| variable(text)).collect::<Result<_, _>>()?,
            filters: configuration.linux.seccomp.as_ref().map(seccomp::compile).transpose()?.unwrap_or_default(),
        })
    }

    /// Gives up the process's privileges and executes the command. If the kernel refuses the program, the reason goes to the
    /// container's log, as in runc.
    pub fn execute(&self, report: &mut Report) -> Result<(), LaunchError> {
        privileges::reduce(self.process, !self.filters.is_empty())?;
        let program = find_program(self.process)?;
        let path = CString::new(program.as_os_str().as_bytes()).step("name the program")?;
        signals::restore().step("reset the signals")?;
        report.succeed();
        // The filters come last: a profile may forbid every system call but exec.
        for filter in &self.filters {
            seccomp::install(filter).step("install the seccomp profile")?;
        }
        let Err(error) = execve(&path, &self.arguments, &self.environment);
        let message = format!("exec {}: {}\n", program.display(), describe(&error.into()));
        drop(std::io::stderr().write_all(message.as_bytes()));
        Ok(())
    }
}

fn argument(text: &str) -> Result<CString, CommandError> {
    CString::new(text).map_err(|_| CommandError::NulInArgument { argument: text.to_owned() })
}

fn variable(assignment: &str) -> Result<CString, CommandError> {
    let name = assignment.split('=').next().unwrap_or_default();
    CString::new(assignment).map_err(|_| CommandError::NulInVariable { name: name.to_owned() })
}

fn check_executable(path: &Path) -> Result<(), Errno> {
    eaccess(path, AccessFlags::X_OK)?;
    if path.is_dir() { Err(Errno::EISDIR) } else { Ok(()) }
}

/// A name without a slash is looked up in the container's `PATH`.
fn find_program(process: &Process) -> Result<PathBuf, CommandError> {
    let name = process.args.first().ok_or(CommandError::Empty)?;
    if name.contains('/') {
        return match check_executable(Path::new(name)) {
            Ok(()) => Ok(PathBuf::from(name)),
            Err(Errno::ENOENT) => Err(CommandError::NoSuchFile { program: name.clone() }),
            Err(errno) => Err(CommandError::NotExecutable { program: name.clone(), errno }),
        };
    }
    let search = process.env.iter().find_map(|variable| variable.strip_prefix("PATH=")).unwrap_or_default();
    let mut refused = None;
    for dir in search.split(':').filter(|dir| !dir.is_empty()) {
        let path = Path::new(dir).join(name);
        match check_executable(&path) {
            Ok(()) => return Ok(path),
            Err(Errno::ENOENT | Errno::ENOTDIR | Errno::EISDIR) => {}
            Err(errno) => refused = Some(errno),
        }
    }
    Err(match refused {
        Some(errno) => CommandError::NotExecutable { program: name.clone(), errno },
        None => CommandError::NotInPath { program: name.clone() },
    })
}
