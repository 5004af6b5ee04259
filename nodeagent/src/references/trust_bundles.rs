//! Fetches the CA certificates that a `clusterTrustBundle` projection selects (KEP-3257).

use std::collections::BTreeSet;

use k8s_openapi::api::{certificates::v1beta1, core::v1::ClusterTrustBundleProjection};
use kube::{
    Api, Client,
    api::ListParams,
    core::{ApiResource, NotUsed, Object},
};
use serde_json::json;
use trireme_primitives::selector::LabelSelector;
use trireme_x509::pem;

type Bundle = Object<v1beta1::ClusterTrustBundleSpec, NotUsed>;

/// Why a projection has no content.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TrustBundleError {
    /// The request failed, so it is unknown which bundles exist.
    #[error("failed to get ClusterTrustBundles: {message}")]
    Api { message: String },
    #[error("while getting ClusterTrustBundle: clustertrustbundle.certificates.k8s.io {name:?} not found")]
    NotFound { name: String },
    #[error("combination of signerName and labelSelector matched zero ClusterTrustBundles")]
    NoMatch,
}

impl From<kube::Error> for TrustBundleError {
    fn from(error: kube::Error) -> Self {
        Self::Api { message: error.to_string() }
    }
}

/// k8s-openapi has only the beta version of these kinds, whose fields are the same.
pub fn stable_version<Kind: kube::Resource<DynamicType = ()>>() -> ApiResource {
    ApiResource { version: "v1".to_owned(), api_version: "certificates.k8s.io/v1".to_owned(), ..ApiResource::erase::<Kind>(&()) }
}

/// Returns the content of the projection's file, in PEM.
///
/// # Errors
/// If the API server does not return the bundles, or if a projection that is not optional selects none.
pub async fn fetch(client: &Client, source: &ClusterTrustBundleProjection) -> Result<String, TrustBundleError> {
    let api: Api<Bundle> = Api::all_with(client.clone(), &stable_version::<v1beta1::ClusterTrustBundle>());
    let selector = source.label_selector.as_ref().and_then(|selector| LabelSelector::from_json(&json!(selector)).ok());
    let bundles = match (&source.name, &source.signer_name, selector) {
        (Some(name), ..) => Vec::from_iter(api.get_opt(name).await?),
        (None, Some(signer), Some(selector)) => {
            let selection = ListParams::default().fields(&format!("spec.signerName={signer}")).labels(&selector.to_string());
            api.list(&selection).await?.items
        }
        // Without a selector, no bundle is selected.
        _ => Vec::new(),
    };
    if bundles.is_empty() && source.optional != Some(true) {
        return Err(match &source.name {
            Some(name) => TrustBundleError::NotFound { name: name.clone() },
            None => TrustBundleError::NoMatch,
        });
    }
    // Sorted, so that the file changes only when the set of certificates does.
    let certificates: BTreeSet<_> = bundles.iter().flat_map(|bundle| pem::certificates(&bundle.spec.trust_bundle)).collect();
    Ok(certificates.iter().map(|der| pem::encode(pem::CERTIFICATE, der)).collect())
}
