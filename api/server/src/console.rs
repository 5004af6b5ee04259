//! What the server and the console need of each other. The server has the logins, and protects them; the console has the page and
//! its reports.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use http::Response;
use trireme_kinds::status::Status;

use crate::{
    access::{Access, authorization::Attributes},
    caller::user::UserInfo,
    objects::{Objects, cache::CachedObject},
};

#[async_trait]
pub trait Console: Send + Sync {
    /// What anybody gets for this path after `/console`.
    ///
    /// # Errors
    /// 404 for a file that the page does not have.
    fn page(&self, view: &ConsoleView, path: &str, accepts_gzip: bool) -> Result<Response<Bytes>, Status>;

    /// The JSON of `/console/api/NAME`. The server has only checked who the user is.
    async fn report(&self, view: &ConsoleView, user: &UserInfo, name: &str) -> Result<Bytes, Status>;

    /// Whether a page of this origin was served by a master of the cluster.
    fn is_master(&self, origin: &str) -> bool;
}

/// What the console may ask the server.
#[derive(Clone)]
pub struct ConsoleView {
    pub(crate) access: Arc<Access>,
    pub(crate) objects: Arc<Objects>,
}

impl ConsoleView {
    /// # Errors
    /// 403 unless the user may list the resource in the whole cluster.
    pub async fn require_list(&self, user: &UserInfo, group: &str, resource: &str) -> Result<(), Status> {
        self.require_list_in(user, group, resource, "").await
    }

    /// # Errors
    /// 403 unless the user may list the resource in this namespace.
    pub async fn require_list_in(&self, user: &UserInfo, group: &str, resource: &str, namespace: &str) -> Result<(), Status> {
        self.access.require(user, &Attributes { verb: "list", group, resource, namespace, ..Attributes::default() }).await
    }

    /// # Errors
    /// 403 unless the user may get the path.
    pub async fn require_path(&self, user: &UserInfo, path: &str) -> Result<(), Status> {
        self.access.require(user, &Attributes { verb: "get", url: Some(path), ..Attributes::default() }).await
    }

    /// The objects of a resource as this master knows them, ordered by their paths. That needs no quorum.
    pub fn cached_objects(&self, group: &str, resource: &str) -> Vec<Arc<CachedObject>> {
        let caches = self.objects.caches();
        let segment = format!("{}/{resource}", if group.is_empty() { "core" } else { group });
        let snapshot = caches.catalogue().cache_of_segment(&segment).map(|cache| cache.snapshot(caches.applied()));
        snapshot.iter().flat_map(|snapshot| snapshot.iter(None, None)).cloned().collect()
    }

    /// The URL of each OpenID Connect provider, and the client whose ID tokens are accepted.
    pub fn identity_providers(&self) -> BTreeMap<String, String> {
        self.access.config().authentication.file.as_ref().map(|file| file.get().client_ids()).unwrap_or_default()
    }
}
