//! What an admission plug-in gets, and what it can do.

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    registry::{Part, Resource},
    status::Status,
};

use super::{dynamic::Request, plan_error::PlanError};
use crate::{
    caller::context::RequestContext,
    objects::{
        Objects,
        target::{TransactionExtras, WriteTarget},
    },
};

/// Who writes which object. A plug-in that needs more than this gets it when it is made.
pub struct WriteRequest<'a> {
    pub objects: &'a Objects,
    pub context: &'a RequestContext,
    pub target: &'a WriteTarget,
    /// The name by which the request was authorized. A POST has none.
    pub name_in_path: &'a str,
    pub is_dry_run: bool,
    /// Whether the request was authorized with the verb `patch`.
    pub is_patch: bool,
}

/// An object on its way through the phases of a write, in the version that the client uses.
pub struct Draft<'a> {
    pub object: Value,
    /// `None` for a new object.
    pub old: Option<&'a Value>,
    pub part: Part,
    pub extras: TransactionExtras,
    pub warnings: Vec<String>,
    /// Whether the client has left the name of a new object to the server.
    pub has_generated_name: bool,
    /// `None` if webhooks and policies do not see this object.
    pub dynamic_request: Option<Request<'a>>,
}

impl<'a> Draft<'a> {
    pub fn new(object: Value, old: Option<&'a Value>, part: Part) -> Self {
        Self {
            object,
            old,
            part,
            extras: TransactionExtras::default(),
            warnings: Vec::new(),
            has_generated_name: false,
            dynamic_request: None,
        }
    }
}

/// A plug-in may read the caches, although they can be behind: before a write is refused, it is planned again with caches that
/// are up to date. The same happens when a comparison in its extras fails.
#[async_trait]
pub trait Plugin: Send + Sync {
    fn handles(&self, resource: &Resource) -> bool;

    /// Checks the object as a node has sent it.
    async fn check_sent(&self, _write: &WriteRequest<'_>, _draft: &Draft<'_>) -> Result<(), Status> {
        Ok(())
    }

    /// Changes an object that is not validated yet. It must stay normalized, and have all its defaults. It is called again if a
    /// webhook or a policy changes the object.
    async fn mutate(&self, _write: &WriteRequest<'_>, _draft: &mut Draft<'_>) -> Result<(), Status> {
        Ok(())
    }

    /// Checks the object after all mutations, before it is validated.
    async fn check_mutated(&self, _write: &WriteRequest<'_>, _draft: &Draft<'_>) -> Result<(), Status> {
        Ok(())
    }

    /// Gives a valid object values that no other object may have.
    async fn allocate(&self, _write: &WriteRequest<'_>, _draft: &mut Draft<'_>) -> Result<(), Status> {
        Ok(())
    }

    /// Checks the final object.
    async fn validate(&self, _write: &WriteRequest<'_>, _draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        Ok(TransactionExtras::default())
    }

    /// Replaces [`Plugin::validate`] in a plug-in that also warns, or that calls admission webhooks. It must not change the
    /// object.
    async fn review(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), PlanError> {
        let extras = self.validate(write, draft).await?;
        draft.extras.extend(extras);
        Ok(())
    }

    fn check_delete(&self, _write: &WriteRequest<'_>) -> Result<(), Status> {
        Ok(())
    }

    /// What else happens in the transaction that removes an object.
    async fn release(&self, _write: &WriteRequest<'_>, _object: &Value) -> Result<TransactionExtras, Status> {
        Ok(TransactionExtras::default())
    }
}
