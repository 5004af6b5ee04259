//! The README's tour and other faults of zones, with default settings, real containers, and clients that never pause. `make
//! bench-zones` measures how long each step takes.

use std::{fs, path::Path, time::Duration};

use kube::Client;
use tokio::time::sleep;
use trireme_localcluster::{
    caller::{Caller, SourcePorts},
    demo,
};
use trireme_tests::{
    cluster::{Cluster, Pods},
    image, isolated_network,
    wait::until,
};

/// Far less than the 340 s after which Kubernetes replaces a pod.
const TIMEOUT: Duration = Duration::from_secs(120);
/// A third of the requests fails while a lost zone still gets its share.
const STREAK: usize = 150;
/// Several times as long as probes need to find a lost machine.
const FAULT_TIME: Duration = Duration::from_secs(4);

struct Demo {
    cluster: Cluster,
    client: Client,
}

impl Demo {
    /// The calling thread gets a network of its own.
    async fn start(nodes: usize) -> Demo {
        isolated_network::enter();
        share_processors_with_pods();
        let cluster = Cluster::start_with(Pods::Real, nodes, &["--netns", "masters"]);
        image::load_built(&cluster, demo::IMAGE, &image::busybox());
        cluster.kubectl().ok_with_input(&["apply", "-f", "-"], demo::MANIFEST);
        let demo = Demo { client: cluster.client("trireme").await, cluster };
        demo.wait_for_pods([2, 2, 2]).await;
        demo.wait_for_zones("{.status.conditions[0].reason}", "Active Active Active").await;
        demo
    }

