//! Every write of an object: read it, plan the change, and write it if nobody else has changed it in the meantime.

mod node_scope;
mod plan;
pub mod queues;
mod quota_turn;
mod revisions;

use async_trait::async_trait;
use bytes::Bytes;
use serde_json::Value;
use trireme_kinds::{registry::Resource, status::Status};
use trireme_schema::{json::Json, managed::MANAGED_FIELDS, parse::is_nested_within_limits};
use trireme_storage::{
    model::{Compare, KeyRange, KeyValue, Operation, OperationResult, RangeRequest, Revision, Transaction},
    planted_bug,
};

pub use self::plan::{Change, Current, Plan, Target, TransactionExtras, WriteKind};
use self::quota_turn::QuotaTurn;
use crate::{
    ApiServer,
    answer::Answer,
    context::RequestContext,
    conversion::Converter,
    form::{self, Format},
    keys,
    request::{ApiRequest, Persistence},
    store_error::status_of,
    stored_json::with_revision,
};

/// The field manager of the server's own writes.
const OWN_MANAGER: &str = "kube-apiserver";

/// After this many conflicts, a write queues with the other writers of its object on this server.
const CONFLICTS_BEFORE_QUEUE: usize = 2;

/// The largest object. Each master and each control loop parses an object at every change. etcd's own limit is 1.5 MiB, but of
/// protobuf, which is shorter than JSON.
const OBJECT_LIMIT_BYTES: usize = 2 * 1024 * 1024;
/// A node agent must leave room, or it could keep others from adding a taint to its Node.
const NODE_OBJECT_LIMIT_BYTES: usize = OBJECT_LIMIT_BYTES - 64 * 1024;

/// Plans a write from the current object. It is called again when the object has changed before it could be written.
#[async_trait]
pub trait Modification: Send {
    /// Plans the write. `current` is `None` when the object does not exist.
    ///
    /// # Errors
    /// The error for the client. If `current` may have been out of date, the server plans again with the newest object first.
    async fn plan(&mut self, write: &Write<'_>, current: Option<&Current>) -> Result<Plan, Status>;

    fn kind(&self) -> WriteKind {
        WriteKind::Write
    }
}

/// Who writes which object.
#[derive(Clone)]
pub struct Write<'a> {
    pub server: &'a ApiServer,
    pub context: &'a RequestContext,
    /// The name under which the writer owns fields.
    pub manager: &'a str,
    pub target: Target,
    /// The name by which the request was authorized. A POST has none.
    pub name_in_path: &'a str,
    pub persistence: Persistence,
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
    pub fn into_answer(self, request: &mut ApiRequest) -> Answer {
        request.warnings.extend(self.warnings);
        Answer::object(if self.effect == Effect::Created { 201 } else { 200 }, &request.resource, self.json)
    }
}

impl<'a> Write<'a> {
    /// The write of a request to the object in its path.
    ///
    /// # Errors
    /// 422 for invalid options.
    pub fn of(server: &'a ApiServer, request: &'a ApiRequest) -> Result<Self, Status> {
        let name_in_path = request.name.as_deref().unwrap_or_default();
        let target =
            Target { resource: request.resource.clone(), namespace: request.namespace.clone(), name: name_in_path.to_owned() };
        let manager = request.field_manager()?;
        Ok(Self { server, context: &request.context, manager, target, name_in_path, persistence: request.persistence()? })
    }

    /// A write of the server itself.
    pub fn own(server: &'a ApiServer, context: &'a RequestContext, target: Target) -> Self {
        Self { server, context, manager: OWN_MANAGER, target, name_in_path: "", persistence: Persistence::Stored }
    }

