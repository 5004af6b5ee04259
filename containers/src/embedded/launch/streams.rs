//! The standard streams of a new process.

use std::{
    io::{self, IoSlice},
    mem::MaybeUninit,
    os::{
        fd::{AsFd, OwnedFd},
        unix::net::UnixStream,
    },
    path::Path,
};

use nix::{
    fcntl::OFlag,
    mount::MsFlags,
    unistd::{Uid, dup2_stderr, dup2_stdin, dup2_stdout, fchown},
};
use rustix::{
    cmsg_space,
    net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg},
    process::ioctl_tiocsctty,
    pty::{OpenptFlags, ioctl_tiocgptpeer, unlockpt},
};

use super::{config::Configuration, devices};
use crate::embedded::{
    failure::{LaunchContext, LaunchError},
    in_root::{FileKind, Root},
    mount,
};

pub enum InnerStreams {
    /// Standard input, output and error output.
    Pipes([OwnedFd; 3]),
    /// The process creates a terminal inside the container, and sends its outer end through this socket.
    Terminal(UnixStream),
}

/// Whether the terminal becomes `/dev/console`.
#[derive(PartialEq, Eq)]
pub enum Console {
    Mount,
    Keep,
}

impl InnerStreams {
    pub(super) fn connect(&self, configuration: &Configuration, root: &Root, console: Console) -> Result<(), LaunchError> {
        let socket = match self {
            InnerStreams::Pipes([stdin, stdout, stderr]) => return use_as_streams(stdin, stdout, stderr),
            InnerStreams::Terminal(socket) => socket,
        };
        let owner = Uid::from_raw(configuration.id_on_machine(configuration.process.user.uid));
        let terminal = open_terminal(root, owner, socket).step("create a terminal")?;
        if console == Console::Mount && !devices::is_a_volume(configuration) {
            bind_console(root, &terminal).step("mount the terminal at /dev/console")?;
        }
        use_as_streams(&terminal, &terminal, &terminal)
    }
}

fn bind_console(root: &Root, terminal: &OwnedFd) -> std::io::Result<()> {
    let target = root.create(Path::new("/dev/console"), FileKind::File)?;
    mount::bind(terminal, &target, MsFlags::empty())
}

fn use_as_streams(stdin: &OwnedFd, stdout: &OwnedFd, stderr: &OwnedFd) -> Result<(), LaunchError> {
    dup2_stdin(stdin).and_then(|()| dup2_stdout(stdout)).and_then(|()| dup2_stderr(stderr)).step("connect the standard streams")
}

/// Returns the inner end, which controls this process's session.
fn open_terminal(root: &Root, owner: Uid, socket: &UnixStream) -> io::Result<OwnedFd> {
    let outer = root.open(Path::new("/dev/ptmx"), OFlag::O_RDWR | OFlag::O_NOCTTY)?;
    unlockpt(&outer)?;
    let inner = ioctl_tiocgptpeer(&outer, OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC)?;
    fchown(&inner, Some(owner), None)?;
    ioctl_tiocsctty(&inner)?;
    let descriptors = [outer.as_fd()];
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(1))];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    ancillary.push(SendAncillaryMessage::ScmRights(&descriptors));
    sendmsg(socket, &[IoSlice::new(b"/dev/ptmx")], &mut ancillary, SendFlags::empty())?;
    Ok(inner)
}
