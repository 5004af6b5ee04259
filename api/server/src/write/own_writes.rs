//! Writes that the server makes itself. They go through the same phases as the writes of clients.

use async_trait::async_trait;
use serde_json::{Value, json};
use trireme_kinds::{names::BuiltIn, registry::Part, status::Status};

use super::phases::{plan_create, plan_update};
use crate::{
    caller::context::{Origin, RequestContext},
    http::{decode_body, request::Persistence},
    objects::target::{Current, WriteTarget},
    write::{Modification, Plan, PlanError, Write},
};

impl Write<'_> {
    /// Creates the object unless it exists.
    pub async fn create_if_missing(&self, mut object: Value) -> Result<(), Status> {
        decode_body::decode(&self.target.resource, &mut object)?;
        self.run(&mut CreateIfMissing(object)).await.map(drop)
    }

    /// Creates the namespace of the target unless it exists (Kubernetes' NamespaceAutoProvision admission plugin).
    pub(super) async fn provision_namespace(&self) -> Result<(), Status> {
        let objects = self.objects();
        let (Some(name), Some(resource)) = (self.target.namespace.clone(), objects.resource(BuiltIn::Namespaces)) else {
            return Ok(());
        };
        if self.persistence == Persistence::DryRun || objects.cached(BuiltIn::Namespaces, &name).is_some() {
            return Ok(());
        }
        let context = RequestContext { origin: Origin::InternalLoop, ..RequestContext::master("system:apiserver") };
        let namespace = json!({ "metadata": { "name": name } });
        let write = Write::own(self.writer, &context, WriteTarget { resource: resource.clone(), namespace: None, name });
        write.create_if_missing(namespace).await.map_err(|status| self.target.forbidden(&status.message))?;
        objects.catch_up().await
    }

    /// Changes a part of the object. `change` is called again when somebody else was faster.
    pub async fn edit(&self, part: Part, change: &(dyn Fn(&mut Value) + Sync)) -> Result<(), Status> {
        self.run(&mut Edit { part, change }).await.map(drop)
    }
}

struct CreateIfMissing(Value);

#[async_trait]
impl Modification for CreateIfMissing {
    async fn plan(&mut self, write: &Write<'_>, current: Option<&Current>) -> Result<Plan, PlanError> {
        match current {
            Some(current) => Ok(Plan::put(current.value.clone())),
            None => plan_create(write, self.0.clone()).await,
        }
    }
}

struct Edit<'a> {
    part: Part,
    change: &'a (dyn Fn(&mut Value) + Sync),
}

#[async_trait]
impl Modification for Edit<'_> {
    async fn plan(&mut self, write: &Write<'_>, current: Option<&Current>) -> Result<Plan, PlanError> {
        let current = current.ok_or_else(|| write.target.not_found())?;
        let mut object = current.value.clone();
        (self.change)(&mut object);
        decode_body::decode(&write.target.resource, &mut object)?;
        plan_update(write, object, current, self.part).await
    }
}
