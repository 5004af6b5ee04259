//! Keeps the ServiceAccount `default` and the ConfigMap `kube-root-ca.crt` in every active namespace.
//!
//! Watches Namespaces, ServiceAccounts and ConfigMaps. Owns these two objects: it recreates them when they are deleted, and
//! restores the ConfigMap's data when it was changed.

use std::{collections::BTreeMap, sync::Arc};

use futures::future::BoxFuture;
use k8s_openapi::{
    api::core::v1::{ConfigMap, Namespace, ServiceAccount},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{Api, Client, api::PostParams};
use trireme_controlloop::{
    Change, ControllerError, Informer, Next, ObjectKey, WorkQueue,
    error::{Doing, is_already_exists, is_namespace_terminating, is_not_found},
    meta::{is_deleting, name, namespace},
};

use crate::context::ControllerContext;

/// The controller's name in logs and events.
pub const NAME: &str = "serviceaccount-controller";

const ACCOUNT: &str = "default";
const ROOT_CA: &str = "kube-root-ca.crt";
const ROOT_CA_FIELD: &str = "ca.crt";
/// The annotation with which Kubernetes explains the ConfigMap.
const DESCRIPTION: (&str, &str) = (
    "kubernetes.io/description",
    "Contains a CA bundle that can be used to verify the kube-apiserver when using internal endpoints such as the internal \
     service IP or kubernetes.default.svc. No other usage is guaranteed across distributions of Kubernetes clusters.",
);

struct Controller {
    client: Client,
    root_ca_client: Client,
    namespaces: Arc<Informer<Namespace>>,
    accounts: Arc<Informer<ServiceAccount>>,
    config_maps: Arc<Informer<ConfigMap>>,
    /// The CA of the API server, as PEM. Without it no ConfigMap is written.
    root_ca: Option<String>,
}

/// Starts the controller. The keys in its queue are names of namespaces.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let queue: Arc<WorkQueue<String>> = WorkQueue::new(NAME, context.seed);
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        root_ca_client: (context.client_of)("root-ca-cert-publisher"),
        namespaces: context.informers.get(),
        accounts: context.informers.get(),
        config_maps: context.informers.named(ROOT_CA),
        root_ca: context.config.root_ca.clone(),
    });
    let added = queue.clone();
    controller.namespaces.on_change(move |change| {
        if !matches!(change, Change::Deleted(_)) {
            added.add(name(&change.object().metadata).to_owned());
        }
    });
    let added = queue.clone();
    controller.accounts.on_change(move |change| {
        if let Change::Deleted(account) = change
            && name(&account.metadata) == ACCOUNT
        {
            added.add(namespace(&account.metadata).to_owned());
        }
    });
    let added = queue.clone();
    controller.config_maps.on_change(move |change| added.add(namespace(&change.object().metadata).to_owned()));
    context
        .control_loop(&controller, &queue)
        .reads(&controller.namespaces)
        .reads(&controller.accounts)
        .reads(&controller.config_maps)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

/// Whether objects can be created in the namespace.
fn is_active(namespace: &Namespace) -> bool {
    let phase = namespace.status.as_ref().and_then(|status| status.phase.as_deref());
    !is_deleting(&namespace.metadata) && phase != Some("Terminating")
}

fn root_ca_map(namespace: &str, pem: &str) -> ConfigMap {
    ConfigMap {
        metadata: ObjectMeta {
            name: Some(ROOT_CA.to_owned()),
            namespace: Some(namespace.to_owned()),
            annotations: Some(BTreeMap::from([(DESCRIPTION.0.to_owned(), DESCRIPTION.1.to_owned())])),
            ..ObjectMeta::default()
        },
        data: Some(BTreeMap::from([(ROOT_CA_FIELD.to_owned(), pem.to_owned())])),
        ..ConfigMap::default()
    }
}

impl Controller {
    async fn reconcile(&self, namespace: &str) -> Result<Next, ControllerError> {
        let Some(object) = self.namespaces.get(&ObjectKey::new("", namespace)) else { return Ok(Next::Done) };
        if !is_active(&object) {
            return Ok(Next::Done);
        }
        self.ensure_account(namespace).await?;
        if let Some(pem) = &self.root_ca {
            self.ensure_root_ca(namespace, pem).await?;
        }
        Ok(Next::Done)
    }

