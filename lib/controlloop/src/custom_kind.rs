//! Makes a struct the type of a kind that `k8s-openapi` does not have.

/// `custom_kind!(Zone, "trireme.io" / "v1alpha1" / "zones", ClusterResourceScope)`. The struct needs a field `metadata`, and has the
/// kind's name.
#[macro_export]
macro_rules! custom_kind {
    ($kind:ident, $group:literal / $version:literal / $plural:literal, $scope:ident) => {
        impl k8s_openapi::Resource for $kind {
            const API_VERSION: &'static str = concat!($group, "/", $version);
            const GROUP: &'static str = $group;
            const KIND: &'static str = stringify!($kind);
            const VERSION: &'static str = $version;
            const URL_PATH_SEGMENT: &'static str = $plural;
            type Scope = k8s_openapi::$scope;
        }

        $crate::has_metadata!($kind);
    };
}

/// `summary_of!(SecretSummary, Secret)` makes a struct that keeps a part of an object the type of the same kind.
#[macro_export]
macro_rules! summary_of {
    ($summary:ident, $kind:ty) => {
        impl k8s_openapi::Resource for $summary {
            const API_VERSION: &'static str = <$kind as k8s_openapi::Resource>::API_VERSION;
            const GROUP: &'static str = <$kind as k8s_openapi::Resource>::GROUP;
            const KIND: &'static str = <$kind as k8s_openapi::Resource>::KIND;
            const VERSION: &'static str = <$kind as k8s_openapi::Resource>::VERSION;
            const URL_PATH_SEGMENT: &'static str = <$kind as k8s_openapi::Resource>::URL_PATH_SEGMENT;
            type Scope = <$kind as k8s_openapi::Resource>::Scope;
        }

        $crate::has_metadata!($summary);
    };
}

#[doc(hidden)]
#[macro_export]
macro_rules! has_metadata {
    ($kind:ident) => {
        impl k8s_openapi::Metadata for $kind {
            type Ty = k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

            fn metadata(&self) -> &Self::Ty {
                &self.metadata
            }

            fn metadata_mut(&mut self) -> &mut Self::Ty {
                &mut self.metadata
            }
        }
    };
}
