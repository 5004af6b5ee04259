//! PodTolerationRestriction: the pods of a namespace get its default tolerations, and may have only those that it allows.

use async_trait::async_trait;
use serde::Deserialize;
use serde_json::{Value, json};
use trireme_kinds::{
    builtin::pod::amounts::qos_class,
    names::BuiltIn,
    registry::{Part, Resource},
    status::{Reason, Status},
};
use trireme_schema::{json::Json, normalize::normalize, types};

use crate::{
    admission::{
        config_error::{PluginConfigError, TolerationsError},
        config_file::check_type,
        plugin::{Draft, Plugin, WriteRequest},
    },
    objects::target::TransactionExtras,
    watched_file::WatchedFile,
};

const DEFAULT_ANNOTATION: &str = "scheduler.alpha.kubernetes.io/defaultTolerations";
const ALLOWED_ANNOTATION: &str = "scheduler.alpha.kubernetes.io/tolerationsWhitelist";
const TOLERATIONS: &str = "spec.tolerations";

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct TolerationFile {
    api_version: String,
    kind: String,
    default: Option<Vec<Value>>,
    whitelist: Option<Vec<Value>>,
}

/// For namespaces without the annotations.
#[derive(Default)]
pub struct TolerationLists {
    default: Vec<Value>,
    allowed: Vec<Value>,
}

impl TolerationLists {
    pub fn new(file: TolerationFile) -> Result<Self, PluginConfigError> {
        check_type([&file.api_version, &file.kind], ["podtolerationrestriction.admission.k8s.io/v1", "Configuration"])?;
        Ok(Self { default: decode(file.default.unwrap_or_default())?, allowed: decode(file.whitelist.unwrap_or_default())? })
    }

    pub fn is_empty(&self) -> bool {
        self.default.is_empty() && self.allowed.is_empty()
    }
}

fn decode(mut tolerations: Vec<Value>) -> Result<Vec<Value>, TolerationsError> {
    let toleration_type = types::named("core.v1.Toleration").unwrap_or_default();
    for toleration in &mut tolerations {
        if let Some(unknown) = normalize(&toleration_type, toleration)?.first() {
            return Err(TolerationsError::UnknownField(unknown.clone()));
        }
    }
    Ok(tolerations)
}

/// `None` if the namespace lacks the annotation.
fn annotated_tolerations(write: &WriteRequest<'_>, annotation: &str) -> Result<Option<Vec<Value>>, Status> {
    let namespace = write.objects.cached(BuiltIn::Namespaces, write.target.namespace.as_deref().unwrap_or_default());
    let namespace = namespace.map(|namespace| namespace.value()).unwrap_or_default();
    let list = match namespace.at("metadata.annotations")[annotation].as_str() {
        None => return Ok(None),
        Some("") => Ok(Vec::new()),
        Some(text) => serde_json::from_str(text).map_err(TolerationsError::Json).and_then(decode),
    };
    list.map(Some).map_err(|why| Status::internal(format!("the namespace's {annotation}: {why}")))
}

/// Whether `wide` tolerates all that `narrow` does, and for as long.
fn covers(wide: &Value, narrow: &Value) -> bool {
    let is_exists = wide["operator"] == "Exists";
    let lasts = |limit| narrow["tolerationSeconds"].as_i64().is_some_and(|seconds| seconds <= limit);
    wide == narrow
        || (wide["key"] == narrow["key"] || !wide.has("key") && is_exists)
            && (wide["effect"] == narrow["effect"] || !wide.has("effect"))
            && (wide["effect"] != "NoExecute" || wide["tolerationSeconds"].as_i64().is_none_or(lasts))
            && (is_exists
                || matches!(wide["operator"].text(), "" | "Equal")
                    && narrow["operator"] == "Equal"
                    && narrow["value"] == wide["value"])
}

fn without_covered(all: &[Value]) -> Vec<Value> {
    let mut kept: Vec<Value> = Vec::new();
    for (position, toleration) in all.iter().enumerate() {
        let later = all[position + 1..].iter().filter(|other| *other != toleration);
        if !kept.iter().chain(later).any(|other| covers(other, toleration)) {
            kept.push(toleration.clone());
        }
    }
    kept
}

pub struct PodTolerationRestriction {
    pub lists: WatchedFile<TolerationLists>,
}

/// Each toleration of a pod is compared with every other one, which takes quadratic time.
const TOLERATIONS_LIMIT: usize = 256;

#[async_trait]
impl Plugin for PodTolerationRestriction {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Pods)
    }

    async fn mutate(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        let mut added = match (draft.old, draft.part) {
            (None, _) => annotated_tolerations(write, DEFAULT_ANNOTATION)?.unwrap_or_else(|| self.lists.get().default.clone()),
            (_, Part::Main) => Vec::new(),
            _ => return Ok(()),
        };
        if qos_class(&draft.object["spec"]) != "BestEffort" {
            added.push(json!({ "key": "node.kubernetes.io/memory-pressure", "operator": "Exists", "effect": "NoSchedule" }));
        }
        let all = [draft.object.at(TOLERATIONS).items(), &added].concat();
        if all.len() > TOLERATIONS_LIMIT {
            return Err(write
                .target
                .forbidden(&format!("with PodTolerationRestriction, a pod may have {TOLERATIONS_LIMIT} tolerations")));
        }
        if !added.is_empty() {
            draft.object.set(TOLERATIONS, without_covered(&all));
        }
        Ok(())
    }

    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        if draft.part != Part::Main {
            return Ok(TransactionExtras::default());
        }
        let own = annotated_tolerations(write, ALLOWED_ANNOTATION)?;
        let scope = if own.is_some() { "namespace" } else { "cluster" };
        let allowed = own.unwrap_or_else(|| self.lists.get().allowed.clone());
        let is_allowed = |toleration: &Value| allowed.is_empty() || allowed.iter().any(|wide| covers(wide, toleration));
        if draft.object.at(TOLERATIONS).items().iter().all(is_allowed) {
            return Ok(TransactionExtras::default());
        }
        let why =
            format!("pod tolerations (possibly merged with namespace default tolerations) conflict with its {scope} whitelist");
        Err(Status::new(500, Reason::Unknown, why))
    }
}
