//! Asks a DNS server for the addresses of Services, as fast as it responds.

use std::{
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use hdrhistogram::Histogram;

use super::servers::service_name;
use crate::stopwatch::now;

/// How long a server may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Measured {
    pub per_second: f64,
    pub p50_micros: u64,
    pub p99_micros: u64,
}

/// Keeps `concurrent` queries open for some time. Each has an ID of its own, and is replaced by the next one when its response
/// arrives.
pub fn measure(server: SocketAddr, services: u32, concurrent: u16, duration: Duration) -> Result<Measured> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    socket.connect(server)?;
    wait_until_serving(&socket)?;
    socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    let queries: Vec<Vec<u8>> = (0..services).map(|number| query(&service_name(number))).collect();
    let mut next = queries.iter().cycle();
    let mut send = |id: u16| -> Result<Instant> {
        let mut query = next.next().context("no queries")?.clone();
        query[..2].copy_from_slice(&id.to_be_bytes());
        let sent = now();
        socket.send(&query)?;
        Ok(sent)
    };
    let mut latencies = Histogram::<u64>::new(3)?;
    let started = now();
    let mut sent = (0..concurrent).map(&mut send).collect::<Result<Vec<Instant>>>()?;
    let mut response = [0; 512];
    while started.elapsed() < duration {
        let length = socket.recv(&mut response).context("the server does not respond")?;
        // The codes are in the low half of the fourth byte, the number of responses in the eighth.
        ensure!(length > 12 && response[3] & 0x0F == 0 && response[7] == 1, "a wrong response: {:?}", &response[..length]);
        let id = u16::from_be_bytes([response[0], response[1]]);
        let sent_at = sent.get_mut(usize::from(id)).context("a response with an unknown ID")?;
        latencies.record(u64::try_from(sent_at.elapsed().as_micros())?)?;
        *sent_at = send(id)?;
    }
    let elapsed = started.elapsed().as_secs_f64();
    Ok(Measured {
        per_second: latencies.len() as f64 / elapsed,
        p50_micros: latencies.value_at_quantile(0.5),
        p99_micros: latencies.value_at_quantile(0.99),
    })
}

fn wait_until_serving(socket: &UdpSocket) -> Result<()> {
    socket.set_read_timeout(Some(Duration::from_millis(100)))?;
    let started = now();
    loop {
        // Before the server listens, both calls can fail.
        let probe = socket.send(&query(&service_name(0))).and_then(|_| socket.recv(&mut [0; 512]));
        if probe.is_ok() {
            return Ok(());
        }
        ensure!(started.elapsed() < START_TIMEOUT, "the server does not respond after {START_TIMEOUT:?}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// A query for an IPv4 address.
fn query(name: &str) -> Vec<u8> {
    let mut query = vec![0, 0, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        query.push(u8::try_from(label.len()).unwrap_or_default());
        query.extend(label.as_bytes());
    }
    query.extend([0, 0, 1, 0, 1]);
    query
}
