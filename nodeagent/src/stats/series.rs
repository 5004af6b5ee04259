//! `/metrics/resource` and `/metrics/cadvisor`, in Prometheus' text format. No I/O.
//!
//! The text is written here because metrics-server needs a timestamp on each value, which `prometheus_client` cannot write.

use std::collections::BTreeMap;

use trireme_containers::runtime::{ContainerStatus, PodIdentity};

use super::{
    report::Report,
    sample::{Sample, Usage},
    storage::Disk,
};

type Labels<'a> = [(&'a str, &'a str)];
type Reading = fn(&Usage) -> Option<f64>;

/// The series that cAdvisor has for each cgroup, without the prefix `container_`.
const CGROUP_SERIES: [(&str, Reading); 13] = [
    ("cpu_user_seconds_total", |usage| Some(seconds(usage.cpu_details?.user_ns))),
    ("cpu_system_seconds_total", |usage| Some(seconds(usage.cpu_details?.system_ns))),
    ("cpu_cfs_periods_total", |usage| usage.cpu_details?.quota_us.and(Some(usage.cpu_details?.periods as f64))),
    ("cpu_cfs_throttled_periods_total", |usage| {
        usage.cpu_details?.quota_us.and(Some(usage.cpu_details?.throttled_periods as f64))
    }),
    ("cpu_cfs_throttled_seconds_total", |usage| usage.cpu_details?.quota_us.and(Some(seconds(usage.cpu_details?.throttled_ns)))),
    ("spec_cpu_period", |usage| Some(usage.cpu_details?.period_us as f64)),
    ("spec_cpu_quota", |usage| Some(usage.cpu_details?.quota_us? as f64)),
    ("spec_memory_limit_bytes", |usage| Some(usage.memory?.limit_bytes.unwrap_or(0) as f64)),
    ("memory_usage_bytes", |usage| Some(usage.memory?.usage_bytes as f64)),
    ("memory_working_set_bytes", |usage| Some(usage.memory?.working_set_bytes as f64)),
    ("memory_rss", |usage| Some(usage.memory?.rss_bytes as f64)),
    ("memory_cache", |usage| Some(usage.memory?.cache_bytes as f64)),
    ("threads", |usage| Some(usage.threads? as f64)),
];

pub fn resource(sample: &Sample) -> String {
    let mut page = Page::new(sample);
    page.add_resources("node", &[], &sample.node);
    for (identity, pod) in &sample.pods {
        page.add_resources("pod", &[("namespace", &identity.namespace), ("pod", &identity.name)], &pod.usage);
        for (status, usage) in &pod.containers {
            let labels = [("container", status.name.as_str()), ("namespace", &identity.namespace), ("pod", &identity.name)];
            page.add_resources("container", &labels, usage);
            page.add_start_time(&labels, status);
        }
    }
    page.add("resource_scrape_error", &[], 0.0);
    page.finish()
}

pub fn cadvisor(report: &Report) -> String {
    let Report { sample, details, capacity, .. } = report;
    let mut page = Page::new(sample);
    page.add("machine_cpu_cores", &[], capacity.cpu_millis as f64 / 1000.0);
    page.add("machine_memory_bytes", &[], capacity.memory_bytes as f64);
    page.add("container_scrape_error", &[], 0.0);
    let root = cgroup_labels("/", None, None);
    page.add_cgroup(&root, &sample.node);
    if let Some(disk) = details.disks.node {
        page.add_disk(&root, disk, disk.space.used_bytes);
    }
    for (identity, pod) in &sample.pods {
        page.add_cgroup(&cgroup_labels(&pod.usage.cgroup.to_string_lossy(), Some(identity), None), &pod.usage);
        for (status, usage) in &pod.containers {
            let cgroup = usage.cgroup.to_string_lossy();
            let labels = cgroup_labels(&cgroup, Some(identity), Some(status));
            page.add_cgroup(&labels, usage);
            page.add_start_time(&labels, status);
            let storage = details.storage.get(&identity.uid).and_then(|storage| storage.containers.get(&status.name));
            if let Some(disk) = details.disks.writable_layers
                && let Some(storage) = storage
            {
                page.add_disk(&labels, disk, storage.writable_layer.bytes);
            }
        }
    }
    page.finish()
}

