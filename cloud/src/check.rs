//! `trireme provider check`: makes the calls that the leader would make, and says what is wrong with the responses.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Result, bail, ensure};
use tokio::time::{Instant, sleep};
use trireme_output::say;
use trireme_primitives::plural::counted;

use crate::plugin::{
    Plugin,
    messages::{Join, LoadBalancer, Machine, OFF, Operation, Port, Request},
};

/// How long a machine or a load balancer may take to appear, to stop and to go.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const PAIRS: [[Operation; 2]; 2] =
    [[Operation::AddMachine, Operation::RemoveMachine], [Operation::EnsureLoadBalancer, Operation::DeleteLoadBalancer]];

/// Without a zone, it changes nothing.
pub async fn run(plugin: &Plugin, create_in: Option<&str>) -> Result<()> {
    let named = plugin.call(Operation::Describe, Request::default()).await?.operations;
    if let Some(unknown) = named.iter().find(|name| Operation::named(name).is_none()) {
        bail!("describe lists {unknown:?}, which is not an operation");
    }
    let offered: BTreeSet<Operation> = named.iter().filter_map(|name| Operation::named(name)).collect();
    ensure!(!offered.is_empty(), "describe lists no operations");
    for [one, other] in PAIRS {
        ensure!(offered.contains(&one) == offered.contains(&other), "a plugin needs both {} and {}", one.name(), other.name());
    }
    say!("ok  describe: {}", named.join(", "));
    if offered.contains(&Operation::ListMachines) {
        say!("ok  list-machines: {}", counted(plugin.list_machines().await?.len(), "machine"));
    }
    let Some(zone) = create_in else {
        if PAIRS.iter().any(|[creating, _]| offered.contains(creating)) {
            say!("Nothing was changed. With --create-in ZONE, a machine and a load balancer are created and then removed.");
        }
        return Ok(());
    };
    let name = format!("check{}", &uuid::Uuid::new_v4().simple().to_string()[..10]);
    if offered.contains(&Operation::AddMachine) {
        check_machine(plugin, &offered, &name, zone).await?;
    } else if offered.contains(&Operation::PowerOff) {
        say!("Not checked: power-off, as the plugin cannot add a machine to try it on.");
    }
    if offered.contains(&Operation::EnsureLoadBalancer) {
        check_load_balancer(plugin, &name).await?;
    }
    Ok(())
}

async fn wait_until(what: &str, holds: impl AsyncFn() -> Result<bool>) -> Result<()> {
    let deadline = Instant::now() + OPERATION_TIMEOUT;
    while !holds().await? {
        ensure!(Instant::now() < deadline, "not within {} s: {what}", OPERATION_TIMEOUT.as_secs());
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

async fn check_machine(plugin: &Plugin, offered: &BTreeSet<Operation>, name: &str, zone: &str) -> Result<()> {
    let capacity = [("cpu", "1"), ("memory", "1Gi")].map(|(resource, amount)| (resource.to_owned(), amount.to_owned())).into();
    let machine =
        Machine { name: name.to_owned(), zone: zone.to_owned(), group: "check".to_owned(), capacity, ..Machine::default() };
    // No such host exists (RFC 6761), so the machine joins nothing.
    let join = Some(Join { master: "master.invalid".to_owned(), token: "no-token-in-a-check".to_owned() });
    let request = Request { machine: Some(machine), join, ..Request::default() };
    let can_list = offered.contains(&Operation::ListMachines);
    let listed = async || anyhow::Ok(plugin.list_machines().await?.remove(name));
    let using = async {
        // Twice, as after a fail-over. A list with two machines of this name is refused.
        for _ in 0..2 {
            plugin.call(Operation::AddMachine, request.clone()).await?;
        }
        if can_list {
            wait_until("list-machines has the new machine", async || Ok(listed().await?.is_some())).await?;
            let listed_zone = listed().await?.map(|machine| machine.zone).unwrap_or_default();
            ensure!(listed_zone.is_empty() || listed_zone == zone, "the new machine is in {listed_zone}, not in {zone}");
        }
        say!("ok  add-machine, twice: {name}");
        if offered.contains(&Operation::PowerOff) {
            wait_until("power-off reports that the machine is off", async || Ok(plugin.power_off(Request::about(name)).await?))
                .await?;
            ensure!(plugin.power_off(Request::about(name)).await?, "a second power-off reports that the machine is on");
            say!("ok  power-off, twice");
        }
        if offered.contains(&Operation::PowerOn) {
            for _ in 0..2 {
                plugin.call(Operation::PowerOn, Request::about(name)).await?;
            }
            if can_list {
                wait_until("the machine is no longer off", async || Ok(listed().await?.is_some_and(|it| it.power != OFF)))
                    .await?;
            }
            say!("ok  power-on, twice");
        }
        anyhow::Ok(())
    };
    let used = using.await;
    for _ in 0..2 {
        if let Err(error) = plugin.call(Operation::RemoveMachine, request.clone()).await {
            let cause = used.err().map(|first| format!("{first:#}; then ")).unwrap_or_default();
            bail!("{cause}{error}; the machine {name} may still exist");
        }
    }
    used?;
    if can_list {
        wait_until("list-machines no longer has the machine", async || Ok(listed().await?.is_none())).await?;
    }
    say!("ok  remove-machine, twice");
    Ok(())
}

async fn check_load_balancer(plugin: &Plugin, name: &str) -> Result<()> {
    let balancer = LoadBalancer {
        name: name.to_owned(),
        namespace: "default".to_owned(),
        service: name.to_owned(),
        ports: vec![Port { protocol: "TCP".to_owned(), port: 80, node_port: 30080 }],
        ..LoadBalancer::default()
    };
    let call = async |operation| plugin.change_load_balancer(operation, balancer.clone()).await;
    let using = async {
        wait_until("it has an address", async || Ok(!call(Operation::EnsureLoadBalancer).await?.is_empty())).await?;
        let first = call(Operation::EnsureLoadBalancer).await?;
        ensure!(call(Operation::EnsureLoadBalancer).await? == first, "each ensure-load-balancer returns a different address");
        say!("ok  ensure-load-balancer, several times");
        anyhow::Ok(())
    };
    let used = using.await;
    for _ in 0..2 {
        if let Err(error) = call(Operation::DeleteLoadBalancer).await {
            bail!("{error}; the load balancer {name} may still exist");
        }
    }
    used?;
    say!("ok  delete-load-balancer, twice");
    Ok(())
}
