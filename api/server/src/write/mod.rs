//! Every write of an object: read it, plan the change, and write it if nobody else has changed it in the meantime.

mod dynamic_admission;
mod locks;
pub mod loop_permissions;
pub mod managed_fields;
mod node_scope;
pub mod own_writes;
pub mod phases;
mod plan;
mod queues;
mod quota_lock;
pub mod revisions;
mod size_limit;
mod writer;

use async_trait::async_trait;
use bytes::Bytes;
use trireme_kinds::{registry::Resource, status::Status};
use trireme_schema::{json::Json, managed::MANAGED_FIELDS, parse::is_nested_within_limits};
use trireme_storage::{
    model::{Compare, Operation, OperationResult, Revision, Transaction, TransactionResult},
    planted_bug,
};

use self::locks::{Waited, WriteLocks};
pub use self::{
    plan::{Plan, PlannedChange, WriteKind},
    writer::Writer,
};
pub use crate::admission::PlanError;
use crate::{
    access::Access,
    admission::{Admission, WriteRequest, dynamic::WebhookResults},
    caller::context::RequestContext,
    conversion::Converter,
    http::{
        request::{ApiRequest, Persistence},
        response::ApiResponse,
    },
    objects::{
        Objects, form,
        form::{Format, locally_converted_version, other_stored_version, to_stored},
        store_error::status_of,
        stored_json::with_revision,
        target::{Current, TransactionExtras, WriteTarget},
    },
};

/// The field manager of the server's own writes.
const OWN_MANAGER: &str = "kube-apiserver";

/// The largest object. Each master and each control loop parses an object at every change. etcd's own limit is 1.5 MiB, but of
/// protobuf, which is shorter than JSON.
pub const OBJECT_LIMIT_BYTES: usize = 2 * 1024 * 1024;
/// A node agent must leave room, or it could keep others from adding a taint to its Node.
const NODE_OBJECT_LIMIT_BYTES: usize = OBJECT_LIMIT_BYTES - 64 * 1024;

/// Plans a write from the current object. It is called again when the object has changed before it could be written.
#[async_trait]
pub trait Modification: Send {
    /// Plans the write. `current` is `None` when the object does not exist.
    ///
    /// # Errors
    /// Usually the refusal for the client. If `current` may have been stale, the server first plans again from a linearizable
    /// read.
    async fn plan(&mut self, write: &Write<'_>, current: Option<&Current>) -> Result<Plan, PlanError>;

    fn kind(&self) -> WriteKind {
        WriteKind::Write
    }
}

/// Who writes which object.
#[derive(Clone)]
pub struct Write<'a> {
    pub writer: &'a Writer,
    pub context: &'a RequestContext,
    /// The name under which the writer owns fields.
    pub manager: &'a str,
    pub target: WriteTarget,
    /// The name by which the request was authorized. A POST has none.
    pub name_in_path: &'a str,
    pub persistence: Persistence,
    /// `None` for a write of the server itself, or of one of its loops.
    pub api_request: Option<&'a ApiRequest>,
    /// Set in the write that [`Modification::plan`] gets.
    pub webhook_results: Option<&'a WebhookResults>,
}

pub struct WriteOutcome {
    pub effect: Effect,
    /// The object in the version of the target.
    pub json: Bytes,
    pub warnings: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Created,
    Updated,
    Removed,
}

impl WriteOutcome {
    pub fn into_response(self, request: &mut ApiRequest) -> ApiResponse {
        request.warnings.extend(self.warnings);
        ApiResponse::object(if self.effect == Effect::Created { 201 } else { 200 }, &request.resource, self.json)
    }
}

impl<'a> Write<'a> {
    /// The write of a request to the object in its path.
    ///
    /// # Errors
    /// 422 for invalid options.
    pub fn for_request(writer: &'a Writer, request: &'a ApiRequest) -> Result<Self, Status> {
        let name_in_path = request.name.as_deref().unwrap_or_default();
        let target = WriteTarget {
            resource: request.resource.clone(),
            namespace: request.namespace.clone(),
            name: name_in_path.to_owned(),
        };
        let manager = request.field_manager()?;
        let own = Self::own(writer, &request.context, target);
        Ok(Self { manager, name_in_path, persistence: request.persistence()?, api_request: Some(request), ..own })
    }

