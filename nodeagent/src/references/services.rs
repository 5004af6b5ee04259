//! What pods get to know about Services: environment variables with their addresses (`enableServiceLinks`), and the address of
//! the cluster's DNS.
//!
//! The rules for the variables are in the Kubernetes documentation ("Accessing the Service", "Environment variables"), the names
//! and formats in `pkg/kubelet/envvars`.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::{Pod, Service};
use trireme_controlloop::{Informer, ObjectKey};

use crate::pod::model;

/// How long the start of a pod or container waits for the first list of Services.
const FIRST_LIST_TIMEOUT: Duration = Duration::from_secs(5);
/// The Service of the API server. Every pod gets its variables.
const API_SERVICE: (&str, &str) = ("default", "kubernetes");

/// The Service of the cluster's DNS server.
const DNS_SERVICE: (&str, &str) = ("kube-system", "kube-dns");

#[derive(Debug, thiserror::Error)]
#[error("services have not yet been read at least once, cannot construct envvars")]
pub struct ServicesNotListed;

/// The Services of all namespaces.
pub struct Services(Arc<Informer<Service>>);

impl Services {
    pub fn new(informer: Arc<Informer<Service>>) -> Services {
        Services(informer)
    }

    /// Waits for the first list of Services, but not long.
    ///
    /// # Errors
    /// If the list does not arrive in time.
    pub async fn listed(&self) -> Result<(), ServicesNotListed> {
        let listed = tokio::time::timeout(FIRST_LIST_TIMEOUT, self.0.synced()).await;
        listed.map_err(|_| ServicesNotListed)
    }

    /// The addresses of the cluster's DNS server. Empty if the cluster has none.
    pub fn dns_addresses(&self) -> Vec<IpAddr> {
        let (namespace, name) = DNS_SERVICE;
        let service = self.0.get(&ObjectKey::new(namespace, name));
        let addresses = service.as_ref().and_then(|service| service.spec.as_ref()?.cluster_ips.as_deref());
        addresses.unwrap_or_default().iter().filter_map(|address| address.parse().ok()).collect()
    }

    /// The variables for the containers of a pod, by name.
    ///
    /// # Errors
    /// If the Services were never listed.
    pub async fn variables(&self, pod: &Pod) -> Result<BTreeMap<String, String>, ServicesNotListed> {
        self.listed().await?;
        let namespace = pod.metadata.namespace.as_deref().unwrap_or_default();
        let links =
            if model::spec(pod).enable_service_links.unwrap_or(true) { ServiceLinks::Enabled } else { ServiceLinks::Disabled };
        let mut services = self.0.list_in(namespace);
        services.extend(self.0.get(&ObjectKey::new(API_SERVICE.0, API_SERVICE.1)));
        Ok(variables(&services, namespace, links))
    }
}

/// Whether a pod gets the variables of the Services in its namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ServiceLinks {
    Enabled,
    Disabled,
}

fn variables(services: &[Arc<Service>], namespace: &str, links: ServiceLinks) -> BTreeMap<String, String> {
    let mut chosen: BTreeMap<&str, &Service> = BTreeMap::new();
    for service in services {
        let name = service.metadata.name.as_deref().unwrap_or_default();
        let service_namespace = service.metadata.namespace.as_deref().unwrap_or_default();
        if service_namespace == namespace && links == ServiceLinks::Enabled {
            chosen.insert(name, service);
        } else if (service_namespace, name) == API_SERVICE {
            // A Service with the same name in the pod's own namespace has priority.
            chosen.entry(name).or_insert(service);
        }
    }
    let mut variables = BTreeMap::new();
    for (name, service) in chosen {
        add_variables(name, service, &mut variables);
    }
    variables
}

/// Adds the variables of one Service. A Service without an address has none.
fn add_variables(name: &str, service: &Service, variables: &mut BTreeMap<String, String>) {
    let Some(spec) = &service.spec else { return };
    let Some(address) = spec.cluster_ip.as_deref().filter(|address| !address.is_empty() && *address != "None") else { return };
    let host = if address.contains(':') { format!("[{address}]") } else { address.to_owned() };
    let name = variable_name(name);
    variables.insert(format!("{name}_SERVICE_HOST"), address.to_owned());
    for (index, port) in spec.ports.iter().flatten().enumerate() {
        let number = port.port.to_string();
        let protocol = port.protocol.as_deref().unwrap_or("TCP");
        let scheme = protocol.to_ascii_lowercase();
        let url = format!("{scheme}://{host}:{number}");
        if index == 0 {
            variables.insert(format!("{name}_SERVICE_PORT"), number.clone());
            variables.insert(format!("{name}_PORT"), url.clone());
        }
        if let Some(port_name) = port.name.as_deref().filter(|port_name| !port_name.is_empty()) {
            variables.insert(format!("{name}_SERVICE_PORT_{}", variable_name(port_name)), number.clone());
        }
        let prefix = format!("{name}_PORT_{number}_{}", protocol.to_ascii_uppercase());
        variables.insert(format!("{prefix}_PROTO"), scheme);
        variables.insert(format!("{prefix}_PORT"), number);
        variables.insert(format!("{prefix}_ADDR"), address.to_owned());
        variables.insert(prefix, url);
    }
}

