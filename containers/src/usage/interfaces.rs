//! The traffic counters of network interfaces (proc_pid_net(5)).

/// The counters of one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Traffic {
    pub bytes: u64,
    pub packets: u64,
    pub errors: u64,
    pub dropped: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    pub name: String,
    pub received: Traffic,
    pub transmitted: Traffic,
}

/// The interfaces in the network namespace of a process, except the loopback. Empty if the process has exited.
pub fn interfaces(process: u32) -> Vec<Interface> {
    parse(&std::fs::read_to_string(format!("/proc/{process}/net/dev")).unwrap_or_default())
}

fn parse(table: &str) -> Vec<Interface> {
    table.lines().filter_map(parse_interface).filter(|interface| interface.name != "lo").collect()
}

fn parse_interface(line: &str) -> Option<Interface> {
    let (name, columns) = line.split_once(':')?;
    let columns: Vec<u64> = columns.split_whitespace().map_while(|column| column.parse().ok()).collect();
    Some(Interface { name: name.trim().to_owned(), received: traffic_at(&columns, 0)?, transmitted: traffic_at(&columns, 8)? })
}

fn traffic_at(columns: &[u64], first: usize) -> Option<Traffic> {
    let [bytes, packets, errors, dropped] = *columns.get(first..)?.first_chunk()?;
    Some(Traffic { bytes, packets, errors, dropped })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_directions_are_read() {
        let table = " face |bytes\n    lo: 9 9 0 0 0 0 0 0 9 9 0 0 0 0 0 0\n  eth0:1 2 3 4 0 0 0 0 5 6 7 8 0 0 0 0\n cut: 1\n";
        let traffic = |first| Traffic { bytes: first, packets: first + 1, errors: first + 2, dropped: first + 3 };
        assert_eq!(parse(table), [Interface { name: "eth0".to_owned(), received: traffic(1), transmitted: traffic(5) }]);
    }
}
