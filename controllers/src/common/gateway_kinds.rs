//! Follows the objects of the Gateway API, whose kinds exist only after the user has applied their CRDs.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::{BoxFuture, join_all};
use k8s_openapi::{
    apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition,
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::time::timeout;
use trireme_controlloop::{
    ControllerError, Informer, Informers, ObjectKey,
    informer::Watched,
    meta::{annotation, name},
    summary_of,
};
use trireme_gateway_rules::kinds::{
    BackendTLSPolicy, GROUP, GRPCRoute, Gateway, GatewayClass, HTTPRoute, Object, ReferenceGrant, TCPRoute, TLSRoute, older,
};

const BUNDLE_VERSION: &str = "gateway.networking.k8s.io/bundle-version";
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether a CRD serves a version. Its schemas are not decoded.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "CrdProjection")]
pub struct CrdSummary {
    metadata: ObjectMeta,
    bundle_version: String,
    served_versions: Vec<String>,
}

summary_of!(CrdSummary, CustomResourceDefinition);

#[derive(Default, Deserialize)]
#[serde(default)]
struct CrdProjection {
    metadata: ObjectMeta,
    spec: CrdProjectionSpec,
    status: serde_json::Value,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct CrdProjectionSpec {
    versions: Vec<CrdProjectionVersion>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct CrdProjectionVersion {
    name: String,
    served: bool,
}

impl From<CrdProjection> for CrdSummary {
    fn from(CrdProjection { metadata, spec, status }: CrdProjection) -> Self {
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        let is_established = conditions.any(|condition| condition["type"] == "Established" && condition["status"] == "True");
        let served = spec.versions.into_iter().filter(|version| version.served && is_established);
        CrdSummary {
            bundle_version: annotation(&metadata, BUNDLE_VERSION).unwrap_or_default().to_owned(),
            metadata: ObjectMeta { annotations: None, ..metadata },
            served_versions: served.map(|version| version.name).collect(),
        }
    }
}

trait Followed: Send + Sync {
    fn objects(&self) -> Vec<Arc<dyn Object>>;
    fn synced(&self) -> BoxFuture<'_, ()>;
}

impl<K: Watched + Object> Followed for Informer<K> {
    fn objects(&self) -> Vec<Arc<dyn Object>> {
        self.list().into_iter().map(|object| object as Arc<dyn Object>).collect()
    }

    fn synced(&self) -> BoxFuture<'_, ()> {
        Box::pin(Informer::synced(self))
    }
}

pub struct GatewayKinds {
    informers: Informers,
    pub crds: Arc<Informer<CrdSummary>>,
    followed: Mutex<BTreeMap<String, Arc<dyn Followed>>>,
    on_change: Arc<dyn Fn() + Send + Sync>,
}

impl GatewayKinds {
    /// Calls `on_change` when one of the CRDs or of their objects changes.
    pub fn new(informers: &Informers, on_change: impl Fn() + Send + Sync + 'static) -> GatewayKinds {
        let on_change: Arc<dyn Fn() + Send + Sync> = Arc::new(on_change);
        let crds: Arc<Informer<CrdSummary>> = informers.get();
        let notify = on_change.clone();
        crds.on_later_change(move |change| {
            if name(&change.object().metadata).ends_with(GROUP) {
                notify();
            }
        });
        GatewayKinds { informers: informers.clone(), crds, followed: Mutex::default(), on_change }
    }

    /// The version of the CRDs, if the API serves GatewayClasses.
    pub fn bundle_version(&self) -> Option<String> {
        self.crd::<GatewayClass>().map(|crd| crd.bundle_version.clone())
    }

    /// The objects of all kinds that the API serves.
    pub async fn objects(&self) -> Result<Vec<Arc<dyn Object>>, ControllerError> {
        let kinds = [
            self.follow::<GatewayClass>(),
            self.follow::<Gateway>(),
            self.follow::<HTTPRoute>(),
            self.follow::<GRPCRoute>(),
            self.follow::<TLSRoute>().or_else(|| self.follow::<older::TLSRoute>()),
            self.follow::<TCPRoute>().or_else(|| self.follow::<older::TCPRoute>()),
            self.follow::<ReferenceGrant>(),
            self.follow::<BackendTLSPolicy>().or_else(|| self.follow::<older::BackendTLSPolicy>()),
        ];
        // With a part of them, routes that work would be taken away.
        let listed = timeout(SYNC_TIMEOUT, join_all(kinds.iter().flatten().map(|kind| kind.synced()))).await;
        listed.map_err(|_| ControllerError::NotReady("the objects of the Gateway API cannot be listed".to_owned()))?;
        Ok(kinds.iter().flatten().flat_map(|kind| kind.objects()).collect())
    }

    fn crd<K: Watched>(&self) -> Option<Arc<CrdSummary>> {
        let crd = self.crds.get(&ObjectKey::new("", format!("{}.{GROUP}", K::plural(&()))));
        crd.filter(|crd| crd.served_versions.iter().any(|version| *version == K::version(&())))
    }

    fn follow<K: Watched + Object>(&self) -> Option<Arc<dyn Followed>> {
        let crd = self.crd::<K>()?;
        let start = || {
            let informer: Arc<Informer<K>> = self.informers.get();
            let notify = self.on_change.clone();
            informer.on_later_change(move |_| notify());
            informer as Arc<dyn Followed>
        };
        Some(self.followed.lock().entry(format!("{}/{}", name(&crd.metadata), K::version(&()))).or_insert_with(start).clone())
    }
}