fn variable_name(name: &str) -> String {
    name.replace('-', "_").to_ascii_uppercase()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn service(namespace: &str, name: &str, address: &str, ports: Value) -> Arc<Service> {
        let metadata = json!({ "namespace": namespace, "name": name });
        serde_json::from_value(json!({ "metadata": metadata, "spec": { "clusterIP": address, "ports": ports } })).unwrap()
    }

    fn lines(services: &[Arc<Service>], namespace: &str, links: ServiceLinks) -> Vec<String> {
        variables(services, namespace, links).into_iter().map(|(name, value)| format!("{name}={value}")).collect()
    }

    #[test]
    fn a_service_has_variables_like_docker_links() {
        let ports = json!([{ "name": "http-web", "port": 80 }, { "name": "dns", "port": 53, "protocol": "UDP" }]);
        let found = lines(&[service("ns", "my-app", "10.96.0.7", ports)], "ns", ServiceLinks::Enabled);
        assert_eq!(
            found,
            [
                "MY_APP_PORT=tcp://10.96.0.7:80",
                "MY_APP_PORT_53_UDP=udp://10.96.0.7:53",
                "MY_APP_PORT_53_UDP_ADDR=10.96.0.7",
                "MY_APP_PORT_53_UDP_PORT=53",
                "MY_APP_PORT_53_UDP_PROTO=udp",
                "MY_APP_PORT_80_TCP=tcp://10.96.0.7:80",
                "MY_APP_PORT_80_TCP_ADDR=10.96.0.7",
                "MY_APP_PORT_80_TCP_PORT=80",
                "MY_APP_PORT_80_TCP_PROTO=tcp",
                "MY_APP_SERVICE_HOST=10.96.0.7",
                "MY_APP_SERVICE_PORT=80",
                "MY_APP_SERVICE_PORT_DNS=53",
                "MY_APP_SERVICE_PORT_HTTP_WEB=80",
            ]
        );
    }

    #[test]
    fn pods_get_the_api_service_and_the_services_of_their_namespace() {
        let port = || json!([{ "port": 443 }]);
        let services = [
            service("default", "kubernetes", "10.96.0.1", port()),
            service("default", "near", "10.96.0.2", port()),
            service("ns", "own", "fd00::1", port()),
            service("ns", "headless", "None", port()),
            service("ns", "external", "", port()),
        ];
        let hosts = |namespace: &str, links: ServiceLinks| -> Vec<String> {
            lines(&services, namespace, links).into_iter().filter(|line| line.contains("_SERVICE_HOST")).collect()
        };
        assert_eq!(hosts("ns", ServiceLinks::Disabled), ["KUBERNETES_SERVICE_HOST=10.96.0.1"]);
        assert_eq!(hosts("ns", ServiceLinks::Enabled), ["KUBERNETES_SERVICE_HOST=10.96.0.1", "OWN_SERVICE_HOST=fd00::1"]);
        assert_eq!(hosts("default", ServiceLinks::Enabled), ["KUBERNETES_SERVICE_HOST=10.96.0.1", "NEAR_SERVICE_HOST=10.96.0.2"]);
        assert!(lines(&services, "ns", ServiceLinks::Enabled).contains(&"OWN_PORT=tcp://[fd00::1]:443".to_owned()));

        let with_own = [services.as_slice(), &[service("ns", "kubernetes", "10.96.9.9", port())]].concat();
        assert!(lines(&with_own, "ns", ServiceLinks::Enabled).contains(&"KUBERNETES_SERVICE_HOST=10.96.9.9".to_owned()));
        assert!(lines(&with_own, "ns", ServiceLinks::Disabled).contains(&"KUBERNETES_SERVICE_HOST=10.96.0.1".to_owned()));
    }
}
