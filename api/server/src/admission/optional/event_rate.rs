//! EventRateLimit: token buckets for the writes of events, on each master.

use std::collections::HashMap;

use async_trait::async_trait;
use jiff::Timestamp;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;
use trireme_kinds::{
    names::BuiltIn,
    registry::Resource,
    status::{Reason, Status},
};
use trireme_primitives::field_paths::shortened;
use trireme_schema::json::Json;

use crate::{
    admission::{
        config_error::PluginConfigError,
        config_file::check_type,
        plugin::{Draft, Plugin, WriteRequest},
    },
    objects::target::TransactionExtras,
    watched_file::WatchedFile,
};

const DEFAULT_CACHE_SIZE: usize = 4096;
const KEY_LIMIT_BYTES: usize = 1024;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct EventLimitFile {
    api_version: String,
    kind: String,
    limits: Vec<Limit>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
enum LimitType {
    Server,
    Namespace,
    User,
    SourceAndObject,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Limit {
    r#type: LimitType,
    qps: u32,
    burst: u32,
    #[serde(default)]
    cache_size: usize,
    #[serde(skip)]
    buckets: Mutex<Buckets>,
}

/// When `recent` is full, it replaces `older`. A key in neither has a full bucket.
#[derive(Default)]
struct Buckets {
    recent: HashMap<String, Bucket>,
    older: HashMap<String, Bucket>,
}

struct Bucket {
    tokens: f64,
    counted_at: Timestamp,
}

#[derive(Default)]
pub struct EventLimits(Vec<Limit>);

impl EventLimits {
    pub fn new(file: EventLimitFile) -> Result<Self, PluginConfigError> {
        check_type([&file.api_version, &file.kind], ["eventratelimit.admission.k8s.io/v1", "Configuration"])?;
        if file.limits.is_empty() || file.limits.iter().any(|limit| limit.qps == 0 || limit.burst == 0) {
            return Err(PluginConfigError::EventLimits);
        }
        Ok(Self(file.limits))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Limit {
    fn key(&self, write: &WriteRequest<'_>, event: &Value) -> String {
        let (source, object) = match event.get("regarding") {
            Some(regarding) => (&event["deprecatedSource"], regarding),
            None => (&event["source"], &event["involvedObject"]),
        };
        match self.r#type {
            LimitType::Server => String::new(),
            LimitType::Namespace => write.target.namespace.clone().unwrap_or_default(),
            LimitType::User => write.context.user.name.clone(),
            LimitType::SourceAndObject => {
                let of_object = ["kind", "namespace", "name", "uid", "apiVersion"].map(|field| object[field].text()).concat();
                shortened(&[source["component"].text(), source["host"].text(), &of_object].concat(), KEY_LIMIT_BYTES).to_owned()
            }
        }
    }

    fn take_token(&self, key: &str, now: Timestamp) -> bool {
        let burst = f64::from(self.burst);
        let mut buckets = self.buckets.lock();
        let known = buckets.recent.remove(key).or_else(|| buckets.older.remove(key));
        let refilled =
            |bucket: Bucket| bucket.tokens + now.duration_since(bucket.counted_at).as_secs_f64().max(0.0) * f64::from(self.qps);
        let tokens = known.map_or(burst, refilled).min(burst);
        let cache_size = if self.cache_size == 0 { DEFAULT_CACHE_SIZE } else { self.cache_size };
        if buckets.recent.len() >= cache_size {
            buckets.older = std::mem::take(&mut buckets.recent);
        }
        let has_token = tokens >= 1.0;
        buckets.recent.insert(key.to_owned(), Bucket { tokens: if has_token { tokens - 1.0 } else { tokens }, counted_at: now });
        has_token
    }
}

pub struct EventRateLimit {
    pub limits: WatchedFile<EventLimits>,
}

#[async_trait]
impl Plugin for EventRateLimit {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Events) || resource.group == "events.k8s.io"
    }

    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        if write.is_dry_run {
            return Ok(TransactionExtras::default());
        }
        for limit in &self.limits.get().0 {
            let key = limit.key(write, &draft.object);
            if !limit.take_token(&key, write.objects.now()) {
                let why = format!("Too many requests: limit reached on type {:?} for key {key}", limit.r#type);
                return Err(Status::new(429, Reason::TooManyRequests, why));
            }
        }
        Ok(TransactionExtras::default())
    }
}