    /// A write of the server itself.
    pub fn own(writer: &'a Writer, context: &'a RequestContext, target: WriteTarget) -> Self {
        Self {
            writer,
            context,
            manager: OWN_MANAGER,
            target,
            name_in_path: "",
            persistence: Persistence::Stored,
            api_request: None,
            webhook_results: None,
        }
    }

    pub fn objects(&self) -> &'a Objects {
        &self.writer.objects
    }

    pub fn admission(&self) -> &'a Admission {
        &self.writer.admission
    }

    /// What admission sees of this write.
    pub fn request(&self) -> WriteRequest<'_> {
        let Self { context, target, name_in_path, .. } = self;
        WriteRequest {
            objects: self.objects(),
            context,
            target,
            name_in_path,
            is_dry_run: self.persistence == Persistence::DryRun,
            is_patch: self.api_request.is_some_and(|request| request.options_kind == "PatchOptions"),
        }
    }

    pub fn access(&self) -> &'a Access {
        &self.writer.access
    }

    pub fn converter(&self) -> Option<Converter<'_>> {
        Converter::for_resource(&self.writer.conversions, &self.target.resource)
    }

    /// Writes one object, with optimistic concurrency.
    ///
    /// It reads the object, lets `modification` plan the change (which includes admission), and sends a transaction that succeeds
    /// only if the object still has the revision that was read. If another write came first, it plans again from the newer
    /// object, for as long as the caller waits. If a mutating webhook renames a new object, it starts over under that name.
    ///
    /// A write that is acknowledged was planned from the very revision that it replaces. The first read is local and may be
    /// stale, which the transaction finds out. A refusal, a dry run and a write that changes nothing send no transaction, so they
    /// are planned from a linearizable read before they are reported.
    ///
    /// Webhooks are slow, so a plan may call them only if it holds no lock and cannot be based on a stale object. Any other plan
    /// that reaches a webhook ends with [`PlanError::NeedsWebhook`], and is repeated from a linearizable read without locks.
    ///
    /// [`Modification::plan`] may be called several times, so it must not have effects of its own.
    ///
    /// # Errors
    /// The plan's refusal, or the store's error. After an error of the store, the write may still have taken effect.
    pub async fn run(&self, modification: &mut dyn Modification) -> Result<WriteOutcome, Status> {
        let results = WebhookResults::default();
        let mut write = Write { webhook_results: Some(&results), ..self.clone() };
        loop {
            match write.run_under_name(modification, &results).await? {
                RunEnd::Done(outcome) => return Ok(outcome),
                RunEnd::Renamed(name) => write.target.name = name,
            }
        }
    }

    /// The loop of [`Self::run`] for one name of the object.
    async fn run_under_name(&self, modification: &mut dyn Modification, results: &WebhookResults) -> Result<RunEnd, Status> {
        let Self { writer, target, .. } = self;
        let objects = self.objects();
        let key = target.key();
        let is_dry_run = self.persistence == Persistence::DryRun;
        // With a conversion webhook every plan is slow, so the write plans as rarely as possible, and takes no locks.
        let has_converter = self.converter().is_some();
        let mut locks = if has_converter { WriteLocks::never() } else { WriteLocks::default() };
        let mut basis = if is_dry_run || has_converter { self.read_linearizable().await? } else { self.read_local().await? };
        loop {
            let seen = basis.current.as_ref().map_or(Revision::default(), |current| current.revision);
            // A create has no oldObject that could be stale, so it may call webhooks without a linearizable read.
            let is_post = self.name_in_path.is_empty() && basis.current.is_none() && self.api_request.is_some();
            let may_call_webhooks = (basis.is_linearizable || is_post) && !locks.is_holding();
            results.begin_plan(seen, may_call_webhooks);
            let planned = self.plan(basis.current.as_ref(), modification).await;
            let mut planned = match planned {
                Ok(EncodedPlan { is_unchanged: true, .. }) | Err(PlanError::Refused(_)) if !basis.is_linearizable => {
                    // No transaction would reveal that this result comes from a stale object.
                    basis = self.read_linearizable().await?;
                    continue;
                }
                Ok(planned) => planned,
                Err(PlanError::Refused(status)) => return Err(status),
                Err(PlanError::NeedsWebhook) => {
                    locks.release_for_webhook();
                    basis = self.read_linearizable().await?;
                    continue;
                }
                Err(PlanError::Renamed(name)) => return Ok(RunEnd::Renamed(name)),
            };
            // Users finish the rotation of an encryption key by writing each object back unchanged.
            if planned.is_unchanged && objects.encrypted().has_old_key(&key).await.map_err(|error| status_of(&error))? {
                planned.is_unchanged = false;
            }
            if planned.is_unchanged || is_dry_run {
                return planned.into_outcome(&target.resource, seen).map(RunEnd::Done);
            }
            if locks.lock_quota(writer, target, &planned.extras).await == Waited::Yes {
                basis.current = writer.read_local(target).await?;
                continue;
            }
            // Freeing the old object is cheaper now, while it is still in the CPU cache.
            drop(basis);
            let mut transaction = planned.transaction(&key, seen, self.context);
            transaction.success = revisions::one_revision_per_object(objects.caches(), transaction.success);
            // On a master, this is an `EncryptedStore` around the `Consensus` of the crate `trireme-consensus`.
            let store = objects.store();
            let writing = if planned.is_exempt_from_limit {
                store.transact_exempt_from_limit(transaction)
            } else {
                store.transact(transaction)
            };
            let result = writing.await.map_err(|error| status_of(&error))?;
            if result.succeeded {
                locks.release().await;
                return planned.into_outcome(&target.resource, result.revision).map(RunEnd::Done);
            }
            basis = self.after_conflict(result).await?;
            if locks.lock_if_contended(writer, &key).await == Waited::Yes {
                basis = self.read_local().await?;
            }
        }
    }

    async fn read_local(&self) -> Result<Basis, Status> {
        Ok(Basis { current: self.writer.read_local(&self.target).await?, is_linearizable: false })
    }

    async fn read_linearizable(&self) -> Result<Basis, Status> {
        Ok(Basis { current: self.writer.read_linearizable(&self.target).await?, is_linearizable: true })
    }

    /// The basis for the next plan. A transaction whose comparison fails reads the object instead, and that read is linearizable.
    async fn after_conflict(&self, result: TransactionResult) -> Result<Basis, Status> {
        let current = match result.responses.into_iter().next() {
            Some(OperationResult::Range(range)) => self.writer.decode(&self.target, range.key_values.into_iter().next()).await?,
            _ => self.writer.read_linearizable(&self.target).await?,
        };
        // The next plan may read the caches, so they must have the change that made the comparison fail.
        let _ = self.objects().caches().wait_for(result.revision).await;
        Ok(Basis { current, is_linearizable: true })
    }

    /// Plans the write, and checks that the caller may do it.
    async fn plan(&self, current: Option<&Current>, modification: &mut dyn Modification) -> Result<EncodedPlan, PlanError> {
        node_scope::check(&self.context.user, &self.target, current, modification.kind())?;
        let mut plan = modification.plan(self, current).await?;
        let resource = &self.target.resource;
        let (Some(converter), Some(stored_version), PlannedChange::Put(object)) =
            (self.converter(), other_stored_version(resource), &mut plan.change)
        else {
            return Ok(EncodedPlan::new(resource, plan, current, modification.kind(), self.context)?);
        };
        object.remove_at("metadata.resourceVersion");
        *object = converter.convert(object, stored_version).await?;
        let planned = EncodedPlan::new(resource, plan, current, modification.kind(), self.context)?;
        // The response is converted before the write, so that an error of the webhook means that nothing was written.
        let with_defaults = form::convert(resource, form::parse(&planned.stored)?, stored_version)?;
        let response = form::to_json(&converter.convert(&with_defaults, &resource.api_version).await?);
        Ok(EncodedPlan { converted: Some(response.into()), ..planned })
    }
}

