//! Which objects a node agent may write at all. This part of NodeRestriction runs before every write, also before deletions and
//! bindings. The admission plug-in then checks the fields.

use trireme_kinds::status::Status;
use trireme_schema::json::Json;

use super::plan::WriteKind;
use crate::{
    caller::user::UserInfo,
    objects::target::{Current, WriteTarget},
};

/// # Errors
/// 403 with Kubernetes' message.
pub fn check(user: &UserInfo, target: &WriteTarget, current: Option<&Current>, kind: WriteKind) -> Result<(), Status> {
    let Some(node) = user.node_name() else { return Ok(()) };
    let is_elsewhere = current.is_some_and(|current| current.value.at("spec.nodeName") != node);
    let is_deletion = kind == WriteKind::Delete;
    let why = match (target.resource.group.as_ref(), target.resource.plural.as_ref()) {
        ("", "nodes") if target.name != node => format!("node \"{node}\" is not allowed to modify node \"{}\"", target.name),
        ("", "pods") if is_elsewhere => {
            let action = if is_deletion { "delete" } else { "update pod status for" };
            format!("node \"{node}\" can only {action} pods with spec.nodeName set to itself")
        }
        ("", "persistentvolumeclaims") if is_deletion => "may only update PVC status".to_owned(),
        ("coordination.k8s.io", "leases") if target.namespace.as_deref() != Some("kube-node-lease") => {
            "can only access leases in the \"kube-node-lease\" system namespace".to_owned()
        }
        ("coordination.k8s.io", "leases") if target.name != node => other_name_message("node lease"),
        ("storage.k8s.io", "csinodes") if target.name != node => other_name_message("CSINode"),
        ("resource.k8s.io", "resourceslices") if is_elsewhere => {
            let verb = if is_deletion { "delete" } else { "update" };
            format!("can only {verb} ResourceSlice with the same NodeName as the requesting node")
        }
        ("certificates.k8s.io", "podcertificaterequests") if is_deletion => "unexpected operation DELETE".to_owned(),
        _ => return Ok(()),
    };
    Err(target.forbidden(&why))
}

fn other_name_message(kind: &str) -> String {
    format!("can only access {kind} with the same name as the requesting node")
}
