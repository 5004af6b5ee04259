//! The kinds of the Gateway API, with their specs as JSON. The CRDs that the user has applied validate them.

use std::fmt::Debug;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde_json::Value;
use trireme_controlloop::{ObjectKey, custom_kind, meta};

use crate::subject::Subject;

pub const GROUP: &str = "gateway.networking.k8s.io";

/// An object of any of these kinds.
pub trait Object: Debug + Send + Sync {
    fn kind(&self) -> &'static str;
    fn subject(&self) -> Subject;
    fn meta(&self) -> &ObjectMeta;
    fn spec(&self) -> &Value;
    fn status(&self) -> &Value;

    fn namespace(&self) -> &str {
        meta::namespace(self.meta())
    }

    fn key(&self) -> ObjectKey {
        ObjectKey::new(self.namespace(), meta::name(self.meta()))
    }
}

macro_rules! kind {
    ($kind:ident, $version:literal / $plural:literal, $scope:ident) => {
        #[derive(Clone, Debug, Default, Deserialize)]
        #[serde(default)]
        pub struct $kind {
            metadata: ObjectMeta,
            spec: Value,
            status: Value,
        }

        custom_kind!($kind, "gateway.networking.k8s.io" / $version / $plural, $scope);

        impl Object for $kind {
            fn kind(&self) -> &'static str {
                stringify!($kind)
            }

            fn subject(&self) -> Subject {
                Subject::of::<Self>(&self.metadata)
            }

            fn meta(&self) -> &ObjectMeta {
                &self.metadata
            }

            fn spec(&self) -> &Value {
                &self.spec
            }

            fn status(&self) -> &Value {
                &self.status
            }
        }
    };
}

kind!(GatewayClass, "v1" / "gatewayclasses", ClusterResourceScope);
kind!(Gateway, "v1" / "gateways", NamespaceResourceScope);
kind!(HTTPRoute, "v1" / "httproutes", NamespaceResourceScope);
kind!(GRPCRoute, "v1" / "grpcroutes", NamespaceResourceScope);
kind!(TLSRoute, "v1" / "tlsroutes", NamespaceResourceScope);
kind!(TCPRoute, "v1" / "tcproutes", NamespaceResourceScope);
kind!(BackendTLSPolicy, "v1" / "backendtlspolicies", NamespaceResourceScope);
// Older CRDs have only this version.
kind!(ReferenceGrant, "v1beta1" / "referencegrants", NamespaceResourceScope);

/// The versions in the experimental channel of older releases, for the kinds whose fields have stayed the same since.
pub mod older {
    use super::*;

    kind!(TLSRoute, "v1alpha2" / "tlsroutes", NamespaceResourceScope);
    kind!(TCPRoute, "v1alpha2" / "tcproutes", NamespaceResourceScope);
    kind!(BackendTLSPolicy, "v1alpha3" / "backendtlspolicies", NamespaceResourceScope);
}

/// The group, the kind and the key in a reference to another object.
#[derive(Debug)]
pub struct Reference<'a> {
    pub group: &'a str,
    pub kind: &'a str,
    pub key: ObjectKey,
}

impl<'a> Reference<'a> {
    /// `default` is the group and the kind of a reference without them.
    pub fn new(reference: &'a Value, default: (&'a str, &'a str), own_namespace: &str) -> Self {
        Reference {
            group: reference["group"].as_str().unwrap_or(default.0),
            kind: reference["kind"].as_str().unwrap_or(default.1),
            key: ObjectKey::new(
                reference["namespace"].as_str().unwrap_or(own_namespace),
                reference["name"].as_str().unwrap_or_default(),
            ),
        }
    }

    pub fn is(&self, (group, kind): (&str, &str)) -> bool {
        self.group == group && self.kind == kind
    }
}

pub const GATEWAY: (&str, &str) = (GROUP, "Gateway");
pub const SERVICE: (&str, &str) = ("", "Service");
pub const SECRET: (&str, &str) = ("", "Secret");
pub const CONFIG_MAP: (&str, &str) = ("", "ConfigMap");