fn cgroup_labels<'a>(
    id: &'a str,
    pod: Option<&'a PodIdentity>,
    container: Option<&'a ContainerStatus>,
) -> [(&'a str, &'a str); 6] {
    [
        ("container", container.map_or("", |container| &container.name)),
        ("id", id),
        ("image", container.map_or("", |container| &container.image)),
        ("name", container.map_or("", |container| &container.id)),
        ("namespace", pod.map_or("", |pod| &pod.namespace)),
        ("pod", pod.map_or("", |pod| &pod.name)),
    ]
}

fn seconds(nanoseconds: u64) -> f64 {
    nanoseconds as f64 / 1e9
}

struct Page {
    time_ms: i64,
    /// The lines of each metric. The format wants them together.
    metrics: BTreeMap<String, String>,
}

impl Page {
    fn new(sample: &Sample) -> Self {
        Self { time_ms: sample.time.as_millisecond(), metrics: BTreeMap::new() }
    }

    fn add(&mut self, name: &str, labels: &Labels<'_>, value: f64) {
        let pairs: Vec<String> = labels.iter().map(|(key, value)| format!("{key}=\"{}\"", escape_label_value(value))).collect();
        let labels = if pairs.is_empty() { String::new() } else { format!("{{{}}}", pairs.join(",")) };
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        let lines = self.metrics.entry(name.to_owned()).or_insert_with(|| format!("# TYPE {name} {kind}\n"));
        lines.push_str(&format!("{name}{labels} {value} {}\n", self.time_ms));
    }

    fn add_resources(&mut self, subject: &str, labels: &Labels<'_>, usage: &Usage) {
        self.add(&format!("{subject}_cpu_usage_seconds_total"), labels, seconds(usage.cpu_ns));
        self.add(&format!("{subject}_memory_working_set_bytes"), labels, usage.working_set_bytes() as f64);
    }

    fn add_start_time(&mut self, labels: &Labels<'_>, container: &ContainerStatus) {
        let start = container.started_at.unwrap_or(container.created_at);
        self.add("container_start_time_seconds", labels, start.as_millisecond() as f64 / 1000.0);
    }

    fn add_cgroup(&mut self, labels: &Labels<'_>, usage: &Usage) {
        self.add("container_last_seen", labels, (self.time_ms / 1000) as f64);
        self.add("container_cpu_usage_seconds_total", &[labels, &[("cpu", "total")]].concat(), seconds(usage.cpu_ns));
        for (name, value) in CGROUP_SERIES.iter().filter_map(|(name, read)| Some((name, read(usage)?))) {
            self.add(&format!("container_{name}"), labels, value);
        }
        for interface in &usage.interfaces {
            let labels = [labels, &[("interface", &interface.name)]].concat();
            for (direction, traffic) in [("receive", interface.received), ("transmit", interface.transmitted)] {
                let counts = [traffic.bytes, traffic.packets, traffic.errors, traffic.dropped];
                for (unit, count) in ["bytes", "packets", "errors", "packets_dropped"].into_iter().zip(counts) {
                    self.add(&format!("container_network_{direction}_{unit}_total"), &labels, count as f64);
                }
            }
        }
    }

    fn add_disk(&mut self, labels: &Labels<'_>, disk: Disk, used_bytes: u64) {
        let device = format!("/dev/block/{}:{}", nix::sys::stat::major(disk.device), nix::sys::stat::minor(disk.device));
        let labels = [labels, &[("device", &device)]].concat();
        self.add("container_fs_usage_bytes", &labels, used_bytes as f64);
        self.add("container_fs_limit_bytes", &labels, disk.space.capacity_bytes as f64);
    }

    fn finish(self) -> String {
        self.metrics.into_values().collect()
    }
}

fn escape_label_value(text: &str) -> String {
    text.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_grouped_and_labels_cannot_add_lines() {
        let mut page = Page { time_ms: 7, metrics: BTreeMap::new() };
        page.add("a_total", &[("interface", "x\"}\n\\")], 1.5);
        page.add("b", &[], 2.0);
        page.add("a_total", &[("interface", "y")], 3.0);
        let expected = r#"# TYPE a_total counter
a_total{interface="x\"}\n\\"} 1.5 7
a_total{interface="y"} 3 7
# TYPE b gauge
b 2 7
"#;
        assert_eq!(page.finish(), expected);
    }
}
