//! PodNodeSelector: the pods of a namespace get its node selector, and may have only certain labels in theirs.

use std::collections::BTreeMap;

use async_trait::async_trait;
use serde::Deserialize;
use serde_json::Value;
use trireme_kinds::{names::BuiltIn, registry::Resource, status::Status};
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::{
    admission::{
        config_error::{InvalidSelector, PluginConfigError},
        plugin::{Draft, Plugin, WriteRequest},
    },
    objects::target::TransactionExtras,
    watched_file::WatchedFile,
};

const ANNOTATION: &str = "scheduler.alpha.kubernetes.io/node-selector";
const DEFAULT: &str = "clusterDefaultNodeSelector";

type Labels = BTreeMap<String, String>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct NodeSelectorFile {
    pod_node_selector_plugin_config: BTreeMap<String, String>,
}

/// The labels that the pods of each namespace may select, and the default selector.
#[derive(Default)]
pub struct NodeSelectors(BTreeMap<String, Labels>);

impl NodeSelectors {
    pub fn new(file: NodeSelectorFile) -> Result<Self, PluginConfigError> {
        let mut selectors = BTreeMap::new();
        for (namespace, text) in file.pod_node_selector_plugin_config {
            let labels = parse(&text).map_err(|error| PluginConfigError::NodeSelector { namespace: namespace.clone(), error })?;
            selectors.insert(namespace, labels);
        }
        Ok(Self(selectors))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Parses a selector such as `a=b,c=d`.
fn parse(text: &str) -> Result<Labels, InvalidSelector> {
    if text.is_empty() {
        return Ok(Labels::new());
    }
    text.split(',').map(|part| parse_label(part).ok_or_else(|| InvalidSelector { part: part.to_owned() })).collect()
}

fn parse_label(part: &str) -> Option<(String, String)> {
    let (key, value) = part.split_once('=')?;
    let is_valid = names::is_qualified_name(key.trim()).is_empty() && names::is_label_value(value.trim()).is_empty();
    is_valid.then(|| (key.trim().to_owned(), value.trim().to_owned()))
}

pub struct PodNodeSelector {
    pub selectors: WatchedFile<NodeSelectors>,
}

impl PodNodeSelector {
    /// The selector of the pod's namespace, unless the pod's own selector contradicts it.
    fn namespace_selector(&self, write: &WriteRequest<'_>, pod: &Value) -> Result<Labels, Status> {
        let namespace = write.objects.cached(BuiltIn::Namespaces, write.target.namespace.as_deref().unwrap_or_default());
        let labels =
            match namespace.map(|namespace| namespace.value()).unwrap_or_default().at("metadata.annotations").get(ANNOTATION) {
                Some(text) => {
                    parse(text.text()).map_err(|why| Status::internal(format!("the namespace's {ANNOTATION}: {why}")))?
                }
                None => self.selectors.get().0.get(DEFAULT).cloned().unwrap_or_default(),
            };
        if pod.at("spec.nodeSelector").entries().any(|(key, value)| labels.get(key).is_some_and(|wanted| value != wanted)) {
            return Err(write.target.forbidden("pod node label selector conflicts with its namespace node label selector"));
        }
        Ok(labels)
    }
}

#[async_trait]
impl Plugin for PodNodeSelector {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Pods)
    }

    async fn mutate(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        if draft.old.is_none() {
            for (key, value) in self.namespace_selector(write, &draft.object)? {
                draft.object.set_entry("spec.nodeSelector", &key, value);
            }
        }
        Ok(())
    }

    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        if draft.old.is_some() {
            return Ok(TransactionExtras::default());
        }
        self.namespace_selector(write, &draft.object)?;
        let selectors = self.selectors.get();
        let allowed = write.target.namespace.as_ref().and_then(|name| selectors.0.get(name)).filter(|labels| !labels.is_empty());
        let is_allowed =
            |(key, value): (&String, &Value)| allowed.is_none_or(|labels| labels.get(key).is_some_and(|it| value == it));
        if !draft.object.at("spec.nodeSelector").entries().all(is_allowed) {
            return Err(write.target.forbidden("pod node label selector labels conflict with its namespace whitelist"));
        }
        Ok(TransactionExtras::default())
    }
}