    async fn callers(&self, node: &str) -> [(&'static str, Caller); 3] {
        let start = || demo::callers(&self.client, self.cluster.layout(), node, SourcePorts::Sequential);
        let callers = until("the Service has its addresses", TIMEOUT, start).await;
        wait_until_served(&callers).await;
        callers
    }

    async fn wait_for_pods(&self, expected: [usize; 3]) {
        until(&format!("the zones have {expected:?} ready pods"), TIMEOUT, || async {
            let by_zone = demo::ready_by_zone(&self.client).await.map_err(|error| error.to_string())?;
            let actual = ["zone-a", "zone-b", "zone-c"].map(|zone| by_zone.get(zone).copied().unwrap_or(0));
            if actual == expected { Ok(()) } else { Err(format!("{actual:?}")) }
        })
        .await;
    }

    async fn wait_for_zones(&self, field: &str, expected: &str) {
        let template = format!("jsonpath={{range .items[*]}}{field} {{end}}");
        until(&format!("the zones are {expected}"), TIMEOUT, || async {
            sleep(Duration::from_millis(300)).await;
            let output = self.cluster.kubectl().run(&["get", "zones", "-o", &template], "");
            let actual = String::from_utf8_lossy(&output.stdout).into_owned();
            if actual.trim() == expected { Ok(()) } else { Err(actual) }
        })
        .await;
    }

    fn has_any_node_steered(&self) -> bool {
        let layout = self.cluster.layout();
        let mut logs = layout.process_names().into_iter().filter_map(|name| fs::read_to_string(layout.process_log(&name)).ok());
        logs.any(|log| log.contains("machines do not answer"))
    }
}

/// Gives this process and its cluster together the weight that all pods have together, as a service manager would.
///
/// Outside of any group, each thread has that weight, and a master's Raft threads have nine times as much. Then a zone that
/// starts keeps the web servers from running until their queues of nine connections overflow. Machines with cgroup v2 have such
/// groups.
fn share_processors_with_pods() {
    let hierarchy = Path::new("/sys/fs/cgroup/cpu");
    if hierarchy.join("cpu.shares").exists() {
        let group = hierarchy.join("trireme-test-cluster");
        fs::create_dir_all(&group).expect("the cgroup can be made");
        fs::write(group.join("cgroup.procs"), std::process::id().to_string()).expect("this process can join the cgroup");
    }
}

/// Waits until each caller has had many responses in a row. They count from zero afterwards.
async fn wait_until_served(callers: &[(&str, Caller)]) {
    for (_, caller) in callers {
        caller.take_calls();
    }
    for (way, caller) in callers {
        let is_served = || async { Some(caller.calls()).filter(|calls| calls.streak < STREAK).map_or(Ok(()), Err) };
        until(&format!("requests by the {way} succeed"), TIMEOUT, is_served).await;
        caller.take_calls();
    }
}

fn assert_no_failure(callers: &[(&str, Caller)], when: &str) {
    for (way, caller) in callers {
        let calls = caller.take_calls();
        assert!(calls.failed == 0 && calls.streak > 0, "by the {way}, {when}: {calls:?}");
    }
}

#[tokio::test]
async fn the_leaders_zone_loses_its_power_and_its_pods_leave_and_come_back() {
    let demo = Demo::start(9).await;
    let cluster = &demo.cluster;
    assert!(cluster.trireme(&["zones", "check"]).contains("zone-b: everything survives its loss"));
    let interface =
        cluster.kubectl().ok(&["get", "node/node-2", "-o", r"jsonpath={.metadata.annotations.trireme\.io/hardware-address}"]);
    assert_eq!(interface.split(':').count(), 6, "other nodes know by {interface:?} that it may keep a load balancer's address");
    if cluster.leader().await != "master-2" {
        cluster.trireme(&["leader", "move", "master-2"]);
    }
    let callers = demo.callers("node-1").await;

    cluster.trireme(&["kill", "zone-b"]);
    demo.wait_for_pods([3, 0, 3]).await;
    wait_until_served(&callers).await;
    demo.wait_for_zones("{.status.state}", "Healthy Lost Healthy").await;
    assert_eq!(cluster.status()["zones"][1]["masters"][0], "master-2");
    let refusal =
        cluster.kubectl().run(&["drain", "-l", "topology.kubernetes.io/zone=zone-a", "--dry-run=server", "--timeout=1s"], "");
    assert!(String::from_utf8_lossy(&refusal.stderr).contains("while another zone, zone-b, is down"), "{refusal:?}");

    cluster.trireme(&["start", "zone-b"]);
    demo.wait_for_pods([2, 2, 2]).await;
    demo.wait_for_zones("{.status.state}", "Healthy Healthy Healthy").await;
    assert_no_failure(&callers, "while the zone returns");
    let events = cluster.kubectl().ok(&["get", "events"]);
    assert!(["ZoneLost", "ZoneReturned", "MovedToZone"].iter().all(|reason| events.contains(reason)), "{events}");
}

#[tokio::test]
async fn only_a_broken_network_raises_the_alarm_and_nodes_need_no_master_for_it() {
    let demo = Demo::start(3).await;
    let cluster = &demo.cluster;
    let callers = demo.callers("node-1").await;
    let metrics = cluster.kubectl().ok(&["get", "--raw", "/api/v1/nodes/node-1/proxy/metrics"]);
    let crossed =
        metrics.lines().find_map(|line| line.strip_prefix("trireme_cross_zone_connections_total ")?.parse::<u64>().ok());
    assert!(crossed > Some(0), "{metrics}");

    cluster.trireme(&["pause", "node-2"]);
    cluster.trireme(&["kill", "node-3"]);
    cluster.trireme(&["cut", "zone-b", "--delay-ms", "50"]);
    sleep(FAULT_TIME).await;
    assert_no_failure(&callers, "while agents are away and a zone is slow");
    for command in [&["heal"][..], &["resume", "node-2"], &["start", "node-3"], &["cut", "zone-b", "--loss", "5"]] {
        cluster.trireme(command);
    }
    sleep(FAULT_TIME).await;
    assert!(callers[0].1.calls().failed > 0, "packets get lost");
    cluster.trireme(&["heal", "zone-b"]);
    cluster.trireme(&["kill", "master-1", "master-2"]);
    sleep(FAULT_TIME).await;
    assert!(!demo.has_any_node_steered());

    let cluster_ip = callers[0].1.destination().clone();
    let in_cut_zone =
        Caller::start(cluster.layout(), Some("node-3"), cluster_ip, SourcePorts::Sequential).expect("a caller starts");
    cluster.trireme(&["cut", "zone-c", "--one-way", "in"]);
    wait_until_served(&callers).await;
    wait_until_served(&[("cluster IP in the zone that is cut off", in_cut_zone)]).await;
    assert!(demo.has_any_node_steered());
    cluster.trireme(&["heal"]);
    sleep(FAULT_TIME).await;
    assert_no_failure(&callers[..2], "when the network is repaired");
}

mod long {
    mod incidents;

