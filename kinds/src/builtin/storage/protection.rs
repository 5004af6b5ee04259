//! The finalizers that keep claims, volumes and attribute classes while they are in use.

use serde_json::Value;
use trireme_schema::json::Json;

use super::classes;
use crate::registry::Resource;

pub struct Protection {
    group: &'static str,
    plural: &'static str,
    pub finalizer: &'static str,
    /// The core resources whose objects can use a protected object. A claim's users are in its namespace.
    pub users: &'static [&'static str],
    /// The names of the protected objects that a user needs.
    pub used_by: fn(&Value) -> Vec<String>,
}

static PROTECTIONS: [Protection; 3] = [
    Protection {
        group: "",
        plural: "persistentvolumeclaims",
        finalizer: "kubernetes.io/pvc-protection",
        users: &["pods"],
        used_by: claims_of,
    },
    // A volume is its own user until the binding controller releases it.
    Protection {
        group: "",
        plural: "persistentvolumes",
        finalizer: "kubernetes.io/pv-protection",
        users: &["persistentvolumes"],
        used_by: |volume| {
            Vec::from_iter((volume.at("status.phase") == "Bound").then(|| volume.at("metadata.name").text().to_owned()))
        },
    },
    Protection {
        group: "storage.k8s.io",
        plural: "volumeattributesclasses",
        finalizer: "kubernetes.io/vac-protection",
        users: &["persistentvolumeclaims", "persistentvolumes"],
        used_by: |user| classes::attributes_classes(user).map(str::to_owned).collect(),
    },
];

impl Protection {
    pub fn of(resource: &Resource) -> Option<&'static Self> {
        PROTECTIONS.iter().find(|protection| resource.is(protection.group, protection.plural))
    }

    pub fn is_on(&self, object: &Value) -> bool {
        object.at("metadata.finalizers").texts().any(|finalizer| finalizer == self.finalizer)
    }
}

fn claims_of(pod: &Value) -> Vec<String> {
    // A pod that has shut down may wait for the deletion of the claims that it owns.
    let has_shut_down = pod.at("metadata.deletionGracePeriodSeconds") == 0;
    let claim = |volume: &Value| match volume.get("ephemeral") {
        Some(_) if !has_shut_down => Some(format!("{}-{}", pod.at("metadata.name").text(), volume["name"].text())),
        _ => volume.at("persistentVolumeClaim.claimName").as_str().map(str::to_owned),
    };
    pod.at("spec.volumes").items().iter().filter(|_| pod.has("spec.nodeName")).filter_map(claim).collect()
}
