//! A CRD in a group of the Kubernetes project must say whether the project has approved it (KEP-2337).

use serde_json::Value;
use trireme_cel::formats::is_uri;
use trireme_schema::json::Json;

use crate::validation::Field;

pub const ANNOTATION: &str = "api-approved.kubernetes.io";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Approval {
    Approved,
    Unapproved,
    Missing,
    Invalid,
}

/// Also returns an explanation. `None` for other groups.
pub fn of(crd: &Value) -> Option<(Approval, String)> {
    let group = format!(".{}", crd.at("spec.group").text());
    let needed = format!("protected groups must have approval annotation {ANNOTATION:?}");
    let see = "see https://github.com/kubernetes/enhancements/pull/1111";
    Some(match crd.at("metadata.annotations")[ANNOTATION].text() {
        _ if !group.ends_with(".k8s.io") && !group.ends_with(".kubernetes.io") => return None,
        "" => (Approval::Missing, format!("{needed}, {see}")),
        text if text.starts_with("unapproved") => (Approval::Unapproved, format!("not approved: {text:?}")),
        url if is_uri(url) && has_host(url) => (Approval::Approved, format!("approved in {url}")),
        _ => (Approval::Invalid, format!("{needed} with either a URL or a reason starting with \"unapproved\", {see}")),
    })
}

fn has_host(url: &str) -> bool {
    url.split_once("://").is_some_and(|(_, rest)| rest.starts_with(|letter| letter != '/'))
}

pub fn validate(crd: &Field) {
    let annotation = crd.at("metadata.annotations").key(ANNOTATION);
    match of(crd) {
        Some((Approval::Missing, why)) => annotation.missing(why),
        Some((Approval::Invalid, why)) => annotation.invalid(why),
        _ => {}
    }
}
