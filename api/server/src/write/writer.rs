//! What the writes of one server share.

use std::sync::Arc;

use trireme_kinds::status::Status;
use trireme_schema::json::Json;
use trireme_storage::model::KeyValue;

use super::queues::WriteQueues;
use crate::{
    access::Access,
    admission::Admission,
    conversion::{Conversions, Converter},
    objects::{
        Objects, form, keys,
        target::{Current, WriteTarget},
    },
};

pub struct Writer {
    pub(super) objects: Arc<Objects>,
    pub(super) access: Arc<Access>,
    pub(super) conversions: Arc<Conversions>,
    pub(super) admission: Admission,
    /// By the key of the object.
    pub(super) write_queues: WriteQueues,
    /// By namespace.
    pub(super) quota_queues: WriteQueues,
}

impl Writer {
    pub fn new(objects: Arc<Objects>, access: Arc<Access>, conversions: Arc<Conversions>, admission: Admission) -> Self {
        Self {
            objects,
            access,
            conversions,
            admission,
            write_queues: WriteQueues::default(),
            quota_queues: WriteQueues::default(),
        }
    }

    pub fn admission(&self) -> &Admission {
        &self.admission
    }

    /// As [`Objects::read_local`], in the version of the target.
    pub(super) async fn read_local(&self, target: &WriteTarget) -> Result<Option<Current>, Status> {
        self.decode(target, self.objects.read_local(target).await?).await
    }

    /// As [`Objects::read_linearizable`], in the version of the target.
    pub async fn read_linearizable(&self, target: &WriteTarget) -> Result<Option<Current>, Status> {
        self.decode(target, self.objects.read_linearizable(target).await?).await
    }

    pub(super) async fn decode(&self, target: &WriteTarget, found: Option<KeyValue>) -> Result<Option<Current>, Status> {
        let Some(KeyValue { value: stored, mod_revision: revision, .. }) = found else { return Ok(None) };
        let resource = &target.resource;
        let mut value = if let Some(converter) = Converter::for_resource(&self.conversions, resource) {
            let cache = self.objects.cache(resource)?;
            let path = keys::object_path(target.namespace.as_deref(), &target.name);
            let cached = if cache.is_stale() { None } else { cache.object(&path).filter(|cached| cached.revision == revision) };
            let object = cached.or_else(|| cache.parse(&path, &stored, revision));
            let mut object = object.ok_or_else(|| Status::internal("the stored object cannot be decoded"))?;
            Box::pin(converter.replace(vec![&mut object])).await?;
            object.value()
        } else {
            // Also within one version: an object from before a change of its type or defaults would look changed in every update.
            form::convert(resource, form::parse(&stored)?, &resource.api_version)?
        };
        value.set("metadata.resourceVersion", revision.to_string());
        Ok(Some(Current { value, revision, stored }))
    }
}
