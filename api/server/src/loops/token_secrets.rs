//! Puts a token into each Secret of the type `kubernetes.io/service-account-token`, and deletes the Secret when its account is
//! gone.

use std::{collections::HashMap, sync::Arc, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use trireme_kinds::{
    registry::{Part, Resource},
    status::{Reason, Status},
};
use trireme_schema::json::Json;
use trireme_storage::model::Revision;

use super::changes::Changes;
use crate::{
    ApiServer,
    access::service_account::claims,
    caller::context::{CONTROLLER_MANAGER, Origin, RequestContext},
    objects::{
        cache::{CachedObject, Filter, ResourceCache},
        keys, metadata,
        target::WriteTarget,
    },
    query::Query,
    verbs::delete::{DeleteOptions, delete_object},
    write::Write,
};

const SELECTOR: &str = "fieldSelector=type%3Dkubernetes.io/service-account-token";
const ACCOUNT_NAME: &str = "kubernetes.io/service-account.name";
const ACCOUNT_UID: &str = "kubernetes.io/service-account.uid";
/// Each pass looks at the type of every Secret.
const PASS_PAUSE: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_secs(2);

pub async fn run(server: &ApiServer, context: &RequestContext) {
    let cache = |plural| server.objects.caches().get(server.objects.builtin().get("", "v1", plural)?);
    let (Some(secrets), Some(accounts)) = (cache("secrets"), cache("serviceaccounts")) else { return };
    let filter = Filter::parse(secrets.resource(), None, None, &Query::parse(Some(SELECTOR))).expect("the type is selectable");
    let mut secret_changes = Changes::selected(secrets.clone(), filter.clone());
    let mut account_changes = Changes::all(accounts.clone());
    // Kubernetes has no service account for this controller.
    let context = &RequestContext {
        origin: Origin::InternalLoop,
        fence: context.fence,
        ..RequestContext::control_loop(CONTROLLER_MANAGER)
    };
    let mut controller = Controller { server, context, secrets, accounts, filter, handled: HashMap::new() };
    loop {
        tokio::select! {
            () = secret_changes.wait() => {}
            () = account_changes.wait(), if !controller.handled.is_empty() => {}
        }
        while let Err(status) = controller.pass().await {
            tracing::warn!(%status, "failed to update the Secret of a token; retrying");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        tokio::time::sleep(PASS_PAUSE).await;
    }
}

struct Controller<'a> {
    server: &'a ApiServer,
    context: &'a RequestContext,
    secrets: Arc<ResourceCache>,
    accounts: Arc<ResourceCache>,
    filter: Filter,
    /// By the path of the Secret.
    handled: HashMap<Arc<str>, Handled>,
}

/// A Secret needs no work until it or its account changes.
struct Handled {
    secret: Arc<CachedObject>,
    account: Option<Arc<CachedObject>>,
}

/// The names and UIDs of accounts. An account can be large and have many Secrets, so a pass parses it once.
#[derive(Default)]
struct Identities(HashMap<(Arc<str>, u64), Value>);

impl Identities {
    fn for_account(&mut self, account: &CachedObject) -> &Value {
        self.0.entry((account.path.clone(), account.revision.0)).or_insert_with(|| {
            let uid = metadata::text(&account.value(), "uid").to_owned();
            json!({ "metadata": { "name": account.name(), "namespace": account.namespace(), "uid": uid } })
        })
    }
}

impl Controller<'_> {
    /// A Secret that fails does not hold up the others.
    async fn pass(&mut self) -> Result<(), Status> {
        let (secrets, _) = self.secrets.snapshot(Revision::default()).select(&self.filter, None, usize::MAX).await;
        let changed: Vec<_> = secrets.into_iter().filter(|secret| !self.is_handled(secret)).collect();
        if !changed.is_empty() {
            // The cache of accounts must be at least as new as these Secrets, or one could be deleted wrongly.
            self.server.objects.catch_up().await?;
        }
        let mut result = Ok(());
        let mut identities = Identities::default();
        for secret in changed {
            match self.handle(secret, &mut identities).await {
                Ok(handled) => drop(self.handled.insert(handled.secret.path.clone(), handled)),
                Err(status) => result = Err(status),
            }
            tokio::task::yield_now().await;
        }
        let deleted: Vec<_> = self.handled.keys().filter(|path| self.secrets.object(path).is_none()).cloned().collect();
        for path in deleted {
            ignore_refusal(self.remove_from_account(&self.handled[&path]).await)?;
            self.handled.remove(&path);
        }
        result
    }

    fn is_handled(&self, secret: &CachedObject) -> bool {
        let is_current =
            |known: &Arc<CachedObject>| self.accounts.object(&known.path).is_some_and(|now| now.revision == known.revision);
        let known = self.handled.get(&secret.path);
        known.is_some_and(|known| known.secret.revision == secret.revision && known.account.iter().all(is_current))
    }

    async fn handle(&self, secret: Arc<CachedObject>, identities: &mut Identities) -> Result<Handled, Status> {
        let object = secret.value();
        let write = self.write(self.secrets.resource(), &secret);
        let [name, uid] = [ACCOUNT_NAME, ACCOUNT_UID].map(|key| object.at("metadata.annotations")[key].text());
        let account = self.accounts.object(&keys::object_path(secret.namespace(), name));
        let account = account.filter(|account| uid.is_empty() || metadata::text(identities.for_account(account), "uid") == uid);
        ignore_refusal(match &account {
            Some(account) => self.fill(&write, &object, identities.for_account(account)).await,
            None => {
                let unchanged = DeleteOptions { resource_version: Some(secret.revision.to_string()), ..DeleteOptions::default() };
                delete_object(write, unchanged).await.map(drop)
            }
        })?;
        Ok(Handled { secret, account })
    }

    async fn fill(&self, write: &Write<'_>, secret: &Value, account: &Value) -> Result<(), Status> {
        let mut filled = secret.clone();
        if secret.at("data.token").is_zero() {
            let token = self.server.access.sign_token(claims::legacy(account, metadata::name(secret))).await?;
            filled.set("data.token", BASE64_STANDARD.encode(token));
        }
        if let Some(pem) = &self.server.access.config().service_accounts.root_ca {
            filled.set_entry("data", "ca.crt", BASE64_STANDARD.encode(pem));
        }
        filled.set_if_zero("data.namespace", BASE64_STANDARD.encode(metadata::text(secret, "namespace")));
        filled.set_entry("metadata.annotations", ACCOUNT_UID, metadata::text(account, "uid"));
        // With its resourceVersion, so that the token never gets into a Secret that has changed since.
        if filled == *secret { Ok(()) } else { write.edit(Part::Main, &|stored| stored.clone_from(&filled)).await }
    }

    async fn remove_from_account(&self, Handled { secret, account }: &Handled) -> Result<(), Status> {
        let Some(account) = account else { return Ok(()) };
        let remove = |account: &mut Value| {
            if let Some(Value::Array(references)) = account.at_mut("secrets") {
                references.retain(|reference| reference["name"] != secret.name());
            }
        };
        self.write(self.accounts.resource(), account).edit(Part::Main, &remove).await
    }

    fn write(&self, resource: &Arc<Resource>, object: &CachedObject) -> Write<'_> {
        let namespace = object.namespace().map(str::to_owned);
        let name = object.name().to_owned();
        Write::own(&self.server.writer, self.context, WriteTarget { resource: resource.clone(), namespace, name })
    }
}

/// An object that is gone, has changed, is too large or is immutable gets another attempt only after its next change.
fn ignore_refusal(written: Result<(), Status>) -> Result<(), Status> {
    written.or_else(|status| {
        if matches!(status.reason, Reason::NotFound | Reason::Conflict | Reason::RequestEntityTooLarge | Reason::Invalid) {
            Ok(())
        } else {
            Err(status)
        }
    })
}
