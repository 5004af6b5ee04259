//! Delays packets: reads them from a TUN or TAP device, and returns them to the kernel later, in the same order. The usual tool for
//! this, the queueing discipline `netem`, is missing in many kernels.

use std::{io, time::Duration};

use tokio::time::{Instant, sleep_until};
use tun_rs::AsyncDevice;

const PACKET_BYTES: usize = 65_536;
/// More packets are lost, as in a real network.
const MAX_QUEUED_PACKETS: usize = 8192;

/// Runs until it is dropped.
///
/// # Errors
/// When the device fails.
pub async fn run(device: &AsyncDevice, delay: Duration) -> io::Result<()> {
    let (line, mut arrivals) = tokio::sync::mpsc::channel::<(Instant, Vec<u8>)>(MAX_QUEUED_PACKETS);
    let receive = async {
        let mut buffer = vec![0; PACKET_BYTES];
        loop {
            let size = device.recv(&mut buffer).await?;
            let _ = line.try_send((Instant::now() + delay, buffer[..size].to_vec()));
        }
    };
    let deliver = async {
        while let Some((due, packet)) = arrivals.recv().await {
            sleep_until(due).await;
            device.send(&packet).await?;
        }
        Ok(())
    };
    tokio::select! {
        result = receive => result,
        result = deliver => result,
    }
}
