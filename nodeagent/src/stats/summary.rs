//! The JSON of `/stats/summary` (`k8s.io/kubelet/pkg/apis/stats/v1alpha1`). No I/O.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};
use trireme_containers::{
    runtime::PodIdentity,
    usage::{Interface, TreeUsage},
};

use super::{
    report::Report,
    sample::{PodSample, Usage},
    storage::Disk,
};
use crate::volume::usage::VolumeUsage;

/// Its counters are repeated at the top of `network`.
const DEFAULT_INTERFACE: &str = "eth0";

pub fn summary(report: &Report) -> Value {
    let writer = Writer { report, time: Time(report.sample.time) };
    let pods: Value = report.sample.pods.iter().map(|(identity, pod)| writer.pod(identity, pod)).collect();
    let mut summary = Value::from_iter([("node", writer.node()), ("pods", pods)]);
    remove_nulls(&mut summary);
    summary
}

struct Writer<'a> {
    report: &'a Report,
    time: Time,
}

impl Writer<'_> {
    fn node(&self) -> Value {
        let Report { sample, details, node_name, .. } = self.report;
        let start = Time(sample.agent_started_at);
        let system = [("kubelet", &sample.agent), ("pods", &sample.all_pods)];
        let runtime = details.disks.images.map(|images| {
            let layers = details.storage.values().map(|pod| pod.writable_layers()).sum();
            json!({
                "imageFs": self.file_system(Some(images), Some(TreeUsage { bytes: details.images_bytes, ..whole_disk_usage(images) })),
                "containerFs": self.file_system(details.disks.writable_layers, Some(layers)),
            })
        });
        let node = json!({
            "nodeName": node_name,
            "startTime": start,
            "systemContainers": system.map(|(name, usage)| self.with_usage(json!({ "name": name, "startTime": start }), usage)),
            "fs": self.file_system(details.disks.node, details.disks.node.map(whole_disk_usage)),
            "runtime": runtime,
            "rlimit": details.processes.map(|ids| {
                json!({ "time": self.time, "maxpid": ids.total, "curproc": ids.total - ids.available })
            }),
        });
        self.with_usage(node, &sample.node)
    }

    fn pod(&self, identity: &PodIdentity, sample: &PodSample) -> Value {
        let disks = self.report.details.disks;
        let storage = self.report.details.storage.get(&identity.uid);
        let containers = sample.containers.iter().map(|(status, usage)| {
            let storage = storage.and_then(|storage| storage.containers.get(&status.name));
            let container = json!({
                "name": status.name,
                "startTime": status.started_at.map(Time),
                "rootfs": self.file_system(disks.writable_layers, storage.map(|storage| storage.writable_layer)),
                "logs": self.file_system(disks.node, storage.map(|storage| storage.logs)),
            });
            self.with_usage(container, usage)
        });
        let volumes = storage.map(|storage| storage.volumes.iter().map(|volume| self.volume(&identity.namespace, volume)));
        let pod = json!({
            "podRef": identity,
            "startTime": self.report.start_times.get(&identity.uid).map_or(self.time.clone(), |start| Time(*start)),
            "containers": Value::from_iter(containers),
            "volume": volumes.map(Value::from_iter),
            "ephemeral-storage": self.file_system(disks.node, storage.map(|storage| storage.total())),
            "process_stats": sample.usage.threads.map(|count| json!({ "process_count": count })),
        });
        self.with_usage(pod, &sample.usage)
    }

    /// Adds `cpu`, `memory` and `network`.
    fn with_usage(&self, mut object: Value, usage: &Usage) -> Value {
        object["cpu"] = json!({ "time": self.time, "usageNanoCores": usage.nano_cores, "usageCoreNanoSeconds": usage.cpu_ns });
        if let Some(memory) = usage.memory {
            object["memory"] = json!({
                "time": self.time,
                "availableBytes": memory.limit_bytes.map(|limit| limit.saturating_sub(memory.working_set_bytes)),
                "usageBytes": memory.usage_bytes,
                "workingSetBytes": memory.working_set_bytes,
                "rssBytes": memory.rss_bytes,
                "pageFaults": memory.page_faults,
                "majorPageFaults": memory.major_page_faults,
            });
        }
        if !usage.interfaces.is_empty() {
            let default = usage.interfaces.iter().find(|interface| interface.name == DEFAULT_INTERFACE);
            object["network"] = default.map_or_else(|| json!({ "name": "" }), interface);
            object["network"]["time"] = json!(self.time);
            object["network"]["interfaces"] = usage.interfaces.iter().map(interface).collect();
        }
        object
    }

    fn file_system(&self, disk: Option<Disk>, used: Option<TreeUsage>) -> Option<Value> {
        let space = disk?.space;
        let used = used?;
        Some(json!({
            "time": self.time,
            "availableBytes": space.available_bytes, "capacityBytes": space.capacity_bytes, "usedBytes": used.bytes,
            "inodesFree": space.inodes_free, "inodes": space.inodes, "inodesUsed": used.inodes,
        }))
    }

    fn volume(&self, namespace: &str, volume: &VolumeUsage) -> Value {
        json!({
            "time": self.time,
            "availableBytes": volume.available_bytes, "capacityBytes": volume.capacity_bytes, "usedBytes": volume.used_bytes,
            "inodesFree": volume.inodes_free, "inodes": volume.inodes, "inodesUsed": volume.inodes_used,
            "name": volume.name,
            "pvcRef": volume.claim.as_ref().map(|claim| json!({ "name": claim, "namespace": namespace })),
        })
    }
}

fn whole_disk_usage(disk: Disk) -> TreeUsage {
    TreeUsage { bytes: disk.space.used_bytes, inodes: disk.space.inodes.saturating_sub(disk.space.inodes_free) }
}

fn interface(Interface { name, received, transmitted }: &Interface) -> Value {
    json!({
        "name": name,
        "rxBytes": received.bytes, "rxErrors": received.errors, "txBytes": transmitted.bytes, "txErrors": transmitted.errors,
    })
}

/// The kubelet leaves out what it does not know.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Array(items) => {
            for item in items {
                remove_nulls(item);
            }
        }
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            for field in fields.values_mut() {
                remove_nulls(field);
            }
        }
        _ => {}
    }
}
