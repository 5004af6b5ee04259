//! Writes that the server makes itself. They go through the same phases as those of clients.

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{registry::Part, status::Status};

use super::phases::{plan_create, plan_update};
use crate::{
    http::decode_body,
    objects::target::Current,
    write::{Modification, Plan, Write},
};

impl Write<'_> {
    /// Creates the object unless it exists.
    pub async fn create_if_missing(&self, mut object: Value) -> Result<(), Status> {
        decode_body::decode(&self.target.resource, &mut object)?;
        self.run(&mut CreateIfMissing(object)).await.map(drop)
    }

    /// Changes a part of the object. `change` is called again when somebody else was faster.
    pub async fn edit(&self, part: Part, change: &(dyn Fn(&mut Value) + Sync)) -> Result<(), Status> {
        self.run(&mut Edit { part, change }).await.map(drop)
    }
}

struct CreateIfMissing(Value);

#[async_trait]
impl Modification for CreateIfMissing {
    async fn plan(&mut self, write: &Write<'_>, current: Option<&Current>) -> Result<Plan, Status> {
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
    async fn plan(&mut self, write: &Write<'_>, current: Option<&Current>) -> Result<Plan, Status> {
        let current = current.ok_or_else(|| write.target.not_found())?;
        let mut object = current.value.clone();
        (self.change)(&mut object);
        decode_body::decode(&write.target.resource, &mut object)?;
        plan_update(write, object, current, self.part).await
    }
}
