//! The next step for one volume on one node. No I/O.

use k8s_openapi::api::storage::v1::VolumeAttachment;
use trireme_controlloop::meta::is_deleting;

/// Whether the pods of the node need the volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    None,
    /// They do, but the node is deleted or leaves nothing to the controller. It keeps what it has until its pods are gone.
    Frozen,
    /// They do, and the volume is for one node, and another one has it.
    Blocked,
    Now,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attachment {
    /// The volume is not one of a CSI driver.
    NotUsed,
    Missing,
    Pending,
    Attached,
    Deleting,
}

impl Attachment {
    pub fn of(attachment: Option<&VolumeAttachment>) -> Self {
        match attachment {
            None => Self::Missing,
            Some(attachment) if is_deleting(&attachment.metadata) => Self::Deleting,
            Some(attachment) if attachment.status.as_ref().is_some_and(|status| status.attached) => Self::Attached,
            Some(_) => Self::Pending,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct AttachmentFacts {
    pub need: Need,
    pub attachment: Attachment,
    /// In the node's `status.volumesAttached`.
    pub is_listed: bool,
    pub is_in_use: bool,
    /// In the controller's record of holders.
    pub is_held: bool,
}

/// In the order of a volume's life on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttachmentAction {
    Attach,
    List,
    Unlist,
    Detach,
    Release,
}

pub fn next_step(facts: AttachmentFacts) -> Option<AttachmentAction> {
    let AttachmentFacts { need, attachment, is_listed, is_in_use, is_held } = facts;
    let has_no_attachment = matches!(attachment, Attachment::NotUsed | Attachment::Missing);
    match (need, attachment) {
        (Need::None, _) => take_away(facts),
        (Need::Frozen, _) => None,
        (_, Attachment::Attached) | (Need::Now, Attachment::NotUsed) => (!is_listed).then_some(AttachmentAction::List),
        (Need::Now, Attachment::Missing) => Some(AttachmentAction::Attach),
        _ if is_listed => (!is_in_use).then_some(AttachmentAction::Unlist),
        // Otherwise two nodes without an attachment could wait for each other.
        _ => (has_no_attachment && is_held).then_some(AttachmentAction::Release),
    }
}

fn take_away(AttachmentFacts { attachment, is_listed, is_in_use, is_held, .. }: AttachmentFacts) -> Option<AttachmentAction> {
    match attachment {
        // A node also reports the volumes that it only waits for. It cannot have mounted this one.
        Attachment::Pending if !is_listed => Some(AttachmentAction::Detach),
        _ if is_in_use => None,
        _ if is_listed => Some(AttachmentAction::Unlist),
        Attachment::Pending | Attachment::Attached => Some(AttachmentAction::Detach),
        Attachment::Deleting => None,
        Attachment::NotUsed | Attachment::Missing => is_held.then_some(AttachmentAction::Release),
    }
}

#[cfg(test)]
mod tests {
    use super::{Attachment::*, *};

    #[test]
    fn each_state_has_its_step() {
        let cases = [
            (Need::Now, Missing, "used", Some(AttachmentAction::Attach)),
            (Need::Now, Missing, "listed used held", Some(AttachmentAction::Attach)),
            (Need::Now, Pending, "used held", None),
            (Need::Now, Attached, "held", Some(AttachmentAction::List)),
            (Need::Now, Attached, "listed held", None),
            (Need::Now, Deleting, "listed used held", None),
            (Need::Now, Deleting, "listed held", Some(AttachmentAction::Unlist)),
            (Need::Now, NotUsed, "", Some(AttachmentAction::List)),
            (Need::Blocked, NotUsed, "used", None),
            (Need::Blocked, Missing, "used", None),
            (Need::Blocked, Missing, "used held", Some(AttachmentAction::Release)),
            (Need::Frozen, Missing, "", None),
            (Need::Frozen, Attached, "held", None),
            (Need::None, Attached, "listed used held", None),
            (Need::None, Attached, "used held", None),
            (Need::None, Attached, "listed held", Some(AttachmentAction::Unlist)),
            (Need::None, Attached, "held", Some(AttachmentAction::Detach)),
            (Need::None, Pending, "used held", Some(AttachmentAction::Detach)),
            (Need::None, Deleting, "held", None),
            (Need::None, Missing, "held", Some(AttachmentAction::Release)),
            (Need::None, NotUsed, "used held", None),
            (Need::None, NotUsed, "held", Some(AttachmentAction::Release)),
        ];
        for (need, attachment, flags, expected) in cases {
            let [is_listed, is_in_use, is_held] = ["listed", "used", "held"].map(|flag| flags.contains(flag));
            let facts = AttachmentFacts { need, attachment, is_listed, is_in_use, is_held };
            assert_eq!(next_step(facts), expected, "{facts:?}");
        }
    }
}
