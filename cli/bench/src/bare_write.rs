//! The shortest way from a write to a watch that this machine allows: the messages and syncs of three members, and nothing else.
//! No TLS, HTTP, JSON, Raft library or database. As in `watch-1` of `trireme bench api`, the client talks to a follower.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    net::{Ipv4Addr, TcpListener, TcpStream},
    os::fd::AsFd,
    path::Path,
    thread,
    time::Duration,
};

use anyhow::Result;
use clap::{Args, value_parser};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use trireme_output::say;

use crate::stopwatch;

/// The period of writes and the size of a log entry in `watch-1`.
const PERIOD: Duration = Duration::from_millis(10);
const MESSAGE_BYTES: usize = 1700;

/// The first byte of a message.
const PROPOSE: u8 = 0;
const APPEND: u8 = 1;
const SYNCED: u8 = 2;
const COMMITTED: u8 = 3;

#[derive(Debug, Args)]
pub struct BareWriteArgs {
    /// How many writes are measured.
    #[arg(long, default_value_t = 900, value_parser = value_parser!(u32).range(1..=1_000_000))]
    writes: u32,
}

/// Measures the writes, and prints their latencies.
pub fn run(args: &BareWriteArgs) -> Result<()> {
    let dir = std::env::temp_dir().join(format!("trireme-bench-bare-write-{}", std::process::id()));
    fs::create_dir_all(&dir)?;
    let measured = measure(&dir, args.writes);
    fs::remove_dir_all(&dir)?;
    let mut latencies = measured?;
    latencies.sort();
    let percentile_ms = |percent: usize| latencies[(latencies.len() * percent).div_ceil(100) - 1].as_secs_f64() * 1000.0;
    say!("p50 {:.2} ms, p99 {:.2} ms", percentile_ms(50), percentile_ms(99));
    Ok(())
}

fn measure(dir: &Path, writes: u32) -> io::Result<Vec<Duration>> {
    let (client, to_client) = connect()?;
    let (first, to_first) = connect()?;
    let (second, to_second) = connect()?;
    let [leader_log, first_log, second_log] = ["leader", "first", "second"].map(|name| File::create(dir.join(name)));
    // Each member ends with an error when one of its connections is closed, which closes its others.
    thread::scope(|scope| {
        scope.spawn(|| lead([to_first, to_second], leader_log?));
        scope.spawn(|| follow(&[first, to_client], first_log?));
        scope.spawn(|| follow(&[second], second_log?));
        let client = [client];
        let mut latencies = Vec::new();
        for _ in 0..writes {
            let sent = stopwatch::now();
            send(&client[0], PROPOSE)?;
            receive(&client)?;
            let latency = stopwatch::now() - sent;
            thread::sleep(PERIOD.saturating_sub(latency));
            latencies.push(latency);
        }
        Ok(latencies)
    })
}

/// Only the first follower has a client, so only it learns of commits.
fn lead(followers: [TcpStream; 2], mut log: File) -> io::Result<()> {
    let mut synced = [0_u32; 2];
    let mut committed = 0;
    loop {
        match receive(&followers)? {
            (_, PROPOSE) => {
                for follower in &followers {
                    send(follower, APPEND)?;
                }
                append(&mut log)?;
            }
            (follower, _) => {
                synced[follower] += 1;
                if synced[follower] > committed {
                    committed += 1;
                    send(&followers[0], COMMITTED)?;
                }
            }
        }
    }
}

/// The first connection leads to the leader, and a second one to the client.
fn follow(connections: &[TcpStream], mut log: File) -> io::Result<()> {
    loop {
        match receive(connections)?.1 {
            PROPOSE => send(&connections[0], PROPOSE)?,
            APPEND => append(&mut log).and_then(|()| send(&connections[0], SYNCED))?,
            _ => send(&connections[1], COMMITTED)?,
        }
    }
}

fn append(log: &mut File) -> io::Result<()> {
    log.write_all(&[APPEND; MESSAGE_BYTES])?;
    log.sync_data()
}

fn connect() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let one = TcpStream::connect(listener.local_addr()?)?;
    let (other, _) = listener.accept()?;
    one.set_nodelay(true)?;
    other.set_nodelay(true)?;
    Ok((one, other))
}

fn send(mut connection: &TcpStream, kind: u8) -> io::Result<()> {
    connection.write_all(&[kind; MESSAGE_BYTES])
}

/// The next message of any of the connections: the position of its connection, and its kind.
fn receive(connections: &[TcpStream]) -> io::Result<(usize, u8)> {
    let mut polled: Vec<PollFd> =
        connections.iter().map(|connection| PollFd::new(connection.as_fd(), PollFlags::POLLIN)).collect();
    poll(&mut polled, PollTimeout::NONE)?;
    let ready = polled.iter().position(|connection| connection.any() == Some(true)).unwrap_or_default();
    let mut message = [0; MESSAGE_BYTES];
    (&connections[ready]).read_exact(&mut message)?;
    Ok((ready, message[0]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_write_reaches_the_logs_of_a_majority() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(measure(dir.path(), 5).unwrap().len(), 5);
        let logs = fs::read_dir(dir.path()).unwrap().map(|log| log.unwrap().metadata().unwrap().len());
        assert!(logs.filter(|bytes| *bytes == 5 * MESSAGE_BYTES as u64).count() >= 2);
    }
}
