//! The life of the proxy's process. It takes the place of an older one when it has its table, and goes on when its agent ends.

use std::{fs, io, path::Path, sync::Arc, time::Duration};

use futures::future::LocalBoxFuture;
use tokio::{
    io::BufReader,
    sync::mpsc,
    time::{MissedTickBehavior, interval},
};
use trireme_containers::files::write_unsynced;
use trireme_primitives::clock::Clock;

use super::{context::Limits, server::Server};
use crate::messages::{self, Command, Reply, current_proxy_file};

/// How often the access log is written, and the file of the current proxy is read.
const TICK: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    WaitingForTable,
    /// It takes connections, and an older proxy may still do so too.
    TakingOver,
    Current,
    Draining,
}

/// Reads the agent's commands from the standard input. Call it on a thread that serves no connections: it blocks.
pub fn run<'a>(folder: &'a Path, id: &'a str, clock: Arc<dyn Clock>) -> LocalBoxFuture<'a, ()> {
    Box::pin(follow_commands(folder, id, clock))
}

async fn follow_commands(folder: &Path, id: &str, clock: Arc<dyn Clock>) {
    let mut server = Server::new(folder, Limits::default(), clock);
    let (sender, mut commands) = mpsc::channel(1);
    tokio::spawn(read_commands(sender));
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut state = State::WaitingForTable;
    loop {
        tokio::select! {
            Some(command) = commands.recv() => {
                let reply = match command {
                    Command::Metrics => Reply::Metrics(server.metrics()),
                    Command::Update(update) => {
                        state = if state == State::WaitingForTable { State::TakingOver } else { state };
                        Reply::Updated(server.update(update))
                    }
                };
                // The agent may have ended meanwhile.
                drop(messages::send(&mut tokio::io::stdout(), &reply).await);
            }
            _ = ticks.tick() => {
                let has_agent = !commands.is_closed();
                let next = next_state(state, &mut server, &current_proxy_file(folder), id).filter(|next| has_agent || *next != State::WaitingForTable);
                server.maintain();
                let Some(next) = next else { return };
                state = next;
            }
        }
    }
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
fn next_state(state: State, server: &mut Server, file: &Path, id: &str) -> Option<State> {
    match (state, fs::read(file)) {
        (State::WaitingForTable, _) => Some(state),
        (State::TakingOver, _) => match write_unsynced(file, id.as_bytes()) {
            Ok(()) => Some(State::Current),
            Err(error) => (error.kind() != io::ErrorKind::NotFound).then_some(state),
        },
        (_, Err(error)) if error.kind() == io::ErrorKind::NotFound => None,
        (State::Current, Ok(current)) if current != id.as_bytes() => {
            tracing::info!("this proxy of the gateway takes no more connections, and finishes those that it has");
            server.drain();
            Some(State::Draining)
        }
        (State::Current, _) => Some(state),
        (State::Draining, _) => server.has_connections().then_some(state),
    }
}
