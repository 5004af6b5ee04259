//! Rules for the packets to and from the server on this node, in a table of their own.

use std::net::IpAddr;

use trireme_containers::network::NetworkError;

use crate::nft;

/// Where the server listens.
pub const PORT: u16 = 53;
const TABLE: &str = "trireme-dns";

/// Replaces the rules by those for these addresses.
///
/// # Errors
/// If `nft` refuses them.
pub async fn set_packet_rules(addresses: &[IpAddr]) -> Result<(), NetworkError> {
    // Without nft, everything works but what the rules are for.
    nft::run(&script(addresses)).await.map(drop)
}

fn script(addresses: &[IpAddr]) -> String {
    let replaced = format!("add table inet {TABLE}\ndelete table inet {TABLE}\n");
    if addresses.is_empty() {
        return replaced;
    }
    let each = |rule: &dyn Fn(&str, &IpAddr) -> String| -> String {
        addresses.iter().map(|address| rule(if address.is_ipv4() { "ip" } else { "ip6" }, address)).collect()
    };
    // Queries need no NAT. If they were tracked, many of them would fill the table of all connections. And kube-proxy would reject them,
    // as the Service has no endpoints.
    let queries = each(&|ip, address| format!("{ip} daddr {address} meta l4proto {{ tcp, udp }} th dport {PORT} notrack\n"));
    let responses = each(&|ip, address| format!("{ip} saddr {address} meta l4proto {{ tcp, udp }} th sport {PORT} notrack\n"));
    // While the node agent restarts, clients repeat their queries. With these errors, they would give up at once.
    let errors = each(&|ip, address| {
        let unreachable =
            if address.is_ipv4() { "icmp type destination-unreachable" } else { "icmpv6 type destination-unreachable" };
        format!("{ip} saddr {address} {unreachable} drop\n")
    });
    format!(
        "{replaced}table inet {TABLE} {{\n\
         chain received {{ type filter hook prerouting priority raw;\n{queries}}}\n\
         chain sent {{ type filter hook output priority raw;\n{queries}{responses}{errors}}}\n\
         }}\n"
    )
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::{
        net::{TcpListener, TcpStream},
        time::{sleep, timeout},
    };
    use trireme_containers::testing::namespace::Namespace;

    use super::*;
    use crate::dns::{address::add_address, keep_prepared};

    const ADDRESS: &str = "10.96.0.10";

    async fn is_reachable() -> bool {
        TcpStream::connect((ADDRESS, PORT)).await.is_ok()
    }

    #[test]
    #[ignore = "needs root for its own network namespace"]
    fn clients_connect_although_other_programs_reject_them_and_delete_all_rules() {
        // This is what kube-proxy does for a Service without endpoints.
        let reject = format!(
            "flush ruleset\n\
             table ip other {{\nchain sent {{ type filter hook output priority -110; ct state new ip daddr {ADDRESS} reject; }}\n}}\n"
        );
        Namespace::create().run(async move || {
            let addresses = [ADDRESS.parse().unwrap()];
            add_address(addresses[0]).await.unwrap();
            let _listener = TcpListener::bind((ADDRESS, PORT)).await.unwrap();
            nft::run(&reject).await.unwrap();
            assert!(!is_reachable().await);
            let connecting = async {
                for _ in 0..2 {
                    while !is_reachable().await {
                        sleep(Duration::from_millis(10)).await;
                    }
                    nft::run(&reject).await.unwrap();
                }
            };
            tokio::select! {
                () = keep_prepared(&addresses, Duration::from_millis(100)) => {}
                connected = timeout(Duration::from_secs(10), connecting) => connected.expect("the server is not reachable"),
            }
        });
    }
}
