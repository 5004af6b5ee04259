//! The life of the proxy's process. It takes the place of an older one when it has its table, and goes on when its agent ends.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures::future::LocalBoxFuture;
use tokio::{
    io::BufReader,
    sync::mpsc,
    time::{MissedTickBehavior, interval},
};
use trireme_containers::files::write_unsynced;
use trireme_primitives::clock::Clock;

use super::{context::Limits, privileges::drop_privileges, server::Server, sockets::Reserved};
use crate::messages::{self, Command, Reply, Update, current_proxy_file};

/// How often the file of the current proxy is read.
const TICK: Duration = Duration::from_millis(200);

/// The proxy reaches its directory as the working directory, because only root may pass through those above it.
const DIR: &str = ".";

#[derive(Clone, Copy, PartialEq, Eq)]
enum ProxyPhase {
    /// It takes connections, and an older proxy may still do so too.
    TakingOver,
    Current,
    Draining,
}

/// A proxy that has its first table, and has given up root.
pub struct Proxy {
    dir: PathBuf,
    first_update: Update,
    reserved: Reserved,
}

impl Proxy {
    /// Waits for the first table on the standard input. Call it before the process has a second thread. `None` if the agent ends
    /// first.
    ///
    /// # Errors
    /// If the directory is missing, or the kernel refuses the change of the user.
    pub fn prepare(dir: &Path) -> io::Result<Option<Proxy>> {
        let Some(line) = io::stdin().lines().next().transpose()? else { return Ok(None) };
        let Command::Update(first_update) = serde_json::from_str(&line)? else {
            return Err(io::Error::other("the first command is not a routing table"));
        };
        env::set_current_dir(dir)?;
        let reserved = Reserved::bind(&first_update);
        drop_privileges(Path::new(DIR)).map_err(|error| io::Error::other(format!("cannot drop root privileges: {error}")))?;
        Ok(Some(Proxy { dir: env::current_dir()?, first_update, reserved }))
    }

    /// Follows the agent's commands. Call it on a thread that serves no connections: it blocks.
    pub fn run(self, id: &str, clock: Arc<dyn Clock>) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let mut server = Server::new(Path::new(DIR), Limits::default(), clock)?;
            server.use_reserved(self.reserved);
            respond(&mut server, Command::Update(self.first_update)).await;
            follow_commands(&mut server, &self.dir, id).await;
            server.flush_log();
            Ok(())
        })
    }
}

async fn follow_commands(server: &mut Server, dir: &Path, id: &str) {
    let (sender, mut commands) = mpsc::channel(1);
    tokio::spawn(read_commands(sender));
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut phase = ProxyPhase::TakingOver;
    loop {
        tokio::select! {
            Some(command) = commands.recv() => respond(server, command).await,
            _ = ticks.tick() => {
                // A directory that was moved away counts as removed: no agent could stop this proxy through it.
                if !env::current_dir().is_ok_and(|current| current == dir) {
                    return;
                }
                let Some(next) = next_phase(phase, server, &current_proxy_file(Path::new(DIR)), id) else { return };
                phase = next;
                server.maintain();
            }
        }
    }
}

async fn respond(server: &mut Server, command: Command) {
    let reply = match command {
        Command::Metrics => Reply::Metrics(server.metrics()),
        Command::Update(update) => Reply::Updated(server.update(update)),
    };
    // The agent may have ended meanwhile.
    drop(messages::send(&mut tokio::io::stdout(), &reply).await);
}

async fn read_commands(commands: mpsc::Sender<Command>) {
    let mut input = BufReader::new(tokio::io::stdin());
    while let Ok(command) = messages::receive(&mut input).await {
        if commands.send(command).await.is_err() {
            return;
        }
    }
}

/// `None` when the process is to end.
fn next_phase(phase: ProxyPhase, server: &mut Server, file: &Path, id: &str) -> Option<ProxyPhase> {
    match (phase, fs::read(file)) {
        (ProxyPhase::TakingOver, _) => match write_unsynced(file, id.as_bytes()) {
            Ok(()) => Some(ProxyPhase::Current),
            Err(error) => (error.kind() != io::ErrorKind::NotFound).then_some(phase),
        },
        (_, Err(error)) if error.kind() == io::ErrorKind::NotFound => None,
        (ProxyPhase::Current, Ok(current)) if current != id.as_bytes() => {
            tracing::info!("this gateway proxy has stopped accepting connections and is draining the open ones");
            server.drain();
            Some(ProxyPhase::Draining)
        }
        (ProxyPhase::Current, _) => Some(phase),
        (ProxyPhase::Draining, _) => server.has_connections().then_some(phase),
    }
}
