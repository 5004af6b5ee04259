//! The paths that containers may not read or write, unless they are privileged. The lists are Kubernetes'
//! (`pkg/securitycontext`).

use std::fs;

/// Containers see an empty file or directory there.
const MASKED: [&str; 12] = [
    "/proc/asound",
    "/proc/acpi",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/sys/firmware",
    "/sys/devices/virtual/powercap",
];

pub const READ_ONLY: [&str; 5] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// The paths that are masked on this machine. Some depend on its CPUs.
pub fn masked() -> Vec<String> {
    let cpus = fs::read_dir("/sys/devices/system/cpu").into_iter().flatten().flatten();
    let throttle = cpus.map(|cpu| cpu.path().join("thermal_throttle")).filter(|path| path.exists());
    let throttle = throttle.map(|path| path.to_string_lossy().into_owned());
    MASKED.iter().map(|path| (*path).to_owned()).chain(throttle).collect()
}