    use std::{io::ErrorKind, net::TcpStream, process::Stdio};

    use trireme_localcluster::spec::ClusterSpec;

    use super::*;

    #[tokio::test]
    async fn a_zone_that_is_cut_off_serves_its_own_clients_also_while_its_replaced_pods_stop() {
        let demo = Demo::start(9).await;
        let callers = demo.callers("node-2").await;
        let in_zone = &callers[..2];
        demo.cluster.trireme(&["cut", "zone-b"]);
        wait_until_served(in_zone).await;
        let demo = Demo { client: demo.cluster.client("master-1").await, ..demo };
        demo.wait_for_pods([3, 0, 3]).await;
        wait_until_served(&callers[2..]).await;
        sleep(3 * FAULT_TIME).await;
        demo.cluster.trireme(&["heal"]);
        demo.wait_for_pods([2, 2, 2]).await;
        assert_no_failure(&callers, "while the zone is cut off, and while it returns");
    }

    #[tokio::test]
    async fn traffic_addresses_and_the_leadership_leave_a_lossy_or_an_evacuated_zone() {
        let demo = Demo::start(3).await;
        let cluster = &demo.cluster;
        let callers = demo.callers("node-1").await;
        let evacuated = r#"{.status.conditions[?(@.type=="Evacuated")].reason}"#;
        if cluster.leader().await != "master-3" {
            cluster.trireme(&["leader", "move", "master-3"]);
        }
        assert!(cluster.trireme(&["zones", "evacuate", "zone-c", "--for", "10m"]).contains("zone-c is evacuated until"));
        let has_left = || async { Some(cluster.leader().await).filter(|leader| leader != "master-3").ok_or("master-3 leads") };
        until("the leadership leaves the zone", TIMEOUT, has_left).await;
        demo.wait_for_zones(evacuated, "Manual").await;
        let second = cluster.try_trireme(&["zones", "evacuate", "zone-a"]);
        assert!(String::from_utf8_lossy(&second.stderr).contains("only one zone can be"), "{second:?}");
        // Nothing depends on the zone any longer.
        wait_until_served(&callers).await;
        cluster.trireme(&["cut", "zone-c"]);
        sleep(FAULT_TIME / 2).await;
        assert_no_failure(&callers, "when an evacuated zone fails");
        cluster.trireme(&["heal"]);
        cluster.trireme(&["zones", "evacuate", "zone-c", "--undo"]);
        demo.wait_for_zones("{.status.readyNodes}", "1 1 1").await;
        demo.wait_for_zones(evacuated, "").await;

        cluster.trireme(&["cut", "zone-b", "--loss", "30"]);
        let demo = Demo { client: cluster.client("master-1").await, ..demo };
        demo.wait_for_zones(evacuated, "BadLinks").await;
        wait_until_served(&callers).await;
        sleep(FAULT_TIME).await;
        assert_no_failure(&callers, "while a zone loses packets");
    }

    #[tokio::test]
    async fn a_pause_of_a_zone_costs_no_pod_that_can_run_nowhere_else() {
        let demo = Demo::start(3).await;
        let kubectl = demo.cluster.kubectl();
        let pinned = r#"{"spec":{"replicas":2,"template":{"spec":{"nodeSelector":{"topology.kubernetes.io/zone":"zone-b"}}}}}"#;
        kubectl.line(&format!("patch deployment/demo --patch {pinned}"));
        kubectl.line("rollout status deployment/demo");
        demo.wait_for_pods([0, 2, 0]).await;
        let pods = || kubectl.line("get pods --output=name");
        let before =
            until("the old pods are gone", TIMEOUT, || async { Some(pods()).filter(|it| it.lines().count() == 2).ok_or("more") })
                .await;

        demo.cluster.trireme(&["cut", "zone-b"]);
        kubectl.until("get pods", |printed| printed.matches("Pending").count() == 2).await;
        demo.cluster.trireme(&["heal"]);
        until("only the original pods are left", TIMEOUT, || async {
            Some(pods()).filter(|now| *now != before).map_or(Ok(()), Err)
        })
        .await;
    }