/// How the loop for one name ends, unless it fails.
enum RunEnd {
    Done(WriteOutcome),
    /// A mutation has given the new object this name. Nothing has been written.
    Renamed(String),
}

/// The object from which a write is planned.
struct Basis {
    current: Option<Current>,
    /// A local read may be stale. A transaction finds that out, because the store compares the revision. A refusal or a dry run
    /// sends no transaction, so it needs a linearizable read.
    is_linearizable: bool,
}

/// A plan whose object is encoded for the store.
struct EncodedPlan {
    effect: Effect,
    stored: Bytes,
    /// The stored object as a webhook has converted it for the client.
    converted: Option<Bytes>,
    /// Whether nothing needs to be written.
    is_unchanged: bool,
    /// Whether it is written even when the store has reached its size limit.
    is_exempt_from_limit: bool,
    extras: TransactionExtras,
    warnings: Vec<String>,
}

impl EncodedPlan {
    fn new(
        resource: &Resource,
        Plan { change, extras, warnings }: Plan,
        current: Option<&Current>,
        kind: WriteKind,
        context: &RequestContext,
    ) -> Result<Self, Status> {
        let exempt_growth_bytes = size_limit::exempt_growth_bytes(context, resource, kind, &change, current);
        let (effect, object) = match change {
            PlannedChange::Remove(object) => (Effect::Removed, object),
            PlannedChange::Put(object) => (if current.is_some() { Effect::Updated } else { Effect::Created }, object),
        };
        let stored = to_stored(resource, object)?;
        let before = current.map_or(&[][..], |current| &current.stored);
        let stored = if kind == WriteKind::Apply { stored } else { drop_managed_fields_if_too_large(stored)? };
        // An object that is too large already may still be made smaller, or deleted.
        let limit = if context.node_name().is_some() { NODE_OBJECT_LIMIT_BYTES } else { OBJECT_LIMIT_BYTES };
        if effect != Effect::Removed && kind != WriteKind::Delete && stored.len() > limit.max(before.len()) {
            return Err(Status::too_large(format!("Request entity too large: limit of an object is {limit}")));
        }
        let is_unchanged = effect == Effect::Updated && stored == before && extras.operations.is_empty();
        let is_exempt_from_limit = exempt_growth_bytes.is_some_and(|bytes| stored.len().saturating_sub(before.len()) <= bytes);
        Ok(Self { effect, stored, converted: None, is_unchanged, is_exempt_from_limit, extras, warnings })
    }

