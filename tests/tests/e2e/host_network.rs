//! The network of the machine that runs `trireme up`.
//!
//! It reaches pods, and connections to unused pod and Service addresses fail at once.

use std::{io, process::Command, time::Duration};

use tokio::{net::TcpStream, time::timeout};
use trireme_tests::{
    cluster::{Cluster, Pods, binary, free_ports},
    image,
    isolated_network::{self, ip},
    pods::{self, web},
    wait::until,
};

/// Unused addresses in the ranges of Services and pods.
const UNUSED: [&str; 2] = ["10.96.0.99:80", "10.244.200.7:80"];
const TIMEOUT: Duration = Duration::from_secs(60);

async fn connect(address: &str) -> Result<TcpStream, io::ErrorKind> {
    let connected = timeout(Duration::from_secs(5), TcpStream::connect(address)).await;
    connected.map_err(|_| io::ErrorKind::TimedOut)?.map_err(|error| error.kind())
}

async fn assert_unused_addresses_are_unreachable() {
    for address in UNUSED {
        let refused = connect(address).await.expect_err(address);
        assert!(matches!(refused, io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable), "{address}: {refused}");
    }
}

#[test]
fn the_host_reaches_pods_and_unused_addresses_are_unreachable() {
    isolated_network::enter();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let routes_before = ip("-4 route show table all");
        let cluster = Cluster::start(Pods::Real, 1);
        assert_unused_addresses_are_unreachable().await;
        image::load(&cluster);
        cluster.kubectl().ok_with_input(&["apply", "-f", "-"], &web(1, "one").to_string());
        let pods = pods::wait_until_ready(&cluster.client("trireme").await, 1, &[], TIMEOUT).await;
        let address = pods[0].status.as_ref().and_then(|status| status.pod_ip.clone()).expect("the pod has an address");
        let address = format!("{address}:8080");
        until("the host reaches the pod", TIMEOUT, || connect(&address)).await;

        // Starting and deleting another cluster, without nodes, changes nothing for this one.
        let dir = tempfile::tempdir().expect("a directory");
        let port = free_ports().to_string();
        let up = ["up", "--detach", "--masters", "1", "--nodes", "0", "--runtime", "hollow", "--port-base", &port];
        for arguments in [&up[..], &["down", "--purge"]] {
            let output = Command::new(binary()).args(arguments).arg("--data-dir").arg(dir.path().join("other")).output();
            let output = output.expect("the binary runs");
            assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        }
        assert_unused_addresses_are_unreachable().await;
        connect(&address).await.expect("the first cluster's routes still exists");

        let bridge = ip("-o -4 addr show to 100.64.0.0/16");
        let subnet = bridge.split_whitespace().find(|word| word.starts_with("100.64.")).expect("the bridge has an address");
        cluster.trireme(&["down"]);
        assert_eq!(ip("-4 route show table all"), routes_before);

        // A stopped cluster can be deleted while something else uses its subnet.
        ip("link add taken type bridge");
        ip(&format!("addr add {subnet} dev taken"));
        cluster.trireme(&["down", "--purge"]);
        assert!(!cluster.dir().exists());
    });
}
