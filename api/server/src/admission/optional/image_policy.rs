//! ImagePolicyWebhook: a server judges the images of each pod, in an ImageReview.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use serde::Deserialize;
use serde_json::{Value, json};
use trireme_kinds::{
    names::BuiltIn,
    registry::{Part, Resource},
};
use trireme_schema::json::Json;

use crate::{
    admission::{
        config_error::PluginConfigError,
        config_file::load_plugin,
        plan_error::PlanError,
        plugin::{Draft, Plugin, WriteRequest},
    },
    expiring_cache::digest,
    outbound::webhook::{
        kubeconfig::KubeconfigWebhook,
        review::{Asker, ReviewSettings, ReviewStatus, ReviewWebhook},
    },
    watched_file::{FileError, WatchedFile, WatchedFiles},
};

const AUDIT_PREFIX: &str = "imagepolicywebhook.image-policy.k8s.io/";
const FAILED_OPEN_ANNOTATION: &str = "alpha.image-policy.k8s.io/failed-open";
const TTL_LIMIT_SECONDS: i64 = 1800;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct PluginFile {
    image_policy: Fields,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Fields {
    kube_config_file: PathBuf,
    #[serde(rename = "allowTTL")]
    allow_seconds: i64,
    #[serde(rename = "denyTTL")]
    deny_seconds: i64,
    retry_backoff: u32,
    default_allow: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ImageStatus {
    allowed: bool,
    reason: String,
    audit_annotations: Option<BTreeMap<String, String>>,
}

impl ReviewStatus for ImageStatus {
    const REVIEW_TYPE: &str = "imagepolicy.k8s.io.v1alpha1.ImageReview";

    fn is_accepted(&self) -> bool {
        self.allowed
    }
}

pub struct ImagePolicy {
    webhook: ReviewWebhook<ImageStatus>,
    allows_on_failure: bool,
}

impl ImagePolicy {
    /// The kubeconfig is read with these settings. The files that it names are not watched.
    pub fn load(files: &WatchedFiles, path: &Path) -> Result<WatchedFile<Option<Self>>, FileError> {
        let dir = path.parent().unwrap_or(path).to_owned();
        load_plugin(files, path, "ImagePolicyWebhook", move |PluginFile { image_policy: fields }| {
            let webhook = KubeconfigWebhook::load(&dir.join(&fields.kube_config_file), &WatchedFiles::default());
            let mut webhook = webhook.map_err(PluginConfigError::ImagePolicyKubeconfig)?;
            if fields.retry_backoff > 0 {
                webhook.first_retry_delay = Duration::from_millis(fields.retry_backoff.into());
            }
            let accepted_ttl = time_to_live("allowTTL", fields.allow_seconds, 300)?;
            let refused_ttl = time_to_live("denyTTL", fields.deny_seconds, 30)?;
            let settings = ReviewSettings { webhook, version: "v1alpha1".to_owned(), accepted_ttl, refused_ttl };
            Ok(Some(Self { webhook: settings.into(), allows_on_failure: fields.default_allow }))
        })
    }
}

fn time_to_live(field: &'static str, seconds: i64, default_seconds: u64) -> Result<Duration, PluginConfigError> {
    match seconds {
        -1 => Ok(Duration::ZERO),
        0 => Ok(Duration::from_secs(default_seconds)),
        1..=TTL_LIMIT_SECONDS => Ok(Duration::from_secs(seconds.unsigned_abs())),
        _ => Err(PluginConfigError::ImagePolicyTtl { field, limit_seconds: TTL_LIMIT_SECONDS }),
    }
}

pub struct ImagePolicyWebhook {
    pub policy: WatchedFile<Option<ImagePolicy>>,
}

#[async_trait]
impl Plugin for ImagePolicyWebhook {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Pods)
    }

    async fn review(&self, write: &WriteRequest<'_>, Draft { object: pod, part, .. }: &mut Draft<'_>) -> Result<(), PlanError> {
        let lists: &[&str] = match part {
            Part::Main => &["spec.containers", "spec.initContainers"],
            Part::EphemeralContainers => &["spec.ephemeralContainers"],
            _ => return Ok(()),
        };
        let policy = self.policy.get();
        let policy = Option::as_ref(&policy).ok_or_else(|| write.target.forbidden("ImagePolicyWebhook has no settings"))?;
        let images: Value =
            lists.iter().flat_map(|list| pod.at(list).items()).map(|it| json!({ "image": it["image"] })).collect();
        let mut spec = json!({ "containers": images, "namespace": write.target.namespace });
        for (key, value) in pod.at("metadata.annotations").entries().filter(|(key, _)| key.contains(".image-policy.k8s.io/")) {
            spec.set_entry("annotations", key, value.clone());
        }
        let key = digest(spec.to_string().as_bytes());
        let review = || json!({ "apiVersion": "imagepolicy.k8s.io/v1alpha1", "kind": "ImageReview", "spec": spec });
        let audit = &write.context.audit;
        let Ok(status) = Box::pin(policy.webhook.ask(key, Asker::Authenticated, write.objects.now(), review)).await else {
            if !policy.allows_on_failure {
                let why = "the image policy webhook cannot be reached; the master's log has the reason";
                return Err(write.target.forbidden(why).into());
            }
            audit.annotate(&format!("{AUDIT_PREFIX}failed-open"), "true");
            pod.set_entry("metadata.annotations", FAILED_OPEN_ANNOTATION, "true");
            return Ok(());
        };
        for (key, value) in status.audit_annotations.iter().flatten() {
            audit.annotate(&format!("{AUDIT_PREFIX}{key}"), value);
        }
        match status.reason.as_str() {
            _ if status.allowed => Ok(()),
            "" => Err(write.target.forbidden("one or more images rejected by webhook backend").into()),
            why => Err(write.target.forbidden(&format!("image policy webhook backend denied one or more images: {why}")).into()),
        }
    }
}