    #[tokio::test]
    async fn a_drill_can_make_one_machine_flap_or_lose_packets() {
        let demo = Demo::start(3).await;
        let cluster = &demo.cluster;
        let refused = cluster.try_trireme(&["drill", "zone-b", "--nodes", "node-1"]);
        assert!(String::from_utf8_lossy(&refused.stderr).contains("has no ready node node-1"), "{refused:?}");
        let report = cluster.trireme(&["drill", "zone-b", "--nodes", "node-2", "--loss", "50", "--flap", "3", "--for", "8s"]);
        let (faulty, returned) = report.split_once("the zone is connected again").unwrap_or_else(|| panic!("{report}"));
        assert!(faulty.contains("The node node-2 was losing 50% of its packets, 3 s on and 3 s off"), "{report}");
        // The fault is on until some moment of the first second after that line.
        let later_failures = returned.trim_start().lines().skip(1).filter(|line| line.contains('X')).count();
        assert!(faulty.contains("X default/demo") && later_failures == 0, "{report}");
    }

    #[tokio::test]
    async fn a_drill_can_make_a_zone_slow() {
        let demo = Demo::start(3).await;
        let arguments = ["drill", "zone-b", "--delay-ms", "1000", "--for", "25s"];
        let drill = demo.cluster.command(&arguments).stdout(Stdio::piped()).spawn().expect("the command starts");
        demo.wait_for_zones(r#"{.status.conditions[?(@.type=="Evacuated")].reason}"#, "BadLinks").await;
        let link = demo.cluster.kubectl().ok(&["get", "zone/zone-a", "-o", "jsonpath={.status.links[0].roundTripMillis}"]);
        assert!(link.parse::<u32>().is_ok_and(|millis| millis >= 1000), "{link}");
        let report = String::from_utf8_lossy(&drill.wait_with_output().expect("the command ends").stdout).into_owned();
        let (slow, returned) = report.split_once("the zone is connected again").unwrap_or_else(|| panic!("{report}"));
        assert!(slow.contains("The zone zone-b was delaying its packets by 1000 ms"), "{report}");
        assert!(slow.contains("X default/demo") && !returned.contains('X'), "{report}");
    }

    #[tokio::test]
    async fn a_drill_is_reported_and_ends_even_if_its_agent_and_all_masters_die() {
        let demo = Demo::start(3).await;
        let cluster = &demo.cluster;
        assert!(cluster.trireme(&["drill", "zone-b", "--dry-run"]).contains("to each of: default/demo"));
        let refused = cluster.try_trireme(&["drill", "zone-z"]);
        assert!(String::from_utf8_lossy(&refused.stderr).contains("No node is in the zone zone-z"), "{refused:?}");

        let drill =
            cluster.command(&["drill", "zone-b", "--for", "10m"]).stdout(Stdio::piped()).spawn().expect("the command starts");
        demo.wait_for_pods([3, 0, 3]).await;
        assert!(cluster.trireme(&["drill", "--stop"]).contains("stopped"));
        let report = String::from_utf8_lossy(&drill.wait_with_output().expect("the command ends").stdout).into_owned();
        let (cut, returned) = report.split_once("the zone is connected again").unwrap_or_else(|| panic!("{report}"));
        assert!(cut.contains("Stopped") && cut.contains("X default/demo") && !returned.contains('X'), "{report}");
        demo.wait_for_zones("{.status.state}", "Healthy Recovering Healthy").await;

        let spec = ClusterSpec::load_existing(cluster.layout()).expect("the cluster has a spec");
        let reaches_node_3 = || TcpStream::connect_timeout(&(spec.nodes[2].address, 9).into(), Duration::from_millis(500));
        let wait_for_cut = |is_cut: bool| {
            until("the cut begins or ends", TIMEOUT, move || async move {
                let is_silent = reaches_node_3().is_err_and(|error| error.kind() == ErrorKind::TimedOut);
                if is_silent == is_cut { Ok(()) } else { Err(is_silent) }
            })
        };
        let manifest =
            "{apiVersion: trireme.io/v1alpha1, kind: Drill, metadata: {name: by-hand}, spec: {zone: zone-c, duration: 1h}}";
        cluster.kubectl().ok_with_input(&["create", "-f", "-"], &format!("---\n{manifest}"));
        wait_for_cut(true).await;
        cluster.trireme(&["kill", "node-3", "master-1", "master-2", "master-3"]);
        wait_for_cut(false).await;
    }
}