    pub fn converter(&self) -> Option<Converter<'_>> {
        Converter::of(self.server, &self.target.resource)
    }

    /// Reads the object, plans the change and writes it. Starts again when the object has changed in between, for as long as the
    /// caller waits.
    pub async fn run(&self, modification: &mut dyn Modification) -> Result<WriteOutcome, Status> {
        let (Self { server, target, .. }, key) = (self, self.target.key());
        // A webhook can be slow. Such a write plans as rarely as possible, and takes no turn that other kinds could wait for.
        let has_webhook = self.converter().is_some();
        // This member's own state may be behind. A write finds that out, because the store compares the revision. An error or a
        // dry run does not, so both need the newest object.
        let mut is_fresh = self.persistence == Persistence::DryRun || has_webhook;
        let mut current = if is_fresh { server.read_newest(target).await? } else { server.read_local(target).await? };
        let (mut conflicts, mut turn, mut quota_turn) = (0, None, None);
        loop {
            let planned = self.plan(current.as_ref(), modification).await;
            if !is_fresh && !matches!(planned, Ok(EncodedPlan { is_unchanged: false, .. })) {
                current = server.read_newest(target).await?;
                is_fresh = true;
                continue;
            }
            let mut planned = planned?;
            // This is how users finish the rotation of an encryption key.
            if planned.is_unchanged && server.encrypted.has_old_key(&key).await.map_err(|error| status_of(&error))? {
                planned.is_unchanged = false;
            }
            let seen = current.as_ref().map_or(Revision::default(), |current| current.revision);
            if planned.is_unchanged || self.persistence == Persistence::DryRun {
                return planned.into_outcome(&target.resource, seen);
            }
            if quota_turn.is_none() && !has_webhook {
                quota_turn = QuotaTurn::take(server, target, &planned.extras).await;
                if quota_turn.as_ref().is_some_and(|turn| turn.has_waited) {
                    current = server.read_local(target).await?;
                    continue;
                }
            }
            // Freeing it is cheaper now, while it is still in the processor's cache.
            drop(current);
            let mut transaction = planned.transaction(&key, seen, self.context);
            transaction.success = revisions::separate(&server.caches, transaction.success);
            let result = server.store.transact(transaction).await.map_err(|error| status_of(&error))?;
            if result.succeeded {
                if let Some(turn) = quota_turn {
                    // Several quotas take several revisions.
                    turn.end(server.store.revision()).await;
                }
                return planned.into_outcome(&target.resource, result.revision);
            }
            current = match result.responses.into_iter().next() {
                Some(OperationResult::Range(range)) => server.to_current(target, range.key_values).await?,
                _ => server.read_newest(target).await?,
            };
            is_fresh = true;
            // The next plan may read the caches, so they must have the change that made the comparison fail.
            let _ = server.caches.wait_for(result.revision).await;
            conflicts += 1;
            // The two turns are never taken in the opposite order, which could deadlock.
            if conflicts >= CONFLICTS_BEFORE_QUEUE && turn.is_none() && quota_turn.is_none() && !has_webhook {
                turn = Some(server.write_queues.wait(&key).await);
                current = server.read_local(target).await?;
                is_fresh = false;
            }
        }
    }

    /// Plans the write, and checks that the caller may do it.
    async fn plan(&self, current: Option<&Current>, modification: &mut dyn Modification) -> Result<EncodedPlan, Status> {
        node_scope::check(&self.context.user, &self.target, current, modification.kind())?;
        let mut plan = modification.plan(self, current).await?;
        let resource = &self.target.resource;
        let (Some(converter), Some(stored_version), Change::Put(object)) =
            (self.converter(), other_stored_version(resource), &mut plan.change)
        else {
            return EncodedPlan::new(resource, plan, current, modification.kind(), self.context);
        };
        object.remove_at("metadata.resourceVersion");
        *object = converter.convert(object, stored_version).await?;
        let planned = EncodedPlan::new(resource, plan, current, modification.kind(), self.context)?;
        // The answer is converted before the write, so that an error of the webhook means that nothing was written.
        let with_defaults = form::convert(resource, form::parse(&planned.stored)?, stored_version)?;
        let answer = form::to_json(&converter.convert(&with_defaults, &resource.api_version).await?);
        Ok(EncodedPlan { converted: Some(answer.into()), ..planned })
    }
}

