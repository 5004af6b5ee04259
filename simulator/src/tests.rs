//! Small programs in a simulated world.

use std::{
    collections::HashSet,
    io::ErrorKind,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use futures::FutureExt;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{sleep, timeout},
};
use trireme_system::{Connection, Machine};

use super::*;

crate::intercept_libc!();

const SECOND: Duration = Duration::from_secs(1);
const SERVER: SocketAddr = SocketAddr::new(IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 10)), 7);

fn simulate<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
    seed: u64,
    main: impl FnOnce(Host) -> F + Send + 'static,
) -> Finished<T> {
    run(seed, 600 * SECOND, |host| main(host).boxed()).unwrap()
}

fn launch() -> Launch {
    Launch { name: "server".to_owned(), output: None, extra_threads: 0, interval: Duration::from_millis(1) }
}

/// Starts a server that returns what it receives, and connects to it.
async fn echo_server(own: &Host) -> (Host, Process, Box<dyn Connection>) {
    let server = own.add_host(SERVER.ip());
    let port = server.listen(SERVER).unwrap();
    let serve = async move {
        loop {
            let (mut reader, mut writer) = tokio::io::split(port.accept().await.0);
            tokio::spawn(async move { tokio::io::copy(&mut reader, &mut writer).await });
        }
    };
    let process = server.spawn(launch(), |_| serve.boxed());
    let mut connection = own.connect(SERVER).await.unwrap();
    connection.write_u8(0).await.unwrap();
    connection.read_u8().await.unwrap();
    (server, process, connection)
}

#[test]
fn no_host_name_resolves() {
    use std::net::ToSocketAddrs;
    let resolve = || ("localhost", 80).to_socket_addrs().is_ok();
    assert!(!simulate(1, move |_| async move { resolve() }).result);
    assert!(resolve(), "other threads keep the real resolver");
}

fn from_server(effect: Effect) -> Rule {
    Rule { name: "fault".to_owned(), from: vec![SERVER.ip()], to: Vec::new(), effect }
}

#[test]
fn data_arrive_whole_and_in_order_over_a_lossy_link_and_the_seed_decides_when() {
    let transfer = |seed| {
        simulate(seed, async |own| {
            let (_, _, connection) = echo_server(&own).await;
            own.world().add_rule(from_server(Effect::Loss(30)));
            let sent: Vec<u8> = (0..5_000_000_u32).map(|number| (number % 251) as u8).collect();
            let mut received = vec![0; sent.len()];
            let (mut reader, mut writer) = tokio::io::split(connection);
            tokio::try_join!(writer.write_all(&sent), reader.read_exact(&mut received)).unwrap();
            assert!(received == sent);
        })
        .trace
    };
    assert_eq!(transfer(1), transfer(1));
    assert_ne!(transfer(1), transfer(2));
}

#[test]
fn a_writer_waits_while_its_peer_does_not_read() {
    simulate(1, async |own| {
        let (_, process, connection) = echo_server(&own).await;
        let sent = vec![7; 10 << 20];
        let (mut reader, mut writer) = tokio::io::split(connection);
        let mut writing = Box::pin(writer.write_all(&sent));
        process.pause();
        assert!(timeout(10 * SECOND, &mut writing).await.is_err());
        process.resume();
        let mut received = vec![0; sent.len()];
        tokio::try_join!(writing, reader.read_exact(&mut received)).unwrap();
        assert!(received == sent);
    });
}

#[test]
fn a_killed_process_closes_its_connections_and_its_port() {
    simulate(1, async |own| {
        let (_, process, mut connection) = echo_server(&own).await;
        process.kill();
        assert_eq!(connection.read_u8().await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
        assert_eq!(own.connect(SERVER).await.err().unwrap().kind(), ErrorKind::ConnectionRefused);
        assert!(process.has_ended() && own.world().elapsed() < SECOND);
    });
}

#[test]
fn a_machine_without_power_is_silent_and_resets_old_connections_when_it_returns() {
    simulate(1, async |own| {
        let (server, process, mut idle) = echo_server(&own).await;
        server.power_off();
        process.kill();
        assert!(timeout(5 * SECOND, own.connect(SERVER)).await.is_err());
        assert_eq!(idle.read_u8().await.unwrap_err().kind(), ErrorKind::TimedOut);
        assert_eq!(own.world().elapsed().as_secs(), 45);

        let (server, process, mut used) = echo_server(&own).await;
        server.power_off();
        process.kill();
        server.power_on();
        used.write_u8(1).await.unwrap();
        assert_eq!(used.read_u8().await.unwrap_err().kind(), ErrorKind::ConnectionReset);
    });
}

#[test]
fn a_paused_process_keeps_its_connections_and_a_cut_only_delays_data() {
    simulate(1, async |own| {
        let (_, process, mut connection) = echo_server(&own).await;
        process.pause();
        connection.write_u8(1).await.unwrap();
        own.connect(SERVER).await.unwrap();
        assert!(timeout(100 * SECOND, connection.read_u8()).await.is_err());
        own.world().add_rule(from_server(Effect::Drop));
        process.resume();
        assert!(timeout(2 * SECOND, connection.read_u8()).await.is_err());
        own.world().remove_rules("fault");
        assert_eq!(timeout(2 * SECOND, connection.read_u8()).await.unwrap().unwrap(), 1);
    });
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test is about these clocks")]
fn each_machine_has_its_own_clocks() {
    simulate(1, async |own| {
        let fast = own.add_host(SERVER.ip());
        fast.set_clock_rate(2.0);
        fast.set_wall_clock(3600);
        let seen = Arc::new(Mutex::new(None));
        let result = seen.clone();
        let measure = async move {
            let began = std::time::Instant::now();
            sleep(10 * SECOND).await;
            *result.lock() = Some((began.elapsed(), std::time::SystemTime::now()));
        };
        fast.spawn(launch(), |_| measure.boxed());
        let began = std::time::SystemTime::now();
        sleep(SECOND * 51 / 10).await;
        let (elapsed, wall) = seen.lock().unwrap();
        assert_eq!((elapsed.as_secs_f64().round(), wall.duration_since(began).unwrap().as_secs_f64().round()), (10.0, 3610.0));
    });
}

#[test]
fn a_hung_disk_holds_up_blocking_work_until_it_recovers() {
    simulate(1, async |own| {
        own.set_disk(Disk::Hung);
        let mut work = trireme_system::spawn_blocking(|| 7);
        assert!(timeout(10 * SECOND, &mut work).await.is_err());
        own.set_disk(Disk::Healthy);
        assert_eq!(work.await.unwrap(), 7);
    });
}

#[test]
fn the_order_of_a_hash_map_follows_the_seed() {
    let order = |seed| simulate(seed, async |_| (0..100).collect::<HashSet<u32>>().into_iter().collect::<Vec<_>>()).result;
    assert_eq!(order(1), order(1));
    assert_ne!(order(1), order(2));
}

#[test]
fn a_run_that_never_ends_panics_or_uses_a_real_thread_fails() {
    let endless = run(1, SECOND, |_| std::future::pending::<()>().boxed());
    assert_eq!(endless.err(), Some(RunError::TooLong(SECOND)));
    let panicking = run::<()>(1, SECOND, |_| async { panic!("on purpose") }.boxed());
    assert_eq!(panicking.err(), Some(RunError::Panicked));
    let with_file = run(1, SECOND, |_| tokio::fs::metadata("/").boxed());
    assert_eq!(with_file.err(), Some(RunError::RealThread("the simulation".to_owned())));
}
