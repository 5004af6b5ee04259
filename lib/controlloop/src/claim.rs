//! Decides which objects a controller owns: those with its controller reference that match its selector. It adopts matching
//! orphans and releases owned objects that no longer match (Kubernetes' `ControllerRefManager`).

use std::{collections::BTreeMap, fmt::Debug, sync::Arc};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement, OwnerReference};
use kube::{
    Api, Resource,
    api::{Patch, PatchParams},
};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::{
    error::{ControllerError, Doing, is_conflict, is_invalid, is_not_found},
    meta::{controller_of, is_deleting, name, uid},
};

/// Whether a selector matches labels. As in Kubernetes, an empty selector matches everything. An unknown operator matches
/// nothing.
pub fn selector_matches(selector: &LabelSelector, labels: Option<&BTreeMap<String, String>>) -> bool {
    let value = |key: &str| labels.and_then(|labels| labels.get(key));
    selector.match_labels.iter().flatten().all(|(key, wanted)| value(key) == Some(wanted))
        && selector
            .match_expressions
            .iter()
            .flatten()
            .all(|requirement| requirement_matches(requirement, value(&requirement.key)))
}

fn requirement_matches(requirement: &LabelSelectorRequirement, value: Option<&String>) -> bool {
    let listed = |value: &String| requirement.values.iter().flatten().any(|wanted| wanted == value);
    match requirement.operator.as_str() {
        "In" => value.is_some_and(listed),
        "NotIn" => !value.is_some_and(listed),
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        _ => false,
    }
}

/// Whether a selector has no requirements.
pub fn selector_is_empty(selector: &LabelSelector) -> bool {
    selector.match_labels.iter().flatten().next().is_none() && selector.match_expressions.iter().flatten().next().is_none()
}

/// The changes that make an owner's dependents match its selector.
#[derive(Debug)]
pub struct Claim<T> {
    /// Objects that are owned and match.
    pub owned: Vec<Arc<T>>,
    /// Matching orphans to adopt.
    pub adopt: Vec<Arc<T>>,
    /// Owned objects to release, because they no longer match.
    pub release: Vec<Arc<T>>,
    /// A finalizer that objects get when they are adopted and lose when they are released.
    pub finalizer: Option<&'static str>,
}

/// Decides for each candidate what to do. An owner that is being deleted neither adopts nor releases.
pub fn sort_candidates<T: Resource>(
    owner_uid: &str,
    owner_deleting: bool,
    selector: &LabelSelector,
    candidates: impl IntoIterator<Item = Arc<T>>,
) -> Claim<T> {
    let mut claim = Claim { owned: Vec::new(), adopt: Vec::new(), release: Vec::new(), finalizer: None };
    for candidate in candidates {
        let meta = candidate.meta();
        let matches = selector_matches(selector, meta.labels.as_ref());
        match controller_of(meta) {
            Some(controller) if controller.uid != owner_uid => {}
            Some(_) if matches => claim.owned.push(candidate),
            Some(_) if !owner_deleting => claim.release.push(candidate),
            Some(_) => {}
            None if matches && !owner_deleting && !is_deleting(meta) => claim.adopt.push(candidate),
            None => {}
        }
    }
    claim
}

