//! From the exports of one Service to the objects that import it into a member. No I/O.
//!
//! A Service `clusterset-NAME` gives the import its address. Its selector finds the member's own pods, so these stay reachable
//! without the host. An EndpointSlice for each other member has the addresses of that member's load balancer.

use std::{collections::BTreeMap, net::IpAddr};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use serde_json::{Value, json};
use trireme_controlloop::{ObjectKey, conditions::Finding};
use trireme_placement::{federation::imported_name, traffic::SERVICE_NAME_LABEL};

use crate::service_objects::{ExportSpec, ServiceExport};

/// The labels of KEP-1645.
pub const IMPORT_NAME_LABEL: &str = "multicluster.kubernetes.io/service-name";
pub const SOURCE_LABEL: &str = "multicluster.kubernetes.io/source-cluster";
/// No pod has this label, or a port with this name. A Service that lost its selector would keep its last endpoints.
const NOT_EXPORTED: &str = "not-exported";

/// A valid export of one member.
#[derive(Clone, Debug)]
pub struct Export {
    pub cluster: String,
    pub created: Option<Timestamp>,
    pub exported: ExportSpec,
    pub spec: ServiceSpec,
    /// The addresses of its load balancer.
    pub addresses: Vec<IpAddr>,
    pub has_ready_pods: bool,
}

impl Export {
    /// # Errors
    /// The condition `Valid`.
    pub fn new(cluster: &str, export: &ServiceExport, service: Option<&Service>, has_ready_pods: bool) -> Result<Self, Finding> {
        let service = service.ok_or_else(|| Finding::fails("NoService", "there is no Service with this name"))?;
        let spec = service.spec.clone().unwrap_or_default();
        if spec.type_.as_deref() != Some("LoadBalancer") {
            let why = "other clusters reach a Service through its load balancer; give it the type LoadBalancer";
            return Err(Finding::fails("InvalidServiceType", why));
        }
        let ingress = service.status.iter().flat_map(|status| &status.load_balancer).flat_map(|it| it.ingress.iter().flatten());
        Ok(Self {
            cluster: cluster.to_owned(),
            created: export.metadata.creation_timestamp.as_ref().map(|time| time.0),
            exported: export.spec.clone(),
            spec,
            addresses: ingress.filter_map(|ingress| ingress.ip.as_ref()?.parse().ok()).collect(),
            has_ready_pods,
        })
    }

    pub fn can_serve(&self) -> bool {
        self.has_ready_pods && !self.addresses.is_empty()
    }

    fn ports(&self) -> impl Iterator<Item = Port> {
        self.spec.ports.iter().flatten().map(Port::of)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Port {
    name: Option<String>,
    protocol: String,
    number: i32,
    app_protocol: Option<String>,
}

impl Port {
    fn of(port: &ServicePort) -> Self {
        let protocol = port.protocol.clone().unwrap_or_else(|| "TCP".to_owned());
        Self { name: port.name.clone(), protocol, number: port.port, app_protocol: port.app_protocol.clone() }
    }

    /// Whether one Service cannot have both.
    fn excludes(&self, other: &Self) -> bool {
        let is_same_number = self.number == other.number && self.protocol == other.protocol;
        self.name.is_none() || other.name.is_none() || self.name == other.name || is_same_number
    }

    fn json(&self) -> Value {
        without_nulls(
            json!({ "name": self.name, "protocol": self.protocol, "port": self.number, "appProtocol": self.app_protocol }),
        )
    }
}

fn without_nulls(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    object
}

/// All exports of one Service. The oldest comes first, and wins where they differ.
pub struct Imported<'a> {
    key: &'a ObjectKey,
    exports: Vec<Export>,
    ports: Vec<Port>,
}

impl<'a> Imported<'a> {
    /// `None` without exports.
    pub fn new(key: &'a ObjectKey, mut exports: Vec<Export>) -> Option<Self> {
        exports.sort_by(|one, other| (one.created, &one.cluster).cmp(&(other.created, &other.cluster)));
        let mut ports: Vec<Port> = Vec::new();
        for port in exports.iter().flat_map(Export::ports) {
            if !ports.iter().any(|known| known.excludes(&port)) {
                ports.push(port);
            }
        }
        (!exports.is_empty()).then_some(Self { key, exports, ports })
    }

    pub fn exports(&self) -> &[Export] {
        &self.exports
    }

    /// The condition `Conflict` of every export.
    pub fn conflict(&self) -> Finding {
        let oldest = &self.exports[0];
        let differs = |is_same: &dyn Fn(&Export) -> bool| !self.exports.iter().all(is_same);
        let has_all_ports =
            |one: &Export| one.ports().count() == self.ports.len() && one.ports().all(|it| self.ports.contains(&it));
        let reason = if differs(&has_all_ports) {
            "PortConflict"
        } else if differs(&|one| one.spec.session_affinity == oldest.spec.session_affinity) {
            "SessionAffinityConflict"
        } else if differs(&|one| one.exported.exported_labels == oldest.exported.exported_labels) {
            "LabelsConflict"
        } else if differs(&|one| one.exported.exported_annotations == oldest.exported.exported_annotations) {
            "AnnotationsConflict"
        } else {
            return Finding::fails("NoConflicts", "");
        };
        Finding::holds(reason, format!("the exports differ; using the oldest export, from {}", oldest.cluster))
    }

