//! Reads facts about the machine from `/proc` and `/etc`.

use std::{path::Path, time::Duration};

use k8s_openapi::api::core::v1::NodeSystemInfo;
use nix::time::ClockId;
use trireme_containers::usage::{Memory, file_system};
use trireme_system::{cpu_count, read_system_file};

use super::{allocatable::Capacity, eviction_thresholds::Availability};

/// Whether the node has its machine to itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Machine {
    Own,
    /// The node reports only its own use, has its own `/var/log`, and does not evict small pods for what others use.
    Shared,
}

/// The machine's resources.
pub fn capacity(data_dir: Option<&Path>) -> Capacity {
    let cpus = cpu_count() as u64;
    let memory_bytes = meminfo_bytes("MemTotal").unwrap_or(1 << 30);
    let ephemeral_storage_bytes = file_system(data_dir.unwrap_or(Path::new("/"))).map_or(0, |disk| disk.capacity_bytes);
    Capacity { cpu_millis: cpus * 1000, memory_bytes, ephemeral_storage_bytes }
}

/// One line of `/proc/meminfo`, in bytes.
fn meminfo_bytes(field: &str) -> Option<u64> {
    meminfo_field(&read_system_file("/proc/meminfo")?, field)
}

fn meminfo_field(text: &str, field: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    let kibibytes: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes * 1024)
}

/// The memory that all programs of the machine use.
pub fn used_memory() -> Memory {
    let text = read_system_file("/proc/meminfo").unwrap_or_default();
    let [total, free, available, rss_bytes, cache_bytes] =
        ["MemTotal", "MemFree", "MemAvailable", "AnonPages", "Cached"].map(|field| meminfo_field(&text, field).unwrap_or(0));
    let usage_bytes = total.saturating_sub(free);
    let working_set_bytes = total.saturating_sub(available);
    Memory { usage_bytes, working_set_bytes, rss_bytes, cache_bytes, limit_bytes: Some(total), ..Memory::default() }
}

/// The memory of this process.
pub fn own_memory() -> Memory {
    let text = read_system_file("/proc/self/status").unwrap_or_default();
    let [resident, rss_bytes] = ["VmRSS", "RssAnon"].map(|field| meminfo_field(&text, field).unwrap_or(0));
    Memory { usage_bytes: resident, working_set_bytes: resident, rss_bytes, ..Memory::default() }
}

/// The CPU time of this process.
pub fn own_cpu_ns() -> Option<u64> {
    Duration::from(ClockId::CLOCK_PROCESS_CPUTIME_ID.now().ok()?).as_nanos().try_into().ok()
}

/// The machine's memory, in bytes.
pub fn memory() -> Option<Availability> {
    Some(Availability { available: meminfo_bytes("MemAvailable")?, total: meminfo_bytes("MemTotal")? })
}

/// The number of processes that may run, and how many more may start.
pub fn processes() -> Option<Availability> {
    let total = read_number("/proc/sys/kernel/pid_max")?.min(read_number("/proc/sys/kernel/threads-max").unwrap_or(u64::MAX));
    let load = read_system_file("/proc/loadavg")?;
    let now: u64 = load.split_whitespace().nth(3)?.split_once('/')?.1.parse().ok()?;
    Some(Availability { available: total.saturating_sub(now), total })
}

fn read_number(path: &str) -> Option<u64> {
    read_system_file(path)?.trim().parse::<u64>().ok()
}

/// `status.nodeInfo`. `runtime` is `name://version`.
pub fn system_info(kubelet_version: &str, runtime: String) -> NodeSystemInfo {
    let machine_id = read_trimmed("/etc/machine-id");
    let product = read_trimmed("/sys/class/dmi/id/product_uuid");
    NodeSystemInfo {
        architecture: architecture().to_owned(),
        boot_id: read_trimmed("/proc/sys/kernel/random/boot_id"),
        container_runtime_version: runtime,
        kernel_version: read_trimmed("/proc/sys/kernel/osrelease"),
        kube_proxy_version: String::new(),
        kubelet_version: kubelet_version.to_owned(),
        system_uuid: if product.is_empty() { machine_id.clone() } else { product },
        machine_id,
        operating_system: "linux".to_owned(),
        os_image: os_image(&read_trimmed("/etc/os-release")),
        swap: None,
    }
}

fn read_trimmed(path: &str) -> String {
    read_system_file(path).map(|text| text.trim().to_owned()).unwrap_or_default()
}

fn os_image(os_release: &str) -> String {
    let pretty = os_release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="));
    pretty.map_or_else(|| "Linux".to_owned(), |name| name.trim_matches('"').to_owned())
}

/// The architecture's name in Go, for the label `kubernetes.io/arch`.
pub fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "x86" => "386",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn meminfo_lines_are_parsed() {
        let text = "MemTotal:       24689240 kB\nMemFree:        123 kB\nMemAvailable:     2 kB\n";
        assert_eq!(meminfo_field(text, "MemTotal"), Some(24_689_240 * 1024));
        assert_eq!(meminfo_field(text, "MemAvailable"), Some(2048));
        assert_eq!(meminfo_field(text, "Mem"), None);
    }

    #[test]
    fn the_name_of_the_system_is_read_from_os_release() {
        assert_eq!(os_image("NAME=x\nPRETTY_NAME=\"Debian GNU/Linux 12 (bookworm)\"\n"), "Debian GNU/Linux 12 (bookworm)");
        assert_eq!(os_image(""), "Linux");
    }

    #[test]
    fn this_machine_has_processors_and_memory() {
        let capacity = capacity(None);
        assert!(capacity.cpu_millis >= 1000);
        assert!(capacity.memory_bytes > 0);
    }
}