    /// Writes the object if it still has the revision `seen`, and reads it otherwise.
    fn transaction(&mut self, key: &str, seen: Revision, context: &RequestContext) -> Transaction {
        let key = Bytes::copy_from_slice(key.as_bytes());
        let mut compares = vec![Compare::mod_revision(key.clone(), seen)];
        if planted_bug!("update/unchecked") && self.effect != Effect::Created {
            compares.clear();
        }
        let mut success = match self.effect {
            Effect::Created | Effect::Updated => vec![Operation::put(key.clone(), self.stored.clone())],
            Effect::Removed => vec![Operation::delete(key.clone())],
        };
        compares.append(&mut self.extras.compares);
        success.append(&mut self.extras.operations);
        // The fence is the Raft term in which the caller was started. The store refuses the transaction in any other term.
        Transaction { compares, success, failure: vec![Operation::get(key)], fence: context.fence }
    }

    fn into_outcome(self, resource: &Resource, revision: Revision) -> Result<WriteOutcome, Status> {
        let json = self.converted.unwrap_or(self.stored);
        // Only the dry run of a creation has no revision.
        let json = if revision == Revision::default() { json } else { with_revision(&json, revision) };
        let json =
            if locally_converted_version(resource).is_some() { form::encode(resource, &json, Format::Json)? } else { json };
        Ok(WriteOutcome { effect: self.effect, json, warnings: self.warnings })
    }
}

/// As in Kubernetes, an object that is too large with its managed fields is stored without them. So is one that they make too
/// deep: a client could not send it back.
fn drop_managed_fields_if_too_large(stored: Bytes) -> Result<Bytes, Status> {
    if stored.len() <= OBJECT_LIMIT_BYTES && is_nested_within_limits(&stored) {
        return Ok(stored);
    }
    let mut object = form::parse(&stored)?;
    object.remove_at(MANAGED_FIELDS);
    Ok(form::to_json(&object).into())
}