    async fn ensure_account(&self, namespace: &str) -> Result<(), ControllerError> {
        if self.accounts.get(&ObjectKey::new(namespace, ACCOUNT)).is_some() {
            return Ok(());
        }
        let account = ServiceAccount {
            metadata: ObjectMeta {
                name: Some(ACCOUNT.to_owned()),
                namespace: Some(namespace.to_owned()),
                ..ObjectMeta::default()
            },
            ..ServiceAccount::default()
        };
        let api: Api<ServiceAccount> = Api::namespaced(self.client.clone(), namespace);
        ignore_expected_errors(api.create(&PostParams::default(), &account).await, || {
            format!("creating the service account of {namespace}")
        })
    }

    async fn ensure_root_ca(&self, namespace: &str, pem: &str) -> Result<(), ControllerError> {
        let api: Api<ConfigMap> = Api::namespaced(self.root_ca_client.clone(), namespace);
        let wanted = root_ca_map(namespace, pem);
        let doing = || format!("writing ConfigMap {namespace}/{ROOT_CA}");
        match self.config_maps.get(&ObjectKey::new(namespace, ROOT_CA)) {
            None => ignore_expected_errors(api.create(&PostParams::default(), &wanted).await, doing),
            Some(current) if current.data == wanted.data => Ok(()),
            Some(current) => {
                let mut annotations = current.metadata.annotations.clone().unwrap_or_default();
                annotations.extend(wanted.metadata.annotations.unwrap_or_default());
                let metadata = ObjectMeta { annotations: Some(annotations), ..current.metadata.clone() };
                let changed = ConfigMap { metadata, data: wanted.data, ..(*current).clone() };
                ignore_expected_errors(api.replace(ROOT_CA, &PostParams::default(), &changed).await, doing)
            }
        }
    }
}

/// Ignores errors that need no retry: the namespace is being deleted, or the object exists or was just deleted. A later event
/// triggers the next reconcile.
fn ignore_expected_errors<T>(outcome: Result<T, kube::Error>, doing: impl FnOnce() -> String) -> Result<(), ControllerError> {
    match outcome {
        Err(failure) if is_already_exists(&failure) || is_namespace_terminating(&failure) || is_not_found(&failure) => Ok(()),
        outcome => outcome.map(drop).doing(doing),
    }
}

#[cfg(test)]
mod tests {
    use http::Method;
    use serde_json::json;
    use trireme_controlloop::testing::FakeApi;

    use crate::testing::RunningController;

    #[tokio::test(start_paused = true)]
    async fn both_objects_are_created_and_restored_in_active_namespaces() {
        let api = FakeApi::default();
        let namespace = |name: &str, phase: &str| json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}, "status": {"phase": phase}});
        api.add(namespace("n", "Active"));
        api.add(namespace("going", "Terminating"));
        api.fail(Method::POST, "/serviceaccounts", 500, 2);
        let running =
            RunningController::start_with(&api, super::NAME, super::start, |config| config.root_ca = Some("PEM".to_owned()));
        let complete = |api: &FakeApi| {
            api.get("serviceaccounts", "default").is_some()
                && api.get("configmaps", "kube-root-ca.crt").is_some_and(|map| map["data"] == json!({"ca.crt": "PEM"}))
        };
        api.until("created", complete).await;
        api.delete("serviceaccounts", "default", "Background");
        api.edit("configmaps", "kube-root-ca.crt", |map| map["data"] = json!({"ca.crt": "other"}));
        api.until("restored", complete).await;
        api.delete("configmaps", "kube-root-ca.crt", "Background");
        api.until("recreated", complete).await;
        let objects: Vec<_> = ["serviceaccounts", "configmaps"].iter().flat_map(|plural| api.list(plural)).collect();
        assert!(objects.iter().all(|object| object["metadata"]["namespace"] == "n"), "{objects:?}");
        assert_eq!(objects.len(), 2);
        running.stop().await;
    }
}