/// The owner reference for objects that `owner` creates or adopts.
pub fn controller_reference<O: Resource<DynamicType = ()>>(owner: &O) -> OwnerReference {
    OwnerReference {
        api_version: O::api_version(&()).into_owned(),
        kind: O::kind(&()).into_owned(),
        name: name(owner.meta()).to_owned(),
        uid: uid(owner.meta()).to_owned(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }
}

/// Applies a [`Claim`]. Returns the objects that are owned afterwards. Before an adoption it reads the owner from the API server,
/// because an owner that is gone, replaced or being deleted must not adopt.
pub async fn claim<O, T>(owner: &O, owners: &Api<O>, dependents: &Api<T>, claim: Claim<T>) -> Result<Vec<Arc<T>>, ControllerError>
where
    O: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug,
    T: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug,
{
    let mut owned = claim.owned;
    for object in claim.release {
        release(owner, dependents, &object, claim.finalizer).await?;
    }
    if claim.adopt.is_empty() {
        return Ok(owned);
    }
    let owner_name = name(owner.meta());
    let fresh = owners.get(owner_name).await.doing(|| format!("reading {owner_name} before adoption"))?;
    if fresh.meta().uid != owner.meta().uid {
        return Err(ControllerError::NotReady(format!("{owner_name} was replaced by another object with the same name")));
    }
    if is_deleting(fresh.meta()) {
        return Ok(owned);
    }
    for object in claim.adopt {
        let mut patch = json!({"metadata": {"uid": uid(object.meta()), "ownerReferences": [controller_reference(owner)]}});
        if let Some(finalizer) = claim.finalizer {
            patch["metadata"]["finalizers"] = json!([finalizer]);
        }
        match dependents.patch(name(object.meta()), &PatchParams::default(), &Patch::Strategic(patch)).await {
            Ok(adopted) => owned.push(Arc::new(adopted)),
            Err(failure) if is_not_found(&failure) => {}
            failure => drop(failure.doing(|| format!("adopting {}", name(object.meta())))?),
        }
    }
    Ok(owned)
}

async fn release<O, T>(owner: &O, dependents: &Api<T>, object: &T, finalizer: Option<&str>) -> Result<(), ControllerError>
where
    O: Resource<DynamicType = ()>,
    T: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug,
{
    let mut patch = json!({"metadata": {"uid": uid(object.meta()),
        "ownerReferences": [{"$patch": "delete", "uid": uid(owner.meta())}]}});
    if let Some(finalizer) = finalizer {
        patch["metadata"]["$deleteFromPrimitiveList/finalizers"] = json!([finalizer]);
        // The next owner may have added the same finalizer.
        patch["metadata"]["resourceVersion"] = json!(object.meta().resource_version);
    }
    match dependents.patch(name(object.meta()), &PatchParams::default(), &Patch::Strategic(patch)).await {
        Ok(_) => Ok(()),
        // The object was deleted, replaced (the UID differs), or released already.
        Err(failure) if is_not_found(&failure) || is_invalid(&failure) || is_conflict(&failure) => Ok(()),
        Err(failure) => Err(failure).doing(|| format!("releasing {}", name(object.meta()))),
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Pod;

    use super::*;

    fn selector(value: serde_json::Value) -> LabelSelector {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn selectors_match_as_kubernetes_documents() {
        let labels = BTreeMap::from([("app".to_owned(), "web".to_owned()), ("tier".to_owned(), "front".to_owned())]);
        let term = |key: &str, operator: &str, values: &[&str]| {
            selector(json!({"matchExpressions": [{"key": key, "operator": operator, "values": values}]}))
        };
        let cases = [
            (selector(json!({})), true),
            (selector(json!({"matchLabels": {"app": "web"}})), true),
            (selector(json!({"matchLabels": {"app": "db"}})), false),
            (term("app", "In", &["web", "db"]), true),
            (term("app", "In", &["db"]), false),
            (term("zone", "In", &["a"]), false),
            (term("app", "NotIn", &["db"]), true),
            (term("app", "NotIn", &["web"]), false),
            (term("zone", "NotIn", &["a"]), true),
            (term("tier", "Exists", &[]), true),
            (term("zone", "Exists", &[]), false),
            (term("tier", "DoesNotExist", &[]), false),
            (term("zone", "DoesNotExist", &[]), true),
            (term("tier", "Whatever", &[]), false),
        ];
        for (selector, expected) in cases {
            assert_eq!(selector_matches(&selector, Some(&labels)), expected, "{selector:?}");
        }
        assert!(!selector_matches(&selector(json!({"matchLabels": {"app": "web"}})), None));
    }

    #[test]
    fn candidates_are_kept_adopted_released_or_ignored() {
        let pod = |name: &str, app: &str, controller: Option<&str>, deleting: bool| {
            let owners: Vec<_> = controller
                .map(|uid| json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "r", "uid": uid, "controller": true}))
                .into_iter()
                .collect();
            let deletion = deleting.then_some("2026-01-01T00:00:00Z");
            let value = json!({"metadata": {"name": name, "labels": {"app": app}, "ownerReferences": owners,
                "deletionTimestamp": deletion}});
            Arc::new(serde_json::from_value::<Pod>(value).unwrap())
        };
        let candidates = || {
            [
                pod("mine", "web", Some("me"), false),
                pod("relabelled", "db", Some("me"), false),
                pod("orphan", "web", None, false),
                pod("orphan-leaving", "web", None, true),
                pod("stranger", "db", None, false),
                pod("others", "web", Some("other"), false),
            ]
        };
        let names = |objects: &[Arc<Pod>]| objects.iter().map(|pod| name(&pod.metadata).to_owned()).collect::<Vec<_>>();
        let web = selector(json!({"matchLabels": {"app": "web"}}));

        let claim = sort_candidates("me", false, &web, candidates());
        assert_eq!(names(&claim.owned), ["mine"]);
        assert_eq!(names(&claim.adopt), ["orphan"]);
        assert_eq!(names(&claim.release), ["relabelled"]);

        let claim = sort_candidates("me", true, &web, candidates());
        assert_eq!(names(&claim.owned), ["mine"]);
        assert!(claim.adopt.is_empty() && claim.release.is_empty());
    }
}
