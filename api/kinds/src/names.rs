//! The built-in resources that code refers to by name.

macro_rules! built_in {
    ($($name:ident = $group:literal $plural:literal,)*) => {
        /// A built-in resource. Each has the version `v1`, which `--runtime-config` can switch off.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum BuiltIn {
            $($name,)*
        }

        impl BuiltIn {
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            pub fn group(self) -> &'static str {
                match self {
                    $(Self::$name => $group,)*
                }
            }

            pub fn plural(self) -> &'static str {
                match self {
                    $(Self::$name => $plural,)*
                }
            }
        }
    };
}

built_in! {
    ApiServices = "apiregistration.k8s.io" "apiservices",
    Bindings = "" "bindings",
    CertificateSigningRequests = "certificates.k8s.io" "certificatesigningrequests",
    ClusterTrustBundles = "certificates.k8s.io" "clustertrustbundles",
    ConfigMaps = "" "configmaps",
    CsiDrivers = "storage.k8s.io" "csidrivers",
    CustomResourceDefinitions = "apiextensions.k8s.io" "customresourcedefinitions",
    DeviceClasses = "resource.k8s.io" "deviceclasses",
    EndpointSlices = "discovery.k8s.io" "endpointslices",
    Endpoints = "" "endpoints",
    Events = "" "events",
    FlowSchemas = "flowcontrol.apiserver.k8s.io" "flowschemas",
    IngressClasses = "networking.k8s.io" "ingressclasses",
    Ingresses = "networking.k8s.io" "ingresses",
    IpAddresses = "networking.k8s.io" "ipaddresses",
    Leases = "coordination.k8s.io" "leases",
    LimitRanges = "" "limitranges",
    Namespaces = "" "namespaces",
    Nodes = "" "nodes",
    PersistentVolumeClaims = "" "persistentvolumeclaims",
    PersistentVolumes = "" "persistentvolumes",
    PodCertificateRequests = "certificates.k8s.io" "podcertificaterequests",
    PodDisruptionBudgets = "policy" "poddisruptionbudgets",
    Pods = "" "pods",
    PriorityClasses = "scheduling.k8s.io" "priorityclasses",
    PriorityLevelConfigurations = "flowcontrol.apiserver.k8s.io" "prioritylevelconfigurations",
    ResourceClaimTemplates = "resource.k8s.io" "resourceclaimtemplates",
    ResourceClaims = "resource.k8s.io" "resourceclaims",
    ResourceQuotas = "" "resourcequotas",
    RuntimeClasses = "node.k8s.io" "runtimeclasses",
    Secrets = "" "secrets",
    ServiceAccounts = "" "serviceaccounts",
    ServiceCidrs = "networking.k8s.io" "servicecidrs",
    Services = "" "services",
    StorageClasses = "storage.k8s.io" "storageclasses",
    StorageVersionMigrations = "storagemigration.k8s.io" "storageversionmigrations",
    ValidatingAdmissionPolicies = "admissionregistration.k8s.io" "validatingadmissionpolicies",
    VolumeAttributesClasses = "storage.k8s.io" "volumeattributesclasses",
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{builtin, registry::Registry};

    #[test]
    fn each_name_is_of_a_resource_that_is_served_by_default() {
        let registry = Registry::new(&builtin::served(&Default::default(), &Default::default()));
        for name in BuiltIn::ALL {
            assert!(registry.get(name.group(), "v1", name.plural()).is_some(), "{name:?}");
        }
    }
}
