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

/// k8s-openapi has only the beta version of these kinds, whose fields are the same.
pub fn stable_version<Kind: kube::Resource<DynamicType = ()>>() -> ApiResource {
    ApiResource { version: "v1".to_owned(), api_version: "certificates.k8s.io/v1".to_owned(), ..ApiResource::erase::<Kind>(&()) }
}

/// The content of the file, or why the projection has none.
///
/// # Errors
/// If the API server has not responded with the bundles.
pub async fn fetch(client: &Client, source: &ClusterTrustBundleProjection) -> kube::Result<Result<String, String>> {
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
        return Ok(Err(match &source.name {
            Some(name) => format!("while getting ClusterTrustBundle: clustertrustbundle.certificates.k8s.io {name:?} not found"),
            None => "combination of signerName and labelSelector matched zero ClusterTrustBundles".to_owned(),
        }));
    }
    // Sorted, so that the file changes only when the set of certificates does.
    let certificates: BTreeSet<_> = bundles.iter().flat_map(|bundle| pem::certificates(&bundle.spec.trust_bundle)).collect();
    Ok(Ok(certificates.iter().map(|der| pem::encode(pem::CERTIFICATE, der)).collect()))
}
