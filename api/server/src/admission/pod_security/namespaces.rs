//! Validates the PodSecurity labels of a namespace, and warns of existing pods that a new level would refuse.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    names::BuiltIn,
    registry::{Part, Resource},
    status::Status,
};
use trireme_schema::json::Json;

use super::{LABEL_PREFIX, PodSecurityConfig, Policy, Standard, violations};
use crate::{
    admission::{
        plan_error::PlanError,
        plugin::{Draft, Plugin, WriteRequest},
    },
    limits::work_pool::run_blocking,
    objects::cache::CachedObject,
    watched_file::WatchedFile,
};

/// Kubernetes checks as many pods, for at most a second.
const CHECKED_PODS_LIMIT: usize = 3000;
const CHECKED_PODS_LIMIT_BYTES: usize = 32 << 20;

pub struct PodSecurityLabels {
    pub config: WatchedFile<PodSecurityConfig>,
}

#[async_trait]
impl Plugin for PodSecurityLabels {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Namespaces)
    }

    async fn review(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), PlanError> {
        if draft.part != Part::Main {
            return Ok(());
        }
        let config = self.config.get();
        let name = write.target.name.clone();
        let parse = |namespace: &Value| config.defaults.of_namespace(|key| namespace.at("metadata.labels")[key].as_str());
        let (policy, errors) = parse(&draft.object);
        let old = draft.old.map(parse);
        // A namespace that has invalid labels already can keep them.
        if !errors.is_empty() && old.as_ref().is_none_or(|(_, old_errors)| *old_errors != errors) {
            return Err(Status::invalid(&write.target.resource, &name, &errors).into());
        }
        let new = policy.enforce;
        let may_be_stricter =
            old.map(|(old, _)| new.has_rules() && (new.minor != old.enforce.minor || new.level > old.enforce.level));
        let warnings = match (may_be_stricter, config.exemptions.namespaces.contains(&name)) {
            (None | Some(true), true) => Vec::from_iter(ignored_labels(&name, &draft.object, policy, config.defaults)),
            (Some(true), false) => {
                // The warnings must include a pod that was created a moment ago.
                let _ = write.objects.catch_up().await;
                let pods = write.objects.all_cached(BuiltIn::Pods, Some(&name));
                run_blocking(move || check_pods(&name, &pods, new, &config)).await
            }
            _ => Vec::new(),
        };
        draft.warnings.extend(warnings);
        Ok(())
    }
}

fn ignored_labels(name: &str, namespace: &Value, policy: Policy, defaults: Policy) -> Option<String> {
    let effect = |policy: Policy| policy.modes().map(|(_, standard)| standard.has_rules().then_some(standard));
    let is_set = |key: &&str| namespace.at("metadata.labels").get(key).is_some();
    let modes = policy.modes().into_iter().filter(|(keys, standard)| standard.has_rules() && keys.iter().any(is_set));
    let modes = Vec::from_iter(modes.map(|([key, _], standard)| format!("{}={standard}", key.trim_start_matches(LABEL_PREFIX))));
    (policy.has_rules() && effect(policy) != effect(defaults))
        .then(|| format!("namespace {name:?} is exempt from Pod Security, and the policy ({}) will be ignored", modes.join(", ")))
}

/// As many pods as the limits allow. Replicas differ only in the end of their names, and one of each set comes first.
fn sample(pods: &[Arc<CachedObject>]) -> Vec<&Arc<CachedObject>> {
    let mut stems = HashSet::new();
    let mut bytes = 0;
    let (first, replicas): (Vec<_>, Vec<_>) =
        pods.iter().partition(|&pod| pod.name().rsplit_once('-').is_none_or(|(stem, _)| stems.insert(stem)));
    let fits = |pod: &&Arc<CachedObject>| {
        bytes += pod.json.len();
        bytes <= CHECKED_PODS_LIMIT_BYTES
    };
    first.into_iter().chain(replicas).take(CHECKED_PODS_LIMIT).take_while(fits).collect()
}

fn check_pods(namespace: &str, pods: &[Arc<CachedObject>], standard: Standard, config: &PodSecurityConfig) -> Vec<String> {
    let checked = sample(pods);
    // For each set of violated rules: the first pod by name, and the number of other pods.
    let mut by_rules = HashMap::<String, (&str, usize)>::new();
    for (name, pod) in checked.iter().map(|pod| (pod.name(), pod.value())) {
        if let Some(found) = violations(&pod, standard)
            && !config.exemptions.has_runtime_of(&pod)
        {
            by_rules
                .entry(found.names())
                .and_modify(|(first, others)| {
                    *first = name.min(*first);
                    *others += 1;
                })
                .or_insert((name, 0));
        }
    }
    let checked = checked.len();
    let all = pods.len();
    let incomplete = format!("new PodSecurity enforce level only checked against the first {checked} of {all} existing pods");
    let heading = format!("existing pods in namespace {namespace:?} violate the new PodSecurity enforce level \"{standard}\"");
    let lines = BTreeSet::from_iter(by_rules.iter().map(|(rules, (first, others))| match others {
        0 => format!("{first}: {rules}"),
        1 => format!("{first} (and 1 other pod): {rules}"),
        _ => format!("{first} (and {others} other pods): {rules}"),
    }));
    let mut warnings = Vec::new();
    if checked < all {
        warnings.push(incomplete);
    }
    if !lines.is_empty() {
        warnings.push(heading);
    }
    warnings.extend(lines);
    warnings
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn many_replicas_do_not_hide_another_pod() {
        let pod = |name: String, spec| Arc::new(CachedObject::unstored(&json!({ "metadata": { "name": name }, "spec": spec })));
        let replicas = (0..3100).map(|number| pod(format!("a-{number}"), json!({})));
        let pods = Vec::from_iter(replicas.chain([pod("z-1".to_owned(), json!({ "hostPID": true }))]));
        let (policy, _) = Policy::default().of_namespace(|key| key.ends_with("/enforce").then_some("baseline"));
        let warnings = check_pods("n", &pods, policy.enforce, &PodSecurityConfig::default());
        assert!(warnings[0].ends_with("the first 3000 of 3101 existing pods"), "{warnings:?}");
        assert_eq!(warnings[2..], ["z-1: host namespaces"]);
    }
}
