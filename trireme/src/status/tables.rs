//! The status as tables.

use std::io::IsTerminal;

use comfy_table::{Table, presets};
use trireme_localcluster::process::ProcessState;
use trireme_output::say;
use trireme_placement::zones::ZoneStatus;

use super::report::Status;

/// Enough of a binary's digest to tell builds apart.
const DIGEST_DIGITS: usize = 8;

pub(super) fn print(status: &Status) {
    let number = |value: Option<u64>| value.map_or("-".to_owned(), |value| value.to_string());
    let pid = |pid: Option<i32>| pid.map_or("-".to_owned(), |pid| pid.to_string());
    let state = |state: Option<ProcessState>| state.map_or("no response".to_owned(), |state| format!("{state:?}").to_lowercase());
    let mut masters = table(["MASTER", "ID", "ZONE", "STATE", "ROLE", "TERM", "LAST LOG", "COMMITTED", "APPLIED", "API", "PID"]);
    for master in &status.masters {
        let member = master.member.as_ref();
        masters.add_row([
            master.name.clone(),
            member.map_or("-".to_owned(), |member| member.id.clone()),
            master.zone.clone(),
            state(master.state),
            member.map_or("-".to_owned(), |member| member.role.clone()),
            number(member.map(|member| member.term)),
            number(member.and_then(|member| member.last_log)),
            number(member.and_then(|member| member.committed)),
            number(member.and_then(|member| member.applied)),
            master.api.clone(),
            pid(master.pid),
        ]);
    }
    let mut nodes = table(["NODE", "ZONE", "STATE", "READY", "PID"]);
    for node in &status.nodes {
        nodes.add_row([
            node.name.clone(),
            node.zone.clone(),
            state(node.state),
            node.ready.clone().unwrap_or_else(|| "-".to_owned()),
            pid(node.pid),
        ]);
    }
    say!("{masters}\n\n{nodes}");
    print_zones(&status.zones);
    print_machines(status);
    if !status.cuts.is_empty() {
        say!("");
    }
    for (process, cut) in &status.cuts {
        say!("{process} {cut}");
    }
    for (master, member) in status.masters.iter().filter_map(|master| Some((master, master.member.as_ref()?))) {
        if let Some(reason) = &member.corrupt {
            let serves = if member.diverged { " does not serve" } else { "'s data may be wrong" };
            say!("\n{}{serves}: {reason}", master.name);
        }
    }
}

fn print_zones(zones: &[ZoneStatus]) {
    if zones.is_empty() {
        return;
    }
    let mut rows = table(["ZONE", "STATE", "READY NODES", "PODS", "MASTERS"]);
    for zone in zones {
        let nodes = format!("{}/{}", zone.ready_nodes, zone.nodes);
        rows.add_row([zone.label.clone(), format!("{:?}", zone.state), nodes, zone.pods.to_string(), zone.masters.join(",")]);
    }
    say!("\n{rows}");
}

fn print_machines(status: &Status) {
    if status.machines.is_empty() {
        return;
    }
    let mut rows = table(["MACHINE", "ZONE", "ROLE", "ADDRESS", "VERSION", "BUILD", ""]);
    for machine in &status.machines {
        rows.add_row([
            machine.name.as_str(),
            &machine.zone,
            &machine.role.name(),
            &machine.address.to_string(),
            machine.version.as_deref().unwrap_or("-"),
            machine.digest.as_deref().and_then(|digest| digest.get(..DIGEST_DIGITS)).unwrap_or("-"),
            &machine.notes.join("; "),
        ]);
    }
    say!("\n{}", rows.trim_fmt());
    if !status.unmanaged.is_empty() {
        let names = status.unmanaged.join(", ");
        say!("\nThe masters have no record of {names}. Unless you set them up manually, run `trireme join` there again.");
    }
}

fn table<const COLUMNS: usize>(header: [&str; COLUMNS]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(header);
    if !std::io::stdout().is_terminal() {
        table.set_width(u16::MAX);
    }
    table
}