    pub fn import(&self, addresses: &[String]) -> Value {
        let oldest = &self.exports[0];
        let ExportSpec { exported_labels, exported_annotations } = &oldest.exported;
        let ObjectKey { namespace, name } = self.key;
        json!({
            "apiVersion": "multicluster.x-k8s.io/v1alpha1",
            "kind": "ServiceImport",
            "metadata": { "namespace": namespace, "name": name, "labels": exported_labels, "annotations": exported_annotations },
            "spec": without_nulls(json!({
                "type": "ClusterSetIP",
                "ips": addresses,
                "ports": self.ports.iter().map(Port::json).collect::<Vec<_>>(),
                "sessionAffinity": oldest.spec.session_affinity,
                "sessionAffinityConfig": oldest.spec.session_affinity_config,
            })),
        })
    }

    /// The export of the importing member, if its pods can be reached without its load balancer.
    fn own(&self, member: &str) -> Option<&Export> {
        self.exports.iter().find(|export| export.cluster == member && export.spec.selector.is_some())
    }

    pub fn service(&self, member: &str) -> Value {
        let own = self.own(member).map(|export| &export.spec);
        let selector = own.and_then(|spec| spec.selector.clone());
        let selector = selector.unwrap_or_else(|| BTreeMap::from([(format!("trireme.io/{NOT_EXPORTED}"), "true".to_owned())]));
        let with_target = |port: &Port| {
            let same = own.into_iter().flat_map(|spec| spec.ports.iter().flatten()).find(|one| Port::of(one) == *port);
            let mut entry = port.json();
            entry["targetPort"] =
                same.and_then(|same| same.target_port.as_ref()).map_or(json!(NOT_EXPORTED), |target| json!(target));
            entry
        };
        let oldest = &self.exports[0].spec;
        let ObjectKey { namespace, name } = self.key;
        json!({
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": { "namespace": namespace, "name": imported_name(name), "labels": { IMPORT_NAME_LABEL: name } },
            "spec": without_nulls(json!({
                "selector": selector,
                "ports": self.ports.iter().map(with_target).collect::<Vec<_>>(),
                "sessionAffinity": oldest.session_affinity,
                "sessionAffinityConfig": oldest.session_affinity_config,
            })),
        })
    }

    pub fn slices(&self, member: &str) -> Vec<Value> {
        let is_own = |export: &Export| self.own(member).is_some_and(|own| own.cluster == export.cluster);
        let others = self.exports.iter().filter(|export| !is_own(export));
        others.flat_map(|export| ["IPv4", "IPv6"].map(|family| self.slice(export, family))).flatten().collect()
    }

    fn slice(&self, export: &Export, family: &str) -> Option<Value> {
        let addresses = export.addresses.iter().filter(|address| address.is_ipv4() == (family == "IPv4"));
        let endpoints: Vec<Value> = addresses
            .map(|address| json!({ "addresses": [address], "conditions": { "ready": export.has_ready_pods } }))
            .collect();
        let ports: Vec<Value> = export.ports().filter(|port| self.ports.contains(port)).map(|port| port.json()).collect();
        let service = imported_name(&self.key.name);
        let labels = json!({
            SERVICE_NAME_LABEL: service,
            IMPORT_NAME_LABEL: self.key.name,
            SOURCE_LABEL: export.cluster,
            "endpointslice.kubernetes.io/managed-by": "federation.trireme.io",
        });
        let name = format!("{service}.{}.{}", export.cluster, family.to_ascii_lowercase());
        (!endpoints.is_empty()).then(|| {
            json!({
                "apiVersion": "discovery.k8s.io/v1",
                "kind": "EndpointSlice",
                "metadata": { "namespace": self.key.namespace, "name": name, "labels": labels },
                "addressType": family,
                "endpoints": endpoints,
                "ports": ports,
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::from_value;

    use super::*;

    fn export(cluster: &str, type_: &str, ports: Value) -> Result<Export, Finding> {
        let status = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}, {"hostname": "lb.example.com"}]}});
        let service = json!({"spec": {"type": type_, "selector": {"app": "web"}, "ports": ports}, "status": status});
        Export::new(cluster, &ServiceExport::default(), Some(&from_value(service).unwrap()), true)
    }

    #[test]
    fn a_member_reaches_its_own_pods_directly_and_the_others_through_their_load_balancers() {
        let http = json!({"name": "http", "port": 80, "targetPort": 8080});
        let more = json!([http, {"name": "admin", "port": 81}, {"name": "other", "port": 80}]);
        let key = ObjectKey::new("shop", "web");
        let exports = [export("b", "LoadBalancer", more), export("a", "LoadBalancer", json!([http]))].map(Result::unwrap);
        let imported = Imported::new(&key, exports.to_vec()).unwrap();
        assert_eq!(imported.conflict().reason, "PortConflict");

        let own = &imported.service("a")["spec"];
        assert_eq!(own["selector"], json!({"app": "web"}));
        let targets: Vec<&Value> = own["ports"].as_array().unwrap().iter().map(|port| &port["targetPort"]).collect();
        assert_eq!(targets, [&json!(8080), &json!(NOT_EXPORTED)]);
        let sources = |member| imported.slices(member).iter().map(|it| it["metadata"]["name"].clone()).collect::<Vec<_>>();
        assert_eq!(sources("a"), ["clusterset-web.b.ipv4"]);
        assert_eq!(sources("c"), ["clusterset-web.a.ipv4", "clusterset-web.b.ipv4"]);
        assert_ne!(imported.service("c")["spec"]["selector"], own["selector"]);
    }

    #[test]
    fn only_a_load_balancer_can_be_exported() {
        assert_eq!(export("a", "ClusterIP", json!([])).unwrap_err().reason, "InvalidServiceType");
        assert_eq!(Export::new("a", &ServiceExport::default(), None, false).unwrap_err().reason, "NoService");
    }
}
