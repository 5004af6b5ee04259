//! The texts that `kubectl explain` shows. They come from the schemas of the `k8s-openapi` crate.

use std::borrow::Cow;

use k8s_openapi::apimachinery::pkg::runtime::RawExtension;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::Value;

/// A type that paths refer to. Generating its schema also generates the schemas of the types in it.
struct Root {
    name: fn() -> Cow<'static, str>,
    generate: fn(&mut SchemaGenerator) -> Schema,
}

macro_rules! roots {
    ($($($module:ident)::+ => $($root:ty),+;)+) => {
        &[$({
            use k8s_openapi::$($module)::+::*;
            &[$(Root { name: <$root>::schema_name, generate: SchemaGenerator::subschema_for::<$root> }),+]
        }),+]
    };
}

const ROOTS: &[&[Root]] = roots! {
    api::admissionregistration::v1 => MatchCondition, MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding,
        MutatingWebhookConfiguration, ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding,
        ValidatingWebhookConfiguration;
    api::admissionregistration::v1alpha1 => MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding;
    api::admissionregistration::v1beta1 => MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding;
    api::apiserverinternal::v1alpha1 => StorageVersion;
    api::apps::v1 => ControllerRevision, DaemonSet, Deployment, ReplicaSet, StatefulSet;
    api::authentication::v1 => SelfSubjectReview, TokenRequest, TokenReview;
    api::authorization::v1 => LocalSubjectAccessReview, SelfSubjectAccessReview, SelfSubjectRulesReview, SubjectAccessReview;
    api::autoscaling::v1 => HorizontalPodAutoscaler, Scale;
    api::autoscaling::v2 => HorizontalPodAutoscaler;
    api::batch::v1 => CronJob, Job;
    api::certificates::v1 => CertificateSigningRequest;
    api::certificates::v1alpha1 => ClusterTrustBundle;
    api::certificates::v1beta1 => ClusterTrustBundle, PodCertificateRequest;
    api::coordination::v1 => Lease;
    api::coordination::v1alpha2 => LeaseCandidate;
    api::coordination::v1beta1 => LeaseCandidate;
    api::core::v1 => Binding, ComponentStatus, ConfigMap, Endpoints, Event, LimitRange, Namespace, Node, PersistentVolumeClaim,
        PersistentVolume, Pod, PodTemplate, ReplicationController, ResourceQuota, Secret, ServiceAccount, Service;
    api::discovery::v1 => EndpointSlice;
    api::events::v1 => Event;
    api::flowcontrol::v1 => FlowSchema, PriorityLevelConfiguration;
    api::networking::v1 => IngressClass, Ingress, IPAddress, NetworkPolicy, ServiceCIDR;
    api::networking::v1beta1 => IPAddress, ServiceCIDR;
    api::node::v1 => RuntimeClass;
    api::policy::v1 => PodDisruptionBudget, Eviction;
    api::rbac::v1 => ClusterRoleBinding, ClusterRole, RoleBinding, Role;
    api::resource::v1 => DeviceClass, ResourceClaim, ResourceClaimTemplate, ResourceSlice;
    api::resource::v1alpha3 => DeviceTaintRule, ResourcePoolStatusRequest;
    api::resource::v1beta1 => DeviceClass, ResourceClaim, ResourceClaimTemplate, ResourceSlice;
    api::resource::v1beta2 => DeviceClass, DeviceTaintRule, ResourceClaim, ResourceClaimTemplate, ResourceSlice;
    api::scheduling::v1 => PriorityClass;
    api::scheduling::v1alpha2 => PodGroup, Workload;
    api::storage::v1 => CSIDriver, CSINode, CSIStorageCapacity, StorageClass, VolumeAttachment, VolumeAttributesClass;
    api::storage::v1beta1 => VolumeAttributesClass;
    api::storagemigration::v1beta1 => StorageVersionMigration;
    apiextensions_apiserver::pkg::apis::apiextensions::v1 => CustomResourceDefinition;
    apimachinery::pkg::apis::meta::v1 => APIGroup, APIGroupList, APIResourceList, APIVersions, DeleteOptions, ListMeta,
        ObjectMeta, Patch, Status, WatchEvent<RawExtension>;
    apimachinery::pkg::runtime => RawExtension;
    apimachinery::pkg::version => Info;
    kube_aggregator::pkg::apis::apiregistration::v1 => APIService;
};

#[derive(Default)]
pub struct Descriptions(SchemaGenerator);

impl Descriptions {
    /// The schema with this name, or null. Ask for a kind before the types in it.
    pub fn of(&mut self, name: &str) -> &Value {
        let stable_in_1_37 = [".v1.ClusterTrustBundle", ".v1.PodCertificateRequest", ".v1.StorageVersionMigration"];
        // k8s-openapi knows only the beta version of these, which has the same fields.
        let has_only_beta = !name.contains(".core.") && stable_in_1_37.iter().any(|kind| name.contains(kind));
        let name = if has_only_beta { &name.replace(".v1.", ".v1beta1.") } else { name };
        if let Some(root) = ROOTS.iter().copied().flatten().find(|root| (root.name)() == name) {
            (root.generate)(&mut self.0);
        }
        self.0.definitions().get(name).unwrap_or(&Value::Null)
    }
}