impl ApiServer {
    /// Reads an object from this member's own state, which may be behind.
    async fn read_local(&self, target: &Target) -> Result<Option<Current>, Status> {
        let request = RangeRequest::new(KeyRange::One(target.key().into()));
        let result = self.store.range(request).await.map_err(|error| status_of(&error))?;
        self.to_current(target, result.key_values).await
    }

    async fn to_current(&self, target: &Target, found: Vec<KeyValue>) -> Result<Option<Current>, Status> {
        let Some(KeyValue { value: stored, mod_revision: revision, .. }) = found.into_iter().next() else { return Ok(None) };
        let resource = &target.resource;
        let mut value = if let Some(converter) = Converter::of(self, resource) {
            let (cache, path) = (self.cache(resource)?, keys::object_path(target.namespace.as_deref(), &target.name));
            let cached = cache.object(&path).filter(|cached| cached.revision == revision);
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

    /// Reads the newest version of an object, whichever master wrote it.
    pub(crate) async fn read_newest(&self, target: &Target) -> Result<Option<Current>, Status> {
        let revision = self.store.read_barrier().await.map_err(|error| status_of(&error))?;
        let _ = self.caches.wait_for(revision).await;
        self.read_local(target).await
    }
}

/// A plan whose object is encoded for the store.
struct EncodedPlan {
    effect: Effect,
    stored: Bytes,
    /// The stored object as a webhook has converted it for the client.
    converted: Option<Bytes>,
    /// Whether nothing needs to be written.
    is_unchanged: bool,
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
        let (effect, object) = match change {
            Change::Remove(object) => (Effect::Removed, object),
            Change::Put(object) => (if current.is_some() { Effect::Updated } else { Effect::Created }, object),
        };
        let (stored, before) = (to_stored(resource, object)?, current.map_or(&[][..], |current| &current.stored));
        let stored = if kind == WriteKind::Apply { stored } else { without_excess_owners(stored)? };
        // An object that is too large already may still be made smaller, or deleted.
        let limit = if context.node_name().is_some() { NODE_OBJECT_LIMIT_BYTES } else { OBJECT_LIMIT_BYTES };
        if effect != Effect::Removed && kind != WriteKind::Delete && stored.len() > limit.max(before.len()) {
            return Err(Status::too_large(format!("Request entity too large: limit of an object is {limit}")));
        }
        let is_unchanged = effect == Effect::Updated && stored == before && extras.operations.is_empty();
        Ok(Self { effect, stored, converted: None, is_unchanged, extras, warnings })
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
fn without_excess_owners(stored: Bytes) -> Result<Bytes, Status> {
    if stored.len() <= OBJECT_LIMIT_BYTES && is_nested_within_limits(&stored) {
        return Ok(stored);
    }
    let mut object = form::parse(&stored)?;
    object.remove_at(MANAGED_FIELDS);
    Ok(form::to_json(&object).into())
}

/// The version in the store, unless it is the resource's own.
fn other_stored_version(resource: &Resource) -> Option<&str> {
    resource.storage.as_ref().map(|storage| &*storage.api_version).filter(|stored| *stored != resource.api_version)
}

/// The same, unless a webhook converts to it.
fn locally_converted_version(resource: &Resource) -> Option<&str> {
    other_stored_version(resource).filter(|_| resource.behaviour.conversion_webhook().is_none())
}

/// Encodes an object for the store.
pub fn to_stored(resource: &Resource, mut object: Value) -> Result<Bytes, Status> {
    if let Some(api_version) = locally_converted_version(resource) {
        object = form::convert(resource, object, api_version)?;
    }
    object.remove_at("metadata.resourceVersion");
    Ok(form::to_json(&object).into())
}
